//! Decides which replicas must give up old log entries now: because the log nears its limit, or because the peer is
//! idle and its log is larger than its state. Housekeeping checkpoints and purges them.

use crate::clock::Instant;
use crate::storage::log::{ReplicaKey, SharedLog};
use std::collections::BTreeSet;
use std::time::Duration;

/// A peer is idle when it has appended less than [`IDLE_BYTES`] for this long.
const IDLE_AFTER: Duration = Duration::from_secs(3);
const IDLE_BYTES: u64 = 256 << 10;
/// An idle peer leaves a log of this size alone.
const SMALL_LOG: u64 = 64 << 20;

/// What the log needs in one round of housekeeping.
pub(super) struct LogNeeds {
    /// Replicas to checkpoint and purge, whether or not that is due otherwise.
    pub(super) pinned: BTreeSet<ReplicaKey>,
    /// Near the limit: the bytes that each of those may still keep for a lagging follower.
    pub(super) lag_bytes: Option<usize>,
    /// Whether checkpoints start all at once, not spread over rounds.
    pub(super) all_at_once: bool,
}

/// Watches the log's size and rate.
pub(super) struct LogRoom {
    /// The log's count of appended bytes, and the time, when it last grew by [`IDLE_BYTES`].
    busy: (u64, Instant),
}

impl LogRoom {
    pub(super) fn new() -> Self {
        LogRoom { busy: (0, Instant::now()) }
    }

    /// `state_bytes` stands for the cost of checkpointing everything, which a smaller log does not justify.
    pub(super) fn needs(&mut self, log: &SharedLog, state_bytes: impl FnOnce() -> u64) -> LogNeeds {
        let stats = log.stats();
        if stats.entry_bytes - self.busy.0 >= IDLE_BYTES {
            self.busy = (stats.entry_bytes, Instant::now());
        }
        let is_idle = self.busy.1.elapsed() >= IDLE_AFTER;
        let gives_back = is_idle && stats.disk_bytes > SMALL_LOG && stats.disk_bytes > state_bytes();
        let pinned = if gives_back { log.in_closed_segments() } else { log.pinning() };
        let lag_bytes = log.share_near_limit().map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        LogNeeds { pinned: pinned.into_iter().collect(), lag_bytes, all_at_once: gives_back || lag_bytes.is_some() }
    }
}
