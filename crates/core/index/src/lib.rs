//! Secondary indexes over maps of JSON objects: their definitions, and the sortable keys of their entries.
//!
//! Every peer maintains indexes, also one that is built without SQL, so this reads values only in the forms that SQL
//! writes. Any other entry gets the key [`IRREGULAR`], which every search returns for SQL to judge.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

mod entry;
mod key;
#[cfg(test)]
mod tests;

pub use entry::key_of;
pub use key::{IRREGULAR, MAX_KEY_BYTES, Range, Scalar};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// An index, as the catalogue stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// Its name, which is unique in the grid.
    pub name: String,
    /// The map whose entries it sorts.
    pub map: String,
    /// What it sorts them by.
    pub columns: Vec<Column>,
}

/// One of the values that an index sorts by.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Column {
    /// The member of the entry's value, unless the column is in the entry's key.
    pub name: String,
    /// Its type.
    pub kind: Kind,
    /// Set for a column of the primary key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_key: Option<KeyPart>,
}

/// The types that an index can sort.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// As 0 and 1.
    Boolean,
    /// Of up to 64 bits.
    Integer,
    /// With this many fractional digits.
    Decimal(u8),
    /// Of 32 bits.
    Real,
    /// Of 64 bits.
    Double,
    /// Sorted by its bytes.
    Text,
    /// As days since 1970.
    Date,
    /// As microseconds since midnight.
    Time,
    /// As microseconds since 1970, with at most this many fractional digits.
    Timestamp(u8),
}

/// How an entry's key holds a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyPart {
    /// The key is the text.
    Text,
    /// The key is a sortable 64-bit integer.
    Integer,
    /// The key is one JSON value.
    Json,
    /// The key is a JSON array, with the column at this position.
    Element(usize),
}

/// Identifies an index of a map. Indexes with the same columns are one.
pub fn fingerprint(columns: &[Column]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(&serde_json::to_vec(columns).unwrap_or_default())
}

/// What to read of an index in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Search {
    /// The index's [`fingerprint`].
    pub index: u64,
    /// Ascending and disjoint.
    pub ranges: Vec<Range>,
    /// Whether the highest keys come first.
    pub is_descending: bool,
    /// Without it, all entries of the ranges are wanted.
    pub top: Option<Top>,
}

/// Ends a search early.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Top {
    /// The entries that are wanted.
    pub entries: usize,
    /// Further entries are returned while they equal the last one in so many leading columns. Without it, only those
    /// whose order the index does not know.
    pub ties: Option<usize>,
}

impl Top {
    /// What the keys start with that must be returned together with this one.
    pub fn tie(&self, columns: &[Column], key: &Bytes) -> Option<Bytes> {
        match self.ties {
            Some(count) => Some(key.slice(..key::prefix_len(&columns[..count.min(columns.len())], key))),
            None => (key.len() == MAX_KEY_BYTES).then(|| key.clone()),
        }
    }
}
