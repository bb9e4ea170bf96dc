//! Tests against PostgreSQL. They need `eval "$(.ci/servers start postgres)"`.
#![allow(clippy::disallowed_methods)]

mod definitions;
mod rows;
mod slots;

use super::PostgresCdc;
use super::session::Session;
use crate::Postgres;
use keystead_cdc::{Change, FromCdc};
use keystead_stream::{Error, ErrorKind, Next, Result, Source, SplitReader, Timestamp};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A schema of its own, which is the session's search path.
struct Db {
    database: Postgres,
    session: Session,
    schema: String,
}

impl Db {
    fn new(statements: &str) -> Option<Db> {
        let database = Postgres::new(&keystead_testkit::require_server("KEYSTEAD_TEST_POSTGRES")?).unwrap();
        let (session, schema) = (Session::open(&database).unwrap(), format!("cdc_{:x}", rand::random::<u64>()));
        let db = Db { database, session, schema };
        db.run(&format!("CREATE SCHEMA {0}; SET search_path = {0}; {statements}", db.schema));
        Some(db)
    }

    fn run(&self, statements: &str) -> Vec<String> {
        self.session.rows(statements).unwrap().iter().map(|row| row.text(0).to_owned()).collect()
    }

    fn settings(&self) -> PostgresCdc {
        PostgresCdc::new(self.database.clone()).slot(&self.schema)
    }

    fn source(&self, settings: PostgresCdc) -> FromCdc<Event> {
        FromCdc::new(settings).table(&self.schema, "t", &[], |change| change)
    }

    fn follow(&self, settings: PostgresCdc) -> Follower {
        let (reader, items, rows, committed) = Default::default();
        Follower { source: self.source(settings), reader, items, rows, committed, number: 0, now: 0 }
    }

    fn slot(&self, expression: &str) -> Vec<String> {
        self.run(&format!("SELECT {expression} FROM pg_replication_slots WHERE slot_name = '{}'", self.schema))
    }
}

type Event = Change<Value, Value>;

/// Drives a source of the table `t` as the runtime does, and fails at any change that is repeated or out of order.
struct Follower {
    source: FromCdc<Event>,
    reader: Option<Box<dyn SplitReader<Event>>>,
    /// By number; `Err` has the text of a bad item, and is empty for a lost one.
    items: Vec<Result<Event, String>>,
    /// By the column `id`.
    rows: BTreeMap<String, Value>,
    committed: Option<(Vec<u8>, usize)>,
    number: usize,
    now: i64,
}

impl Follower {
    fn commit(&mut self) {
        if let Some(reader) = &self.reader {
            self.committed = Some((reader.checkpoint().unwrap(), self.number));
        }
    }

    fn fail_over(&mut self) {
        self.reader = None;
        self.number = self.committed.as_ref().map_or(0, |(_, number)| *number);
        self.now += 1;
    }

    fn try_step(&mut self) -> Result<()> {
        let reader = match &mut self.reader {
            Some(reader) => reader,
            closed => closed.insert(self.source.open(0, self.committed.as_ref().map(|(bytes, _)| &bytes[..]))?),
        };
        match reader.next(Timestamp(self.now))? {
            Next::Event(event) => self.receive(Ok(event)),
            Next::Bad { error, text } => self.receive(Err(format!("{error}: {text}"))),
            Next::Lost => self.receive(Err(String::new())),
            Next::Commit => self.commit(),
            _ => {
                std::thread::sleep(Duration::from_millis(2));
                self.now += 20;
            }
        }
        Ok(())
    }

    fn receive(&mut self, item: Result<Event, String>) {
        self.number += 1;
        if let Some(first) = self.items.get(self.number - 1) {
            return assert!(*first == item || item == Err(String::new()), "{first:?} was replayed as {item:?}");
        }
        match &item {
            Ok(Change::Insert(row)) => assert_eq!(self.rows.insert(row["id"].to_string(), row.clone()), None),
            Ok(Change::Delete(old)) => assert!(self.rows.remove(&old["id"].to_string()).is_some(), "{old}"),
            Ok(Change::Update(old, new)) => {
                let before = self.rows.remove(&old["id"].to_string()).unwrap_or_else(|| panic!("no row for {old}"));
                assert_eq!(before["version"].as_i64().map(|it| it + 1), new["version"].as_i64(), "{new}");
                assert_eq!(self.rows.insert(new["id"].to_string(), new.clone()), None);
            }
            Ok(Change::Truncate) => self.rows.clear(),
            Ok(other) => panic!("unknown change {other:?}"),
            Err(_) => {}
        }
        self.items.push(item);
    }

    fn try_until(&mut self, mut holds: impl FnMut(&mut Follower) -> bool) -> Result<()> {
        let (deadline, mut retried) = (Instant::now() + Duration::from_secs(120), None);
        while !holds(self) {
            assert!(Instant::now() < deadline, "timed out with {retried:?} after {:?}", self.items.last());
            if let Err(error) = self.try_step() {
                self.fail_over();
                if error.kind() != ErrorKind::Unavailable {
                    return Err(error);
                }
                retried = Some(error);
            }
        }
        Ok(())
    }

    fn until(&mut self, holds: impl FnMut(&mut Follower) -> bool) {
        self.try_until(holds).unwrap();
    }

    fn error(&mut self) -> Error {
        self.try_until(|_| false).unwrap_err()
    }

    /// Reads until it has the server's rows and has left the snapshot.
    fn catch_up(&mut self, db: &Db) {
        let parse = |row: String| serde_json::from_str(&row).map(|row: Value| (row["id"].to_string(), row)).unwrap();
        let expected = BTreeMap::from_iter(db.run("SELECT row_to_json(t) FROM t").into_iter().map(parse));
        let mut last = usize::MAX;
        self.until(|it| {
            let has_paused = std::mem::replace(&mut last, it.number) == it.number;
            has_paused && it.reader.as_ref().is_some_and(|reader| !reader.holds_watermark()) && it.rows == expected
        });
    }

    fn truncations(&self) -> usize {
        self.items.iter().filter(|item| **item == Ok(Change::Truncate)).count()
    }

    fn release(&mut self) -> Result<()> {
        self.reader = None;
        self.committed.take().map_or(Ok(()), |(bytes, _)| self.source.external_resource().unwrap().release(&bytes))
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        drop(self.release());
    }
}

#[track_caller]
fn assert_says(error: &Error, words: &str) {
    assert!(error.to_string().contains(words), "{error}");
}
