//! The sink of pipelines in Rust.

use crate::MySqlTable;
use crate::write::Write;
use keystead_connectors::refused::find_refused;
use keystead_stream::{BatchId, Error, ErrorKind, Result, Sink, Timestamp};
use serde::Serialize;

type Deletes<T> = Box<dyn Fn(&T) -> bool + Send + Sync>;

/// A sink that writes each event as a row of a table, exactly once. The fields of its JSON are the columns.
pub struct ToMySql<T> {
    table: MySqlTable,
    key: Vec<String>,
    deletes: Option<Deletes<T>>,
}

impl<T: Serialize> ToMySql<T> {
    /// Inserts into this table.
    pub fn new(table: MySqlTable) -> Self {
        ToMySql { table, key: Vec::new(), deletes: None }
    }

    /// Replaces the row that has the same values in these columns, which need a unique index. Events with one key
    /// keep their order if the stream is keyed by it.
    #[must_use]
    pub fn key(self, columns: impl IntoIterator<Item = impl Into<String>>) -> Self {
        ToMySql { key: columns.into_iter().map(Into::into).collect(), ..self }
    }

    /// Deletes the row with an event's key, instead of writing it, if the event passes this test.
    #[must_use]
    pub fn delete_if(self, test: impl Fn(&T) -> bool + Send + Sync + 'static) -> Self {
        ToMySql { deletes: Some(Box::new(test)), ..self }
    }

    fn encode(&self, event: &T) -> Result<Write> {
        if self.deletes.is_some() && self.key.is_empty() {
            return Err(Error::new(ErrorKind::Invalid, "deletes need a key").with_remedy("call ToMySql::key"));
        }
        Ok(Write { row: serde_json::to_string(event)?, deletes: self.deletes.as_ref().is_some_and(|test| test(event)) })
    }
}

impl<T: Serialize + 'static> Sink<T> for ToMySql<T> {
    fn describe(&self) -> String {
        self.table.to_string()
    }

    fn publish(&self, id: &BatchId, events: Vec<(Timestamp, T)>) -> Result<()> {
        let writes = events.iter().map(|(_, event)| self.encode(event)).collect::<Result<Vec<_>>>()?;
        self.table.publish(id, &self.key, &writes)
    }

    fn find_refused(&self, id: &BatchId, events: Vec<(Timestamp, T)>) -> Result<Vec<(usize, Error)>> {
        find_refused(&events, |event| self.encode(event), |writes| self.table.find_refused(id, &self.key, writes))
    }
}
