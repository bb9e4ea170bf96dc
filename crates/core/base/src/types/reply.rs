//! The reply type: an operation's result and how it was served. Partitions store the results of writes for retries, so
//! the names of the variants and the order of their fields are a stored format.

use super::request::{AckLevel, TaskPayload};
use super::{table, transaction};
use crate::types::{Cursor, HybridTime, JobInfo, NodeId, StoredValue};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Which peer served a request, and how.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Served {
    /// The peer whose partition replica answered.
    pub node: NodeId,
    /// The leader's term; 0 for a local read.
    pub term: u64,
    /// Peers between the client and the answering one: 0 or 1.
    pub hops: u32,
    /// The grid's time there.
    pub time: HybridTime,
    /// Log index that the answer reflects at least.
    pub applied: u64,
    /// The level that a write was acknowledged at.
    pub ack: AckLevel,
}

/// The result of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplyBody {
    /// An entry, or none.
    Entry(Option<StoredValue>),
    /// Entries in the order of the keys asked for.
    Entries(Vec<Option<StoredValue>>),
    /// Written, at this revision.
    Written {
        /// Revision of the write in its partition.
        revision: u64,
        /// The previous entry, if requested.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        previous: Option<StoredValue>,
    },
    /// The condition did not hold; nothing was written. Carries the present entry.
    ConditionFailed(Option<StoredValue>),
    /// A transaction's check did not hold; nothing was written.
    CheckFailed {
        /// The key of the first check that failed.
        key: Bytes,
        /// The current entry.
        present: Option<StoredValue>,
    },
    /// Deleted, or there was nothing to delete.
    Deleted {
        /// Whether there was an entry.
        existed: bool,
        /// Revision of the deletion in its partition; 0 if there was no entry. Absent from replies stored before
        /// deletions had revisions.
        #[serde(default)]
        revision: u64,
        /// The deleted entry, if requested.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        previous: Option<StoredValue>,
    },
    /// The entry has a new time to live, or there was none.
    Touched {
        /// Whether there was an entry.
        existed: bool,
        /// Revision of the change in its partition; 0 if there was no entry.
        revision: u64,
    },
    /// A page of entries.
    Page {
        /// Keys and entries, by partition, slot and key.
        entries: Vec<(Bytes, StoredValue)>,
        /// Where the next page begins; `None` after the last slot.
        next: Option<Cursor>,
    },
    /// The size of a map.
    Size {
        /// Entries.
        entries: u64,
        /// Stored bytes: keys, values and their metadata.
        bytes: u64,
    },
    /// Entries were deleted.
    Cleared {
        /// How many.
        deleted: u64,
        /// Where to resume; `None` after the last slot.
        next: Option<Cursor>,
    },
    /// The number after an increment.
    Number {
        /// The new value.
        value: i64,
        /// Revision of the write in its partition.
        revision: u64,
    },
    /// A task's result.
    Task(TaskPayload),
    /// A background task's current state.
    Job(Box<JobInfo>),
    /// A partition's background tasks, without payloads and large results.
    Jobs(Vec<JobInfo>),
    /// The reply to a barrier: the newest revision that the leader had applied. Between peers only.
    Revision(u64),
    /// The outcome of a transaction.
    Transaction(transaction::Outcome),
    /// The encoded answers to one or more of the first units of a Redis batch.
    Redis(Bytes),
    /// The outcome of an operation on a table.
    Table(table::Outcome),
    /// The encoded answer to a message of a transaction, a split or a merge.
    Step(Bytes),
}

/// An operation's result and how it was served.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// The operation's result.
    pub body: ReplyBody,
    /// Which peer served it, and how.
    pub served: Served,
}
