//! Delays an optional leadership transfer, by up to 2 s, until commit latency is normal.
//!
//! A transfer blocks the partition for about four commits, and on a busy peer commit latency varies tenfold.

use crate::clock::Instant;
use crate::flow::monitor::CommitLatency;
use std::time::Duration;

/// Commits this fast never delay a transfer.
const FAST: Duration = Duration::from_millis(10);
/// After this long without a commit, the averages say nothing about the present.
const STALE: Duration = Duration::from_millis(500);
/// The longest delay. After it, transfers are not delayed again until latency has been normal.
const MAX_DELAY: Duration = Duration::from_secs(2);
/// A delay that has not been polled for this long is abandoned.
const ABANDONED: Duration = Duration::from_secs(10);

/// The current delay, if there is one.
#[derive(Debug, Default)]
pub(in crate::flow) struct TransferDelay {
    /// When a transfer was first delayed, and when last.
    waiting: Option<(Instant, Instant)>,
}

impl TransferDelay {
    /// Whether commits are no slower than usual, or the delay has reached its limit.
    pub(in crate::flow) fn is_over(&mut self, latency: &CommitLatency, now: Instant) -> bool {
        let since = |then: Instant| now.saturating_duration_since(then);
        if latency.recent <= latency.usual.max(FAST) || latency.last_at.is_none_or(|last| since(last) > STALE) {
            self.waiting = None;
            return true;
        }
        let first = self.waiting.filter(|(_, last)| since(*last) < ABANDONED).map_or(now, |(first, _)| first);
        self.waiting = Some((first, now));
        since(first) >= MAX_DELAY
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_waits_for_normal_latency_but_not_for_ever() {
        let (mut delay, mut latency) = (TransferDelay::default(), CommitLatency::default());
        let (begin, ms) = (Instant::now(), Duration::from_millis);
        let mut after = |commits, each, at| {
            (0..commits).for_each(|_| latency.record(ms(each), begin + ms(at)));
            delay.is_over(&latency, begin + ms(at))
        };
        assert!(after(0, 0, 0), "no writes");
        assert!(after(100, 1, 0) && after(20, 9, 0), "slower than usual, but fast");
        after(9000, 41, 0);
        assert!(after(50, 35, 0), "a slow network is no reason to wait");
        assert!(!after(5, 200, 1000) && !after(5, 200, 2900));
        assert!(after(5, 200, 3000) && after(5, 200, 3100), "the limit holds for all callers");
        assert!(after(50, 30, 4000), "latency is normal again");
        assert!(!after(5, 200, 5000), "a new delay begins");
        assert!(!after(5, 200, 65_000), "an abandoned delay does not count");
        assert!(after(0, 0, 65_600), "the writes have stopped");
    }
}
