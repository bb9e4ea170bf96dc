//! The log's settings and their defaults.

use keystead_base::error::{Code, Error, Result};
use std::time::Duration;

/// Settings of the shared log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// Size at which a new segment starts; larger if the segment's initial checkpoint would exceed a quarter of it.
    /// Default 64 MiB.
    pub segment_bytes: u64,
    /// Maximum queued bytes, beyond which writers wait. Also the largest write. Default 32 MiB.
    pub queue_bytes: u32,
    /// Maximum queued requests, beyond which writers wait. Default 16 384.
    pub queue_requests: u32,
    /// At most this many bytes of the latest entries are kept in RAM for reads. Beyond the first 4 MiB, an entry
    /// stays for half a second. Default 64 MiB.
    pub cache_bytes: u64,
    /// Zeros preallocated after a batch that reaches the end of the file, at most one segment; 0 disables this. Skipped
    /// while batches are large. Default 1 MiB.
    pub prepare_bytes: u32,
    /// Minimum interval between the starts of syncs while several requests share each sync. Default 100 µs.
    pub sync_spacing: Duration,
    /// Idle time after which the tail is sealed. Default 100 ms.
    pub seal_after: Duration,
    /// The files may hold twice the live bytes plus this slack; at least four segments. From 64 MiB on, replicas with
    /// entries further back than this are also asked to purge them, which keeps the files under twice this. Default 1
    /// GiB.
    pub slack_bytes: u64,
    /// Bytes of live entries that one compaction step moves between two writes. Default 4 MiB.
    pub move_bytes: u64,
    /// Interval between probes for free space while the disk is full. Default 1 s.
    pub probe_every: Duration,
    /// The disk counts as full until a write of this size succeeds. Default 1 MiB.
    pub probe_bytes: u32,
}

impl Default for LogConfig {
    fn default() -> Self {
        LogConfig {
            segment_bytes: 64 << 20,
            queue_bytes: 32 << 20,
            queue_requests: 16_384,
            cache_bytes: 64 << 20,
            prepare_bytes: 1 << 20,
            sync_spacing: Duration::from_micros(100),
            seal_after: Duration::from_millis(100),
            slack_bytes: 1 << 30,
            move_bytes: 4 << 20,
            probe_every: Duration::from_secs(1),
            probe_bytes: 1 << 20,
        }
    }
}

impl LogConfig {
    /// Sizes segments and slack so that the files stay under `bytes`.
    pub fn limit_to(&mut self, bytes: u64) {
        self.slack_bytes = bytes / 2;
        self.segment_bytes = self.segment_bytes.min(bytes / 32);
    }

    /// How far back from the log's end entries may lie before their replicas are asked to purge them. In a very
    /// small log that would cost more checkpoints than the space is worth.
    pub(super) fn reach(&self) -> u64 {
        self.slack_bytes.max(64 << 20)
    }

    /// Bytes to preallocate.
    pub(super) fn ahead(&self) -> u64 {
        u64::from(self.prepare_bytes).min(self.segment_bytes)
    }

    /// Rejects unusable settings. Offsets within a segment are 32 bits.
    pub(super) fn check(&self) -> Result<()> {
        let wrong = |what: &str, place: &str| Err(Error::new(Code::InvalidConfig, what).at(place));
        if !(1024..=(1 << 30)).contains(&self.segment_bytes) {
            return wrong("a segment must have 1 KiB to 1 GiB", "segment_bytes");
        }
        if !(1024..=(1 << 30)).contains(&self.queue_bytes) {
            return wrong("the queue must have 1 KiB to 1 GiB", "queue_bytes");
        }
        if self.queue_requests == 0 || self.queue_requests > self.queue_bytes {
            return wrong("the queue must hold at least one request, and at most one per byte", "queue_requests");
        }
        if self.slack_bytes / 4 < self.segment_bytes {
            return wrong("the slack must be at least four segments", "slack_bytes");
        }
        if self.move_bytes == 0 || self.seal_after.is_zero() || self.probe_every.is_zero() {
            return wrong("move_bytes, seal_after and probe_every must not be zero", "log");
        }
        Ok(())
    }
}
