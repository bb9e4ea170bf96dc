//! Transaction blocks and savepoints. Drivers open them unasked, so they are accepted. They undo only settings, and
//! say so when they are asked for more.

use super::wire::{Failure, Result, Writer};
use crate::settings::{DEFAULT_READ_ONLY, READ_ONLY, Settings};
use crate::syntax::Modes;

const MAX_SAVEPOINTS: usize = 1_024;
/// As in Postgres, the rest of a savepoint's name does not count.
const NAME_LENGTH: usize = 63;

/// The start of a block, or a savepoint.
struct Mark {
    name: Option<String>,
    writes: u64,
    settings: Settings,
}

pub struct Transaction {
    pub settings: Settings,
    /// Empty outside of a block.
    marks: Vec<Mark>,
    /// The statements so far that may have changed the grid.
    writes: u64,
    /// Whether the block began with `READ ONLY`. 0.1.1 takes writes in such a block, so they are only warned of.
    began_read_only: bool,
}

fn shortened(name: &str) -> Option<String> {
    Some(name.chars().take(NAME_LENGTH).collect())
}

impl Transaction {
    pub(super) fn new(settings: Settings) -> Self {
        Transaction { settings, marks: Vec::new(), writes: 0, began_read_only: false }
    }

    pub(super) fn is_open(&self) -> bool {
        !self.marks.is_empty()
    }

    pub(super) fn begin(&mut self, modes: Modes, writer: &mut Writer) -> Result<()> {
        if !self.is_open() {
            self.mark(None);
        }
        let was_read_only = self.settings.is_read_only();
        self.set(modes, false, writer)?;
        self.began_read_only |= !was_read_only && modes.is_read_only == Some(true);
        Ok(())
    }

    pub(super) fn set(&mut self, modes: Modes, is_default: bool, writer: &mut Writer) -> Result<()> {
        if modes.wants_snapshot {
            writer.notice("WARNING", "the isolation level stays read committed".to_owned())?;
        }
        if let Some(is_read_only) = modes.is_read_only {
            self.settings.set(
                if is_default { DEFAULT_READ_ONLY } else { READ_ONLY },
                Some(&is_read_only.to_string()),
                false,
            )?;
        }
        Ok(())
    }

    /// Counts a write before it runs, because one that fails may have written some rows.
    pub fn write(&mut self, writer: &mut Writer) -> Result<()> {
        match (self.settings.is_read_only(), self.began_read_only) {
            (true, false) => return Err(Failure::new("25006", "cannot write in a read-only transaction")),
            (true, true) => writer.notice("WARNING", "BEGIN READ ONLY does not prevent this write".to_owned())?,
            (false, _) => {}
        }
        self.writes += 1;
        Ok(())
    }

    pub(super) fn end(&mut self, is_rollback: bool, is_chained: bool, writer: &mut Writer) -> Result<()> {
        let chained = Modes { is_read_only: Some(self.settings.is_read_only()), wants_snapshot: false };
        if is_rollback && self.is_open() {
            self.return_to(0, writer)?;
        }
        self.marks.clear();
        self.settings.end_transaction();
        if !is_chained {
            self.began_read_only = false;
            return Ok(());
        }
        self.mark(None);
        self.set(chained, false, writer)
    }

    pub(super) fn savepoint(&mut self, name: &str) -> Result<()> {
        match self.marks.len() {
            0 => return Err(Failure::new("25P01", "SAVEPOINT can only be used in transaction blocks")),
            1..=MAX_SAVEPOINTS => self.mark(shortened(name)),
            _ => return Err(Failure::new("54000", format!("a transaction has at most {MAX_SAVEPOINTS} savepoints"))),
        }
        Ok(())
    }

    pub(super) fn release(&mut self, name: &str) -> Result<()> {
        self.find(name).map(|at| self.marks.truncate(at))
    }

    pub(super) fn roll_back_to(&mut self, name: &str, writer: &mut Writer) -> Result<()> {
        match self.find(name) {
            Ok(at) => self.return_to(at, writer),
            // 0.1.1 takes this for a plain `ROLLBACK`.
            Err(missing) => {
                writer.notice("WARNING", missing.0.message)?;
                self.end(true, false, writer)
            }
        }
    }

    fn mark(&mut self, name: Option<String>) {
        self.marks.push(Mark { name, writes: self.writes, settings: self.settings.clone() });
    }

    fn find(&self, name: &str) -> Result<usize> {
        let wanted = shortened(name);
        let at = self.marks.iter().rposition(|mark| mark.name == wanted);
        at.ok_or_else(|| Failure::new("3B001", format!("savepoint {name:?} does not exist")))
    }

    fn return_to(&mut self, at: usize, writer: &mut Writer) -> Result<()> {
        self.marks.truncate(at + 1);
        self.settings = self.marks[at].settings.clone();
        if self.writes > self.marks[at].writes {
            writer.notice("WARNING", "nothing is rolled back: each statement took effect by itself".to_owned())?;
        }
        Ok(())
    }
}
