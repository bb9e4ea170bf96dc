//! The side of a connector that serves lookup joins.

use keystead_sql_types::data::{Row, Value};
use keystead_stream::Result;
use keystead_stream::engine::Context;
use std::sync::Arc;

/// Appends the key by which an input row is routed and looked up.
pub type KeyWriter = Arc<dyn Fn(&[Value], &mut Vec<u8>) + Send + Sync>;
/// Finds the rows with a key, each with the table's physical columns. It may find more than match.
pub type Find = Arc<dyn Fn(&[u8], &Context<'_>) -> Result<Vec<Row>> + Send + Sync>;

/// How a connector looks rows up.
pub struct Lookup {
    pub key: KeyWriter,
    pub find: Find,
    /// Whether text in a key matches by the rules of the other side, which may ignore padding or case.
    pub compares_text: bool,
}
