//! The grid's time, as the client knows it.

use keystead_base::clock::Instant;
use keystead_base::types::HybridTime;

/// The latest time seen in a reply, advanced by the local monotonic clock. The client's wall clock is not used.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GridTime {
    newest: HybridTime,
    seen_at: Instant,
}

impl GridTime {
    /// Starts from a first observation of the grid's time.
    pub(crate) fn new(newest: HybridTime, seen_at: Instant) -> Self {
        GridTime { newest, seen_at }
    }

    /// Records an observation if it is the latest so far.
    pub(super) fn observe(&mut self, time: HybridTime, now: Instant) {
        if time > self.newest {
            *self = GridTime::new(time, now);
        }
    }

    /// The grid's time now.
    pub(super) fn now(&self, now: Instant) -> HybridTime {
        let passed = now.saturating_duration_since(self.seen_at).as_millis() as u64;
        HybridTime(self.newest.0.saturating_add(passed << 16))
    }
}
