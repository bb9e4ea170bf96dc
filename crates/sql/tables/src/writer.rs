//! Completes a statement's rows with their defaults, and runs the rounds of its [`Edit`].

use crate::store::{Reserved, WRITE_CONFLICT};
use crate::{Edit, Gate, Need, assign};
use keystead_sql_streaming::budget::Held;
use keystead_sql_streaming::data::{Row, SqlType, Value};
use keystead_sql_streaming::expr::RowEvaluator;
use keystead_sql_streaming::functions::clock;
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use std::pin::Pin;
use std::sync::Arc;

/// In each round of a contended row, some session wins.
const MAX_ROUNDS: usize = 2_000;
/// A statement that is too large or too slow for a reservation may keep losing to smaller ones.
const MAX_CONTENDED_MS: u64 = 15_000;
/// The entries that are read before they are charged to the statement.
const READ_KEYS: usize = 256;

/// Boxed, so that it is compiled and optimised here.
pub(crate) type Work<'a, T> = Pin<Box<dyn Future<Output = Result<T>> + Send + 'a>>;

/// What a column gets if a statement gives it no value.
#[derive(Clone)]
pub enum Fallback {
    /// `NULL`.
    Null,
    /// The next number of its sequence.
    Serial,
    /// Its default, which has this type.
    Computed(RowEvaluator, SqlType),
}

/// Writes one statement's rows.
pub struct Writer {
    pub(crate) gate: Arc<dyn Gate>,
    /// The rows so far.
    pub edit: Edit,
    /// By the positions of the columns for which some rows have no value.
    pub fallbacks: Arc<[(usize, Fallback)]>,
    /// Whether each commit writes all of its rows or none. In a transaction that is always so.
    pub is_atomic: bool,
    /// Set for an append-only table.
    shard: Option<u32>,
    /// What `NOW()` is throughout the statement.
    now: Timestamp,
    proposed: u64,
}

impl Writer {
    /// A session has one number, so its rows go to one shard and stay in order.
    pub fn new(gate: Arc<dyn Gate>, edit: Edit, session: u32, now: Timestamp) -> Self {
        let shard = edit.target().shards.map(|shards| session % shards);
        Writer { gate, edit, fallbacks: Arc::default(), is_atomic: true, shard, now, proposed: 0 }
    }

    /// Rows with values only for these columns.
    pub fn spread(&self, targets: &[usize], rows: Vec<Row>) -> Vec<Vec<Option<Value>>> {
        let spread = |values: Row| {
            let mut row = vec![None; self.edit.target().table.physical().len()];
            targets.iter().zip(values).for_each(|(at, value)| row[*at] = Some(value));
            row
        };
        rows.into_iter().map(spread).collect()
    }

    /// Gives the rows their defaults.
    pub(crate) async fn complete(
        &self,
        mut rows: Vec<Vec<Option<Value>>>,
    ) -> Result<impl Iterator<Item = Row> + use<>> {
        let (map, columns) = (self.edit.target().map(), self.edit.target().table.physical());
        for (at, fallback) in self.fallbacks.iter() {
            let (column, count) = (&columns[*at], rows.iter().filter(|row| row[*at].is_none()).count() as u64);
            let first = match fallback {
                Fallback::Serial if count > 0 => {
                    self.gate.open(Need::Write(map))?.reserve(map, &column.name, count).await?
                }
                _ => 0,
            };
            clock::set(self.now);
            for (number, row) in (first.cast_signed()..).zip(rows.iter_mut().filter(|row| row[*at].is_none())) {
                row[*at] = Some(match fallback {
                    Fallback::Null => Value::Null,
                    Fallback::Serial => assign(Value::Int(number), &SqlType::BigInt, column)?,
                    Fallback::Computed(value, ty) => assign(value.eval(&[])?, ty, column)?,
                });
            }
        }
        Ok(rows.into_iter().map(|row| row.into_iter().map(Option::unwrap_or_default).collect()))
    }

    /// Adds rows to insert. Nothing is written yet.
    pub fn propose(&mut self, rows: Vec<Vec<Option<Value>>>) -> Work<'_, ()> {
        Box::pin(async move {
            for row in self.complete(rows).await? {
                self.proposed += 1;
                self.edit.propose(row).map_err(|error| error.at(format!("row {}", self.proposed)))?;
            }
            Ok(())
        })
    }

    /// Writes the rows so far, and returns those of `RETURNING`.
    pub fn commit(&mut self) -> Work<'_, Vec<Row>> {
        Box::pin(async move {
            let (target, transaction) = (self.edit.target().clone(), self.gate.transaction());
            self.edit.is_whole = self.edit.open() > 1 && (self.is_atomic || transaction.is_some());
            let (mut until_ms, mut reserved) = (None, None);
            for round in 0..MAX_ROUNDS {
                if self.edit.is_done() {
                    return Ok(self.edit.take_results());
                } else if round > 0 && self.edit.is_whole {
                    let now_ms = self.gate.open(Need::Session)?.clock_ms();
                    if now_ms > *until_ms.get_or_insert(now_ms + MAX_CONTENDED_MS) {
                        break;
                    }
                }
                self.round(target.map(), target.format.formats().1, &mut reserved).await?;
            }
            let error = Error::new(ErrorKind::Unavailable, "other sessions keep changing the rows");
            Err(error.with_remedy("repeat the statement").with_code(Some(WRITE_CONFLICT)))
        })
    }

    async fn round(
        &mut self,
        map: &str,
        codec: keystead_stream::MapCodec,
        reserved: &mut Option<Reserved>,
    ) -> Result<()> {
        let (store, keys) = (self.gate.rows(Need::Write(map))?, self.edit.reads());
        let known = reserved.as_mut().and_then(|it| keys.iter().map(|key| it.entries.remove(key)).collect());
        // A read would wait for the statement's own locks.
        reserved.take_if(|_| known.is_none());
        let (mut entries, mut held): (Vec<_>, _) = (known.unwrap_or_default(), Held::default());
        for keys in keys[entries.len()..].chunks(READ_KEYS) {
            let read = store.read(map, keys.to_vec()).await?;
            held.add_rows(read.iter().flatten().map(|entry| entry.value.len()).sum())?;
            entries.extend(read);
        }
        clock::set(self.now);
        let changes = self.edit.decide(entries)?;
        let (count, is_buffered) = (changes.len(), self.gate.transaction().is_some());
        if self.edit.is_whole && !is_buffered {
            let is_written =
                self.gate.open(Need::Write(map))?.change_all(map, codec, self.shard, changes, reserved).await?;
            self.edit.settle(if is_written { Vec::new() } else { (0..count).collect() });
            return Ok(());
        }
        let written = match self.shard {
            Some(shard) => store.append(map, codec, shard, changes).await.map(|()| Vec::new()),
            None => store.change(map, codec, changes).await,
        };
        self.edit.settle(written.map_err(|error| match count {
            2.. if !is_buffered => extended(&error, &format!("some of {count} rows may have been written")),
            _ => error,
        })?);
        Ok(())
    }

    /// Adds to an error what the statement leaves behind. Drivers must then not repeat it by themselves.
    pub fn failed(&self, error: Error) -> Error {
        let (count @ 1.., None) = (self.edit.count(), self.gate.transaction()) else { return error };
        extended(&error, &format!("{count} rows were written before, and stay"))
            .with_code(error.code().filter(|code| *code != WRITE_CONFLICT))
    }
}

fn extended(error: &Error, more: &str) -> Error {
    let extended = Error::new(error.kind(), format!("{}; {more}", error.cause()));
    extended.at(error.location()).with_remedy(error.remedy()).with_code(error.code())
}
