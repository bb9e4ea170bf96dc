//! Transaction blocks and savepoints. As in Postgres, an error aborts a block until it is rolled back.

use super::Session;
use super::inbox::CANCELLED;
use super::wire::{Failure, Result, Writer};
use crate::settings::{DEFAULT_ISOLATION, DEFAULT_READ_ONLY, ISOLATION, READ_ONLY, Settings};
use crate::syntax::Modes;
use keystead_sql_tables::Transaction as Rows;
use pgwire::messages::response::TransactionStatus;
use std::sync::Arc;

/// The warning of a `ROLLBACK` that cannot undo everything.
pub const PARTLY_UNDONE: &str = "definitions, jobs and writes to other systems are not rolled back";

const MAX_SAVEPOINTS: usize = 1_024;
/// As in Postgres, the rest of a savepoint's name does not count.
const NAME_LENGTH: usize = 63;

/// The start of a block, or a savepoint.
struct Mark {
    name: Option<String>,
    position: usize,
    permanent: u64,
    settings: Settings,
}

pub struct Transaction {
    pub settings: Settings,
    /// Empty outside of a block.
    marks: Vec<Mark>,
    /// What statements read and write through. Outside of a block, one that wants a snapshot has its own.
    rows: Option<Arc<dyn Rows>>,
    /// The statements so far that cannot be undone.
    permanent: u64,
    has_failed: bool,
    /// Whether the present statement sends writes to the grid.
    is_writing: bool,
    /// Whether the block has run a query.
    has_read: bool,
}

fn shortened(name: &str) -> Option<String> {
    Some(name.chars().take(NAME_LENGTH).collect())
}

impl Transaction {
    pub(super) fn new(settings: Settings) -> Self {
        Transaction {
            settings,
            marks: Vec::new(),
            rows: None,
            permanent: 0,
            has_failed: false,
            is_writing: false,
            has_read: false,
        }
    }

    fn is_open(&self) -> bool {
        !self.marks.is_empty()
    }

    /// Whether writes wait for a commit.
    pub fn is_buffered(&self) -> bool {
        self.rows.is_some()
    }

    pub(super) fn status(&self) -> TransactionStatus {
        match self.is_open() {
            true if self.has_failed => TransactionStatus::Error,
            true => TransactionStatus::Transaction,
            false => TransactionStatus::Idle,
        }
    }

    /// Refuses a statement after an error.
    pub(super) fn check(&self) -> Result<()> {
        if self.status() == TransactionStatus::Error {
            let message = "current transaction is aborted, commands ignored until end of transaction block";
            return Err(Failure::new("25P02", message));
        }
        Ok(())
    }

    pub(super) fn before_statement(&mut self, session: &mut dyn Session, is_query: bool) -> Result<()> {
        self.check()?;
        self.has_read |= is_query && self.is_open();
        if self.settings.wants_snapshot() {
            if !self.is_open() && self.rows.is_none() {
                self.rows = Some(session.begin()?);
            }
            self.rows.iter().for_each(|rows| rows.use_snapshot());
        }
        Ok(())
    }

    /// Outside of a block, each statement commits by itself.
    pub(super) async fn after_statement(&mut self, session: &mut dyn Session) -> Result<()> {
        if self.is_open() { Ok(()) } else { self.commit(session).await }
    }

    pub(super) fn note_error(&mut self, session: &mut dyn Session, failure: &mut Failure) {
        // Clients take a cancellation for a rollback.
        if std::mem::take(&mut self.is_writing) && failure.0.message == CANCELLED {
            *failure = Failure::new("40003", format!("{CANCELLED}; its writes may have been committed"));
        }
        self.has_failed = self.is_open();
        if !self.is_open() {
            self.take_rows(session);
        }
    }

    async fn commit(&mut self, session: &mut dyn Session) -> Result<()> {
        if let Some(rows) = self.take_rows(session).filter(|rows| rows.has_writes()) {
            self.is_writing = true;
            rows.commit().await?;
        }
        self.is_writing = false;
        Ok(())
    }

