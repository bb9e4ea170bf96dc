//! The source of pipelines in Rust.
//!
//! Its checkpoint is persisted: the watermark that is held back (8, big-endian) | the reader's checkpoint.

use crate::text;
use keystead_connectors::change::{Capture, Cell, ChangeLog, ChangeReader, Column, Identity, Operation, RowChange};
use keystead_connectors::errors::printable;
use keystead_stream::engine::ExternalResource;
use keystead_stream::{Error, ErrorKind, Next, Progress, Result, Source, SplitReader, Timestamp};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A change to a table with rows of type `T`.
///
/// `K` is a struct for what the log has of an old row: the key's columns, or all with `REPLICA IDENTITY FULL`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Change<K, T> {
    /// A row of a snapshot, or a new one.
    Insert(T),
    /// The old and the new row. A changed key is a delete and an insert instead.
    Update(K, T),
    /// The old row.
    Delete(K),
    /// All rows are gone. It also comes before the table is read again.
    Truncate,
}

/// The error comes with the row as JSON.
type Decoded<E> = Result<E, (serde_json::Error, String)>;
type Decode<E> = Arc<dyn Fn(&RowChange) -> Decoded<E> + Send + Sync>;

/// A source of the rows of some tables, and then of their changes in the order of commits.
pub struct FromCdc<E> {
    log: Arc<dyn ChangeLog>,
    captures: Vec<Capture>,
    decoders: Vec<Decode<E>>,
}

impl<E> FromCdc<E> {
    /// Captures from a database such as a `PostgresCdc`. It needs at least one table.
    pub fn new(database: impl ChangeLog) -> Self {
        FromCdc { log: Arc::new(database), captures: Vec::new(), decoders: Vec::new() }
    }

    /// Adds a table by its exact name. Rows are read as JSON objects with these columns and the key's, or with all
    /// columns if none is named. `event` must give the same result at every replay.
    #[must_use]
    pub fn table<K: DeserializeOwned, T: DeserializeOwned>(
        mut self,
        schema: &str,
        table: &str,
        columns: &[&str],
        event: impl Fn(Change<K, T>) -> E + Send + Sync + 'static,
    ) -> Self {
        let columns = (!columns.is_empty()).then(|| columns.iter().map(|name| (*name).to_owned()).collect());
        let (schema, table) = (schema.to_owned(), table.to_owned());
        self.captures.push(Capture { schema, table, columns, identity: Identity::Any, signature: String::new() });
        self.decoders.push(Arc::new(move |RowChange { columns, operation, .. }| {
            Ok(event(match operation {
                Operation::Insert(new) => Change::Insert(decode(columns, new)?),
                Operation::Update(old, new) => Change::Update(decode(columns, old)?, decode(columns, new)?),
                Operation::Delete(old) => Change::Delete(decode(columns, old)?),
                Operation::Truncate => Change::Truncate,
            }))
        }));
        self
    }

    /// Contacts the server from this machine, to report a wrong password, setting or table before a launch. Blocks.
    pub fn check(&self) -> Result<()> {
        self.captures.iter().try_for_each(|capture| self.log.check(capture))
    }
}

fn decode<T: DeserializeOwned>(columns: &[Column], row: &[Cell]) -> Decoded<T> {
    let json = text::json(columns, row);
    serde_json::from_str(&json).map_err(|error| (error, json))
}

impl<E: 'static> Source for FromCdc<E> {
    type Event = E;

    fn describe(&self) -> String {
        self.log.describe()
    }

    fn is_portable(&self) -> bool {
        true
    }

    fn open(&self, _: u32, checkpoint: Option<&[u8]>) -> Result<Box<dyn SplitReader<E>>> {
        if self.captures.is_empty() {
            return Err(Error::new(ErrorKind::Invalid, "no table is captured").with_remedy("call FromCdc::table"));
        }
        let (held, position) = checkpoint.map(split_checkpoint).transpose()?.unzip();
        Ok(Box::new(Split {
            reader: self.log.open(&self.captures, position)?,
            tables: self.captures.iter().map(Capture::name).zip(self.decoders.iter().cloned()).collect(),
            last: 0,
            held: held.unwrap_or(Timestamp::MIN),
        }))
    }

    fn external_resource(&self) -> Option<Arc<dyn ExternalResource>> {
        Some(Arc::new(Resource(self.log.clone())))
    }
}

fn split_checkpoint(checkpoint: &[u8]) -> Result<(Timestamp, &[u8])> {
    let parts = checkpoint.split_first_chunk().map(|(held, rest)| (Timestamp(i64::from_be_bytes(*held)), rest));
    parts.ok_or_else(|| Error::new(ErrorKind::Fatal, "the checkpoint was not written by change capture"))
}

struct Resource(Arc<dyn ChangeLog>);

impl ExternalResource for Resource {
    fn release(&self, checkpoint: &[u8]) -> Result<()> {
        self.0.release(split_checkpoint(checkpoint)?.1)
    }

    fn warning(&self, checkpoint: &[u8]) -> Result<Option<Error>> {
        self.0.warning(split_checkpoint(checkpoint)?.1)
    }
}

struct Split<E> {
    reader: Box<dyn ChangeReader>,
    tables: Vec<(String, Decode<E>)>,
    /// The table of the last event.
    last: usize,
    held: Timestamp,
}

impl<E> SplitReader<E> for Split<E> {
    fn next(&mut self, now: Timestamp) -> Result<Next<E>> {
        let change = match self.reader.next(now)? {
            Next::Event(change) => change,
            Next::Bad { error, text } => return Ok(Next::Bad { error, text }),
            Next::Commit => return Ok(Next::Commit),
            Next::Lost => return Ok(Next::Lost),
            _ => return Ok(Next::Pending),
        };
        self.last = change.capture;
        let bad = |(error, text): (serde_json::Error, String)| {
            let cause = format!("the row does not fit the event's type: {}", printable(&error.to_string(), 300));
            let remedy = "correct the type; an old row has only its key, unless the replica identity is FULL";
            Next::Bad { error: Error::new(ErrorKind::BadInput, cause).with_remedy(remedy), text }
        };
        Ok(self.tables[self.last].1(&change).map_or_else(bad, Next::Event))
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        let mut checkpoint = self.held.0.to_be_bytes().to_vec();
        self.reader.checkpoint(&mut checkpoint).map(|()| checkpoint)
    }

    fn is_backfilling(&self) -> bool {
        self.reader.is_out_of_order()
    }

    fn is_cheap_to_poll(&self) -> bool {
        true
    }

    fn location(&self) -> String {
        format!("table {}", self.tables[self.last].0)
    }

    fn progress(&self) -> Option<Progress> {
        self.reader.progress()
    }

    fn holds_watermark(&self) -> bool {
        self.reader.is_out_of_order()
    }

    fn held_watermark(&mut self, proposed: Timestamp) -> Timestamp {
        self.held = self.held.max(proposed);
        if self.holds_watermark() { Timestamp::MIN } else { self.held }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_has_golden_bytes() {
        assert_eq!(split_checkpoint(b"\0\0\0\0\0\0\0\x07position"), Ok((Timestamp(7), &b"position"[..])));
    }
}
