//! Drives a reader as the runtime does. It fails if a replay differs, or if an old row is not exactly one that it has.

use super::{DATABASE, Db};
use crate::MySqlCdc;
use keystead_cdc::text::json;
use keystead_connectors::change::{Capture, Cell, ChangeLog, ChangeReader, Identity, Operation, RowChange};
use keystead_stream::{Error, ErrorKind, Next, Result, Timestamp};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How often each table has each row.
type Rows = BTreeMap<(usize, String), usize>;

pub(super) struct Follower {
    pub(super) settings: MySqlCdc,
    pub(super) captures: Vec<Capture>,
    reader: Option<Box<dyn ChangeReader>>,
    /// By number; `Err` has the text of a bad item, and is empty for a lost one.
    pub(super) items: Vec<Result<RowChange, String>>,
    pub(super) rows: Rows,
    pub(super) committed: Option<(Vec<u8>, usize)>,
    pub(super) number: usize,
    pub(super) now: i64,
}

impl Follower {
    pub(super) fn new(settings: MySqlCdc, tables: &[&str], columns: &[&str]) -> Follower {
        let capture = |table: &&str| Capture {
            schema: DATABASE.to_owned(),
            table: table.to_string(),
            columns: (!columns.is_empty()).then(|| columns.iter().map(|it| it.to_string()).collect()),
            identity: Identity::Any,
            signature: String::new(),
        };
        let (reader, items, rows, committed) = Default::default();
        Follower {
            settings,
            captures: tables.iter().map(capture).collect(),
            reader,
            items,
            rows,
            committed,
            number: 0,
            now: 0,
        }
    }

    pub(super) fn commit(&mut self) {
        let mut checkpoint = Vec::new();
        self.reader.as_ref().unwrap().checkpoint(&mut checkpoint).unwrap();
        assert!(checkpoint.len() < 2 << 20);
        self.committed = Some((checkpoint, self.number));
    }

    pub(super) fn fail_over(&mut self) {
        (self.reader, self.number) = (None, self.committed.as_ref().map_or(0, |(_, number)| *number));
    }

    fn try_step(&mut self) -> Result<()> {
        let reader = match &mut self.reader {
            Some(reader) => reader,
            closed => closed.insert(self.settings.open(&self.captures, self.committed.as_ref().map(|it| &it.0[..]))?),
        };
        match reader.next(Timestamp(self.now))? {
            Next::Event(event) => self.receive(Ok(event)),
            Next::Bad { error, text } => self.receive(Err(format!("{error}: {text}"))),
            Next::Lost => self.receive(Err(String::new())),
            Next::Commit => self.commit(),
            _ => {
                std::thread::sleep(Duration::from_millis(2));
                self.now += 10;
            }
        }
        Ok(())
    }

    fn receive(&mut self, item: Result<RowChange, String>) {
        self.number += 1;
        if let Some(first) = self.items.get(self.number - 1) {
            return assert!(*first == item || item == Err(String::new()), "{first:?} was replayed as {item:?}");
        }
        if let Ok(RowChange { capture, columns, operation, .. }) = &item {
            let entry = |row: &[Cell]| (*capture, json(columns, row));
            if let Operation::Delete(old) | Operation::Update(old, _) = operation {
                let count = self.rows.remove(&entry(old));
                let count = count
                    .unwrap_or_else(|| panic!("no row {:.900} in {:.2000}", entry(old).1, format!("{:?}", self.rows)));
                self.rows.extend((count > 1).then(|| (entry(old), count - 1)));
            }
            match operation {
                Operation::Insert(new) | Operation::Update(_, new) => *self.rows.entry(entry(new)).or_default() += 1,
                Operation::Truncate => self.rows.retain(|(table, _), _| table != capture),
                Operation::Delete(_) => {}
            }
        }
        self.items.push(item);
    }

    #[track_caller]
    fn try_until(&mut self, mut holds: impl FnMut(&Follower) -> bool) -> Result<()> {
        let (deadline, mut retried) = (Instant::now() + Duration::from_secs(90), None);
        while !holds(self) {
            assert!(
                Instant::now() < deadline,
                "timed out with {retried:?} after {:.900}",
                format!("{:?}", self.items.last())
            );
            if let Err(error) = self.try_step() {
                self.fail_over();
                if error.kind() != ErrorKind::Unavailable {
                    return Err(error);
                }
                retried = Some(error);
                std::thread::sleep(Duration::from_millis(50));
            }
        }
        Ok(())
    }

    #[track_caller]
    pub(super) fn until(&mut self, holds: impl FnMut(&Follower) -> bool) {
        self.try_until(holds).unwrap();
    }

    #[track_caller]
    pub(super) fn error(&mut self) -> Error {
        self.try_until(|_| false).unwrap_err()
    }

    /// Reads until it has the server's rows and has left the snapshot.
    #[track_caller]
    pub(super) fn catch_up(&mut self, db: &Db) {
        let (mut expected, mut last) = (Rows::new(), usize::MAX);
        for (at, capture) in self.captures.iter().enumerate() {
            let (columns, rows) = db.table(&capture.table).find(capture.columns.as_deref(), &[], &[]).unwrap();
            rows.iter().for_each(|row| *expected.entry((at, json(&columns, row))).or_default() += 1);
        }
        self.until(|it| {
            let has_paused = std::mem::replace(&mut last, it.number) == it.items.len();
            has_paused && it.reader.as_ref().is_some_and(|reader| !reader.is_out_of_order()) && it.rows == expected
        });
    }

    /// Runs statements, and reads their changes twice. Returns how often a table was emptied.
    #[track_caller]
    pub(super) fn sees(&mut self, db: &Db, statements: &str) -> usize {
        println!("{statements:.200}");
        let before = self.truncations();
        db.run(statements);
        self.catch_up(db);
        self.fail_over();
        self.catch_up(db);
        self.truncations() - before
    }

    pub(super) fn truncations(&self) -> usize {
        self.items.iter().flatten().filter(|it| it.operation == Operation::Truncate).count()
    }
}