    fn take_rows(&mut self, session: &mut dyn Session) -> Option<Arc<dyn Rows>> {
        self.rows.take().inspect(|_| session.end())
    }

    pub(super) fn begin(&mut self, modes: Modes, session: &mut dyn Session, writer: &mut Writer) -> Result<()> {
        self.open(session)?;
        self.set(modes, false, writer)
    }

    fn open(&mut self, session: &mut dyn Session) -> Result<()> {
        if !self.is_open() {
            self.rows = Some(session.begin()?);
            self.mark(None);
        }
        Ok(())
    }

    pub(super) fn set(&mut self, modes: Modes, is_default: bool, writer: &mut Writer) -> Result<()> {
        let (isolation, read_only) =
            if is_default { (DEFAULT_ISOLATION, DEFAULT_READ_ONLY) } else { (ISOLATION, READ_ONLY) };
        if modes.wants_snapshot() && self.has_read && !self.settings.wants_snapshot() {
            writer.notice("WARNING", "the isolation level applies only to the following statements".to_owned())?;
        }
        modes.isolation.into_iter().try_for_each(|level| self.settings.set(isolation, Some(level), false))?;
        if let Some(is_read_only) = modes.is_read_only {
            self.settings.set(read_only, Some(&is_read_only.to_string()), false)?;
        }
        Ok(())
    }

    /// Refuses a write in a read-only transaction.
    pub fn check_writable(&self) -> Result<()> {
        if self.settings.is_read_only() {
            return Err(Failure::new("25006", "cannot write in a read-only transaction"));
        }
        Ok(())
    }

    /// Notes a statement that cannot be undone.
    pub fn note_permanent(&mut self) {
        self.permanent += 1;
    }

    /// Returns whether it has committed. The block ends also if that fails.
    pub(super) async fn end(
        &mut self,
        (is_rollback, is_chained): (bool, bool),
        session: &mut dyn Session,
        writer: &mut Writer,
    ) -> Result<bool> {
        let level = self.settings.get(ISOLATION)?.to_owned();
        let chained = Modes { is_read_only: Some(self.settings.is_read_only()), isolation: None };
        let commits = !is_rollback && self.status() != TransactionStatus::Error;
        if !commits && self.is_open() {
            self.return_to(0, writer)?;
        }
        self.marks.clear();
        self.settings.end_transaction();
        self.has_failed = false;
        self.has_read = false;
        if commits {
            self.commit(session).await?
        } else {
            drop(self.take_rows(session))
        }
        if is_chained {
            self.open(session)?;
            self.settings.set(ISOLATION, Some(&level), false)?;
            self.set(chained, false, writer)?;
        }
        Ok(commits)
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
        self.return_to(self.find(name)?, writer)
    }

    fn mark(&mut self, name: Option<String>) {
        let position = self.rows.as_ref().map_or(0, |rows| rows.position());
        self.marks.push(Mark { name, position, permanent: self.permanent, settings: self.settings.clone() });
    }

    fn find(&self, name: &str) -> Result<usize> {
        if !self.is_open() {
            return Err(Failure::new("25P01", "savepoints can only be used in transaction blocks"));
        }
        let wanted = shortened(name);
        let at = self.marks.iter().rposition(|mark| mark.name == wanted);
        at.ok_or_else(|| Failure::new("3B001", format!("savepoint {name:?} does not exist")))
    }

    fn return_to(&mut self, at: usize, writer: &mut Writer) -> Result<()> {
        self.marks.truncate(at + 1);
        let Mark { position, permanent, settings, .. } = &self.marks[at];
        (self.settings, self.has_failed) = (settings.clone(), false);
        if let Some(rows) = &self.rows {
            rows.roll_back_to(*position);
        }
        if self.permanent > *permanent {
            writer.notice("WARNING", PARTLY_UNDONE.to_owned())?;
        }
        Ok(())
    }
}
