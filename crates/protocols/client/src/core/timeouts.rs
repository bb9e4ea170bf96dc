//! An adaptive attempt timeout shared by all requests of a client.
//!
//! After an attempt times out, later requests start with a doubled timeout. Otherwise each would time out and retry
//! while its first attempt is still queued, making the queue longer. TCP keeps its backed-off retransmission timer in
//! the same way (Karn and Partridge, "Improving Round-Trip Time Estimates in Reliable Transport Protocols", 1987).

use keystead_base::clock::Instant;
use keystead_base::flow::{Backoff, BackoffLevel};
use std::time::Duration;

/// The maximum number of doublings inherited from other requests; a request that needs more backs off on its own. One
/// unresponsive partition must not cost the requests to all others their second attempt.
const MAX_SHARED_DOUBLINGS: u32 = 2;

/// The current number of doublings and when it next decays.
#[derive(Default)]
pub(super) struct AdaptiveTimeout(BackoffLevel);

impl AdaptiveTimeout {
    /// Records a timeout after which the request needs `late` doublings. `attempt` is the base timeout.
    pub(super) fn record_timeout(&mut self, late: u32, attempt: Duration, now: Instant) {
        let late = late.min(MAX_SHARED_DOUBLINGS);
        if late >= self.doublings(attempt, now) {
            self.0.set(late, now);
        }
    }

    /// The minimum number of doublings for an attempt that starts now.
    pub(super) fn doublings(&self, attempt: Duration, now: Instant) -> u32 {
        // Each level lasts as long as two attempts at that level.
        self.0.get(now, |level| Backoff::doubling(attempt, MAX_SHARED_DOUBLINGS).delay(level) * 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timeout_decays_step_by_step() {
        let (begin, attempt) = (Instant::now(), Duration::from_secs(1));
        let at = |seconds| begin + Duration::from_secs(seconds);
        let mut adaptive_timeout = AdaptiveTimeout::default();
        assert_eq!(adaptive_timeout.doublings(attempt, at(0)), 0);
        adaptive_timeout.record_timeout(1, attempt, at(0));
        adaptive_timeout.record_timeout(2, attempt, at(1));
        // A level below the current one is ignored.
        adaptive_timeout.record_timeout(1, attempt, at(8));
        assert_eq!([8, 9, 12, 13].map(|second| adaptive_timeout.doublings(attempt, at(second))), [2, 1, 1, 0]);
        adaptive_timeout.record_timeout(3, attempt, at(20));
        assert_eq!(adaptive_timeout.doublings(attempt, at(100)), 0);
    }
}
