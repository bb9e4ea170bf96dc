//! Completes a statement's rows with their defaults, and runs the rounds of its [`Edit`].

use super::{UNIQUE_VIOLATION, WRITE_CONFLICT};
use crate::data::{Row, SqlType, Value};
use crate::planner::writes::{Fallback, RowPlanner};
use crate::session::{Error, Guard, Result, Role, Session};
use crate::tables::managed;
use keystead_sql_exec::budget::Held;
use keystead_sql_write::{Edit, Failure, assign};
use keystead_stream::ErrorKind;
use std::collections::BTreeMap;

/// In each round of a contended row, some session wins.
const MAX_ROUNDS: usize = 2_000;
/// The entries that are read before they are charged to the statement.
const READ_KEYS: usize = 256;

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        let (code, cause, remedy) = match failure {
            Failure::Row(error) => return error.into(),
            Failure::Duplicate(key) => {
                (UNIQUE_VIOLATION, format!("duplicate key: {key}"), "use ON CONFLICT, or UPDATE")
            }
            Failure::Overtaken(key) => {
                (WRITE_CONFLICT, format!("another session has changed the row with {key}"), "repeat the statement")
            }
        };
        Error { code: Some(code), ..Error::new(ErrorKind::Failed, cause, remedy) }
    }
}

pub(super) struct Writer {
    host: Guard,
    pub(super) edit: Edit,
    /// Set for an append-only table.
    shard: Option<u32>,
    fallbacks: BTreeMap<usize, Fallback>,
    proposed: u64,
}

impl Writer {
    pub(super) async fn new(session: &Session, edit: Edit) -> Result<Self> {
        let (host, table) = (session.shared.host.clone(), edit.table());
        host.store(Role::Write, edit.format().map())?;
        if table.primary_key.is_empty() && !managed::is_managed(table) {
            let cause = format!("`{}` has no primary key, so it takes only a plain INSERT", table.name);
            return Err(Error::invalid(cause, "declare a key, or create a table without a connector"));
        }
        session.ensure_map(table).await?;
        // A session keeps to one shard, so its rows stay in order.
        let shard = managed::shards(table)?.map(|shards| session.number % shards);
        Ok(Writer { host, edit, shard, fallbacks: BTreeMap::new(), proposed: 0 })
    }

    /// Plans the defaults of the columns for which some rows have no value.
    pub(super) fn plan_defaults(&mut self, planner: &RowPlanner<'_>, is_given: impl Fn(usize) -> bool) -> Result<()> {
        for (at, column) in self.edit.table().physical().iter().enumerate().filter(|(at, _)| !is_given(*at)) {
            self.fallbacks.insert(at, planner.fallback(column)?);
        }
        Ok(())
    }

    /// A row with values only for these columns.
    pub(super) fn spread(&self, targets: &[usize], values: Row) -> Vec<Option<Value>> {
        let mut row = vec![None; self.edit.table().physical().len()];
        targets.iter().zip(values).for_each(|(at, value)| row[*at] = Some(value));
        row
    }

    pub(super) async fn propose(&mut self, mut rows: Vec<Vec<Option<Value>>>) -> Result<()> {
        let (map, columns) = (self.edit.format().map(), self.edit.table().physical());
        for (at, fallback) in &self.fallbacks {
            let (column, count) = (&columns[*at], rows.iter().filter(|row| row[*at].is_none()).count() as u64);
            let first = match fallback {
                Fallback::Serial if count > 0 => {
                    self.host.store(Role::Write, map)?.reserve(map, &column.name, count).await?
                }
                _ => 0,
            };
            for (number, row) in (first.cast_signed()..).zip(rows.iter_mut().filter(|row| row[*at].is_none())) {
                row[*at] = Some(match fallback {
                    Fallback::Null => Value::Null,
                    Fallback::Serial => assign(Value::Int(number), &SqlType::BigInt, column)?,
                    Fallback::Computed(value, ty) => assign(value.eval(&[])?, ty, column)?,
                });
            }
        }
        for row in rows {
            self.proposed += 1;
            let proposed = self.edit.propose(row.into_iter().map(Option::unwrap_or_default).collect());
            proposed.map_err(|failure| Error::from(failure).at(format!("row {}", self.proposed)))?;
        }
        Ok(())
    }

    /// Writes the rows so far, and returns those of `RETURNING`.
    pub(super) async fn commit(&mut self) -> Result<Vec<Row>> {
        let (map, codec) = (self.edit.format().map().to_owned(), self.edit.format().formats().1);
        for _ in 0..MAX_ROUNDS {
            if self.edit.is_done() {
                return Ok(self.edit.take_results());
            }
            let (store, keys) = (self.host.store(Role::Write, &map)?, self.edit.reads());
            let (mut entries, mut held) = (Vec::new(), Held::default());
            for keys in keys.chunks(READ_KEYS) {
                let read = store.read(&map, keys.to_vec()).await?;
                held.add_rows(read.iter().flatten().map(|entry| entry.value.len()).sum())?;
                entries.extend(read);
            }
            let changes = self.edit.decide(entries)?;
            let count = changes.len();
            let written = match self.shard {
                Some(shard) => store.append(&map, codec, shard, changes).await.map(|()| Vec::new()),
                None => store.change(&map, codec, changes).await,
            };
            self.edit.settle(written.map_err(|error| match count {
                0 | 1 => error,
                _ => Error { cause: format!("{}; some of {count} rows may have been written", error.cause), ..error },
            })?);
        }
        let error = Error::new(ErrorKind::Unavailable, "other sessions keep changing the rows", "repeat the statement");
        Err(Error { code: Some(WRITE_CONFLICT), ..error })
    }

    /// Adds to an error what the statement leaves behind. Drivers must then not repeat it by themselves.
    pub(super) fn failed(&self, error: Error) -> Error {
        let count @ 1.. = self.edit.count() else { return error };
        let cause = format!("{}; {count} rows were written before, and stay", error.cause);
        Error { cause, code: error.code.filter(|code| *code != WRITE_CONFLICT), ..error }
    }
}
