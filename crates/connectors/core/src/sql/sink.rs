//! The writing side of a connector.

use keystead_sql_types::data::Value;
use keystead_stream::engine::{MapCodec, Operator, Publisher};
use keystead_stream::{KeyFormat, Result};
use std::sync::Arc;
use std::time::Duration;

/// Appends the bytes of a row, or of its key.
pub type Encode = Box<dyn Fn(&[Value], &mut Vec<u8>) -> Result<()> + Send + Sync>;

/// How a connector writes a table.
pub struct Target {
    /// One line for the printed plan, without secrets.
    pub label: String,
    pub mode: Mode,
    /// Makes a record's payload. Equal rows must give equal bytes.
    pub encode: Encode,
    pub end: End,
}

/// Which records the end of the chain gets.
pub enum Mode {
    /// The changes as they are.
    Changes,
    /// An `Insert` for each new version of a key's row, and a `Delete` when it has none. All records of one key pass
    /// through one partition, in order.
    Upserts(Encode),
    /// As `Upserts`, with a key that is made up for each row.
    Multiset,
    /// What a stage of the connector's own makes of the changes.
    Staged(Front),
}

/// A keyed stage in front of a sink.
pub struct Front {
    pub label: &'static str,
    /// Finds the key in a payload.
    pub key: fn(&[u8]) -> &[u8],
    pub states: &'static [(&'static str, &'static str)],
    pub create: Arc<dyn Fn() -> Box<dyn Operator> + Send + Sync>,
}

pub enum End {
    Discard,
    Map { map: String, key: KeyFormat, codec: MapCodec },
    Publish { publisher: Arc<dyn Publisher>, linger: Duration },
}
