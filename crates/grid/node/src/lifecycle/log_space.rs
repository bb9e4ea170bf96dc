//! Decides which replicas must release old log entries now: because the log is near its limit, or because the peer is
//! idle and its log is larger than its state. Housekeeping checkpoints and purges them.

use keystead_base::clock::Instant;
use keystead_storage::log::{ReplicaKey, SharedLog};
use std::collections::BTreeSet;
use std::time::Duration;

/// A peer is idle when it has appended less than [`IDLE_BYTES`] for this long.
const IDLE_AFTER: Duration = Duration::from_secs(3);
const IDLE_BYTES: u64 = 256 << 10;
/// An idle peer does not shrink a log of up to this size.
const SMALL_LOG: u64 = 64 << 20;

/// The space reclamation that the log needs in one housekeeping round.
pub(crate) struct LogNeeds {
    /// Replicas to checkpoint and purge, even if that is not otherwise due.
    pub(crate) pinned: BTreeSet<ReplicaKey>,
    /// Set near the limit: the bytes that each of those replicas may still retain for a lagging follower.
    pub(crate) lag_bytes: Option<usize>,
    /// Whether all checkpoints start in this round instead of being spread over several.
    pub(crate) all_at_once: bool,
}

/// Monitors the log's size and append rate.
pub(crate) struct LogSpace {
    /// The log's count of appended bytes, and the time, when it last grew by [`IDLE_BYTES`].
    busy: (u64, Instant),
}

impl LogSpace {
    pub(crate) fn new() -> Self {
        LogSpace { busy: (0, Instant::now()) }
    }

    /// `state_bytes` estimates the cost of checkpointing everything, which a log smaller than that does not justify.
    pub(crate) fn needs(&mut self, log: &SharedLog, state_bytes: impl FnOnce() -> u64) -> LogNeeds {
        let stats = log.stats();
        if stats.entry_bytes - self.busy.0 >= IDLE_BYTES {
            self.busy = (stats.entry_bytes, Instant::now());
        }
        let is_idle = self.busy.1.elapsed() >= IDLE_AFTER;
        let should_shrink = is_idle && stats.disk_bytes > SMALL_LOG && stats.disk_bytes > state_bytes();
        let pinned = if should_shrink { log.in_closed_segments() } else { log.pinning() };
        let lag_bytes = log.share_near_limit().map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        LogNeeds { pinned: pinned.into_iter().collect(), lag_bytes, all_at_once: should_shrink || lag_bytes.is_some() }
    }
}
