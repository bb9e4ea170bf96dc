//! The HTTP sink of pipelines in Rust.

use crate::HttpWriter;
use keystead_connectors::refused::find_refused;
use keystead_stream::{BatchId, Error, Result, Sink, Timestamp};
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};
use std::collections::BTreeMap;
use std::time::Duration;

/// Deeper JSON keeps the order of its members.
const SORTED_LEVELS: usize = 64;

type Encode<T> = Box<dyn Fn(&T) -> Result<Vec<u8>> + Send + Sync>;

/// A sink that sends events to a URL. A request that is repeated after a failover has the same idempotency key.
#[must_use]
pub struct ToHttp<T> {
    writer: HttpWriter,
    encode: Encode<T>,
    linger: Duration,
}

impl<T> ToHttp<T> {
    /// Encodes each event with a function, which must give the same bytes every time. They must be one JSON value,
    /// unless the writer is [`single`](HttpWriter::single). After an error the error policy applies.
    pub fn new(writer: HttpWriter, encode: impl Fn(&T) -> Result<Vec<u8>> + Send + Sync + 'static) -> Self {
        ToHttp { writer, encode: Box::new(encode), linger: Duration::from_millis(200) }
    }

    /// Sets how long a partition gathers events. Default: 200 ms.
    pub fn linger(self, linger: Duration) -> Self {
        ToHttp { linger, ..self }
    }

    fn row(&self, event: &T) -> Result<Vec<u8>> {
        let row = (self.encode)(event)?;
        if !self.writer.is_single && serde_json::from_slice::<&RawValue>(&row).is_err() {
            return Err(Error::failed("an encoded event is not one JSON value").with_remedy("use HttpWriter::single"));
        }
        Ok(row)
    }
}

impl<T: Serialize + 'static> ToHttp<T> {
    /// Encodes each event as JSON, with members in the order of their names, so that a `HashMap` gives the same bytes
    /// every time. A `HashSet` does not: use a `BTreeSet`.
    pub fn json(writer: HttpWriter) -> Self {
        ToHttp::new(writer, |event| Ok(sorted(&to_raw_value(event)?, SORTED_LEVELS)?.get().into()))
    }
}

/// Unlike a `serde_json::Value`, this keeps the digits of every number.
fn sorted(json: &RawValue, levels: usize) -> serde_json::Result<Box<RawValue>> {
    match (json.get().as_bytes().first(), levels) {
        (Some(b'{'), 1..) => {
            let members = serde_json::from_str::<BTreeMap<String, &RawValue>>(json.get())?.into_iter();
            let members = members.map(|(name, value)| Ok((name, sorted(value, levels - 1)?)));
            to_raw_value(&members.collect::<serde_json::Result<BTreeMap<_, _>>>()?)
        }
        (Some(b'['), 1..) => {
            let items = serde_json::from_str::<Vec<&RawValue>>(json.get())?.into_iter();
            to_raw_value(&items.map(|item| sorted(item, levels - 1)).collect::<serde_json::Result<Vec<_>>>()?)
        }
        _ => Ok(json.to_owned()),
    }
}

fn slices(rows: &[Vec<u8>]) -> Vec<&[u8]> {
    rows.iter().map(Vec::as_slice).collect()
}

impl<T: 'static> Sink<T> for ToHttp<T> {
    fn describe(&self) -> String {
        self.writer.to_string()
    }

    fn linger(&self) -> Duration {
        self.linger
    }

    fn publish(&self, id: &BatchId, events: Vec<(Timestamp, T)>) -> Result<()> {
        let rows = events.iter().map(|(_, event)| self.row(event)).collect::<Result<Vec<_>>>()?;
        self.writer.publish(id, &slices(&rows))
    }

    fn find_refused(&self, id: &BatchId, events: Vec<(Timestamp, T)>) -> Result<Vec<(usize, Error)>> {
        find_refused(&events, |event| self.row(event), |rows| self.writer.find_refused(id, &slices(rows)))
    }
}
