//! A key that takes a large share of a partition's requests.

use serde::{Deserialize, Serialize};

/// A key that accounts for much of a partition's load.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HotKey {
    /// The name of its map or task.
    pub map: String,
    /// The key for display: escaped and possibly truncated.
    pub key: String,
    /// At least this share of the partition's commands, in percent.
    pub percent: u32,
}
