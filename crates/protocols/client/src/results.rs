//! Call options and result types.

use bytes::Bytes;
use keystead_base::types::{AckLevel, Cursor, ReadLevel, Served, StoredValue, TaskPayload};
use std::time::Duration;

/// Options for one call.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallOptions {
    /// The bytes that determine the keys' slot. `None` uses each key's `{tag}`, or the whole key.
    pub affinity: Option<Bytes>,
    /// The read level. Defaults to the client's setting, which is linearizable.
    pub read: ReadLevel,
    /// The acknowledgement level of a write. Defaults to the client's setting, which is majority-fsync.
    pub ack: AckLevel,
    /// The time limit, including retries. `None` uses the client's default.
    pub deadline: Option<Duration>,
}

/// A successful write. [`Served::ack`] is its acknowledgement level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// Revision of the write in its partition.
    pub revision: u64,
    /// The serving peer and the acknowledgement level.
    pub served: Served,
}

/// The outcome of a conditional write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Conditional {
    /// The condition held.
    Written(Written),
    /// The condition failed; nothing was written.
    Refused {
        /// The current entry.
        present: Option<StoredValue>,
        /// The serving peer.
        served: Served,
    },
}

impl Conditional {
    /// Whether the write happened.
    pub fn is_written(&self) -> bool {
        matches!(self, Conditional::Written(_))
    }
}

/// The outcome of a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deleted {
    /// Whether there was an entry.
    pub existed: bool,
    /// Revision of the deletion in its partition; 0 if there was no entry.
    pub revision: u64,
    /// The serving peer and the acknowledgement level.
    pub served: Served,
}

/// The outcome of resetting a time to live. This is a write; [`Served::ack`] is its acknowledgement level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Touched {
    /// Whether there was an entry.
    pub existed: bool,
    /// Revision of the change in its partition; 0 if there was no entry.
    pub revision: u64,
    /// The serving peer and the acknowledgement level.
    pub served: Served,
}

/// The number after an increment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Number {
    /// The new value.
    pub value: i64,
    /// Revision of the write in its partition.
    pub revision: u64,
    /// The serving peer and the acknowledgement level.
    pub served: Served,
}

/// A task's result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskAnswer {
    /// The value that the task returned.
    pub payload: TaskPayload,
    /// The peer that ran it and the acknowledgement level.
    pub served: Served,
}

/// A write that returned the previous entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replaced {
    /// The entry before the write.
    pub previous: Option<StoredValue>,
    /// The write.
    pub written: Written,
}

/// The outcome of a conditional deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Removed {
    /// The condition held.
    Deleted(Deleted),
    /// The condition failed; nothing was deleted.
    Refused {
        /// The current entry.
        present: Option<StoredValue>,
        /// The serving peer.
        served: Served,
    },
}

/// The outcome of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Transacted {
    /// All checks held; everything was written, at one revision.
    Written(Written),
    /// A check did not hold; nothing was written.
    Refused {
        /// The key of the first check that failed.
        key: Bytes,
        /// The current entry for that key.
        present: Option<StoredValue>,
        /// The serving peer.
        served: Served,
    },
}

/// A page of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// Keys and entries, by partition, slot and key.
    pub entries: Vec<(Bytes, StoredValue)>,
    /// Where the next page begins; `None` after the last.
    pub next: Option<Cursor>,
    /// The serving peer.
    pub served: Served,
}

/// The size of a map.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// Entries.
    pub entries: u64,
    /// Stored bytes: keys, values and their metadata.
    pub bytes: u64,
}
