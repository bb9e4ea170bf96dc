//! The Iceberg sink of pipelines in Rust.

use crate::{IcebergTable, IcebergWriter, Row, RowChange};
use keystead_connectors::refused::find_refused;
use keystead_stream::{BatchId, Error, Result, Sink, Timestamp};
use std::time::Duration;

type Encode<T> = Box<dyn Fn(&T) -> Result<RowChange> + Send + Sync>;

/// A sink that writes each event to an Iceberg table exactly once.
#[must_use]
pub struct ToIceberg<T> {
    writer: IcebergWriter,
    encode: Encode<T>,
    interval: Duration,
}

impl<T: 'static> ToIceberg<T> {
    /// Turns each event into a write or a delete. After an error the error policy applies.
    pub fn new(table: IcebergTable, encode: impl Fn(&T) -> Result<RowChange> + Send + Sync + 'static) -> Self {
        ToIceberg {
            writer: IcebergWriter::new(table),
            encode: Box::new(encode),
            interval: IcebergWriter::USUAL_INTERVAL,
        }
    }

    /// Writes a row for each event.
    pub fn rows(table: IcebergTable, row: impl Fn(&T) -> Row + Send + Sync + 'static) -> Self {
        ToIceberg::new(table, move |event| Ok(RowChange::Write(row(event))))
    }

    /// Sets how long a shard gathers events. Default: one minute.
    pub fn commit_interval(self, interval: Duration) -> Self {
        ToIceberg { interval, ..self }
    }
}

impl<T: 'static> Sink<T> for ToIceberg<T> {
    fn describe(&self) -> String {
        self.writer.to_string()
    }

    fn linger(&self) -> Duration {
        self.interval
    }

    fn publish(&self, id: &BatchId, events: Vec<(Timestamp, T)>) -> Result<()> {
        self.writer.publish(id, events.iter().map(|(_, event)| (self.encode)(event)).collect::<Result<_>>()?)
    }

    fn find_refused(&self, id: &BatchId, events: Vec<(Timestamp, T)>) -> Result<Vec<(usize, Error)>> {
        // Only a first batch creates the table, and none of its events may reach the writer.
        if id.number == 0 {
            self.writer.check()?;
        }
        find_refused(&events, &self.encode, |changes| self.writer.find_refused(id, changes))
    }
}
