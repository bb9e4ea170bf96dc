//! One durable log per node, shared by all Raft groups, so that one sync serves every waiting group. It stores the
//! replicas' entries (an index and bytes), votes, and committed and purge marks as opaque data. After a restart it
//! returns them or reports what is damaged.
//!
//! [`SharedLog`] and [`GroupLog`] are handles that put requests into a bounded queue. One thread (a task in the
//! simulator) drains the queue, writes one batch, syncs once and runs the callbacks. Files are segments (`format`).
//! Each begins with a checkpoint of all replica metadata, so an old segment without live entries can simply be removed.
//!
//! The log never acknowledges unsynced data, never serves data with a wrong checksum, never mistakes corruption of
//! durable data for a torn write, and never continues after a failed write or sync. It does not depend on Raft's types.

mod cache;
mod compaction;
mod compose;
mod config;
mod core;
mod driver;
mod format;
mod group;
mod image;
mod inspect;
mod open;
mod publish;
mod queue;
mod read;
mod rebuild;
mod recovery;
mod segment;
mod shared;
#[cfg(test)]
mod tests;

pub use config::LogConfig;
pub use group::{GroupLog, LogExtent};
pub use inspect::stored_entries;
pub use shared::SharedLog;

use keystead_base::error::Error;
use keystead_base::types::{GroupId, ReplicaId};

/// A replica of a group.
pub type ReplicaKey = (GroupId, ReplicaId);

/// The health of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogHealth {
    /// Writes succeed.
    Ok,
    /// The disk is full: writes fail but nothing is lost. The log recovers when space is available.
    DiskFull,
    /// A write or sync failed: the state of the disk is unknown, and the process must exit.
    Failed(Error),
}

/// The result of recovery at startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// Intact replicas.
    pub replicas: Vec<ReplicaKey>,
    /// Retired replica ids.
    pub tombstoned: Vec<ReplicaKey>,
    /// Replicas that may have lost entries or votes; they must be retired and replaced.
    pub damaged: Vec<ReplicaKey>,
    /// Some damage cannot be attributed to specific replicas, so any of them may have lost a vote.
    pub votes_lost: bool,
    /// No log existed, so one was created. A node that previously had a log must not continue.
    pub fresh: bool,
    /// Bytes of a torn write truncated from the end.
    pub torn_tail_bytes: u64,
    /// Number of corrupt regions in previously durable data, whether or not the data was still live.
    pub damaged_places: usize,
}

/// Counters and sizes of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogStats {
    /// Bytes of all segments.
    pub disk_bytes: u64,
    /// Bytes of entries that are still needed; estimated from entry counts for partly dropped runs.
    pub live_bytes: u64,
    /// Syncs of segment files.
    pub syncs: u64,
    /// Batches written for requests.
    pub batches: u64,
    /// Entries appended.
    pub entries: u64,
    /// Bytes of entries appended.
    pub entry_bytes: u64,
    /// Bytes of live entries rewritten by compaction.
    pub moved_bytes: u64,
    /// Segments on disk.
    pub segments: u64,
    /// The segment that is written to.
    pub current_segment: u64,
}

/// Whether a log error means that the disk is full, so that a retry may succeed.
pub fn is_disk_full(error: &std::io::Error) -> bool {
    segment::is_full(error)
}
