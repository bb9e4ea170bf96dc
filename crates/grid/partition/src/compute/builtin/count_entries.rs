//! `count-entries`: a partition task that counts a map's entries and bytes in one partition. Broadcast it to get the
//! counts of all partitions.

use crate::compute::context::Handled;
use crate::compute::{Cursor, PartitionContext};
use serde::{Deserialize, Serialize};

/// The task's registered name.
pub const NAME: &str = "count-entries";

/// An example payload, shown to callers that send an invalid one.
pub(crate) const EXAMPLE: &str = r#"{"map": "orders"}"#;

/// Entries read per page.
const PAGE: usize = 256;

/// What to count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Input {
    /// The map.
    pub map: String,
}

/// A partition's count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Output {
    /// Entries.
    pub entries: u64,
    /// Bytes of their keys and values.
    pub bytes: u64,
}

/// Counts one partition's entries.
///
/// # Errors
/// `NoSuchMap`, `CorruptRow`.
pub fn handle(context: &mut PartitionContext<'_, '_>, input: Input) -> Handled<Output> {
    let (mut count, mut cursor) = (Output::default(), Cursor::default());
    while !cursor.ended() {
        for (key, value) in context.page(&input.map, &mut cursor, PAGE)? {
            count.entries += 1;
            count.bytes += (key.len() + value.data.len()) as u64;
        }
    }
    Ok(count)
}
