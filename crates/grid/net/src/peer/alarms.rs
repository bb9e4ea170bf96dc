//! Adaptive failure detection: each false suspicion of a peer temporarily doubles its timeout.
//!
//! Without this, a grid that is short of CPU time would never stabilise: a false alarm causes reconnections and
//! elections, which consume more CPU time and cause further alarms.

use keystead_base::clock::Instant;
use keystead_base::flow::BackoffLevel;
use std::time::Duration;

/// A peer that responds within this time after an alarm was never down, since a restart takes longer.
pub const WAS_THERE: Duration = Duration::from_secs(1);
/// Maximum number of timeout doublings.
const MAX_DOUBLINGS: u32 = 4;
/// One false alarm expires per interval.
const DECAY_INTERVAL: Duration = Duration::from_secs(10);

/// The unexpired false alarms for one peer.
#[derive(Clone, Copy, Debug, Default)]
pub struct FalseAlarms(BackoffLevel);

impl FalseAlarms {
    fn count(&self, now: Instant) -> u32 {
        self.0.get(now, |_| DECAY_INTERVAL)
    }

    /// Records that the peer is reachable after an alarm at `raised`; returns whether the alarm was false.
    pub fn was_there(&mut self, raised: Instant, now: Instant) -> bool {
        let is_false = now.saturating_duration_since(raised) < WAS_THERE;
        if is_false {
            self.0.set((self.count(now) + 1).min(MAX_DOUBLINGS), now);
        }
        is_false
    }

    /// The multiplier for the peer's timeout.
    pub fn factor(&self, now: Instant) -> u32 {
        1 << self.count(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timeout_doubles_with_each_false_alarm_and_decays() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let mut alarms = FalseAlarms::default();
        assert_eq!(alarms.factor(start), 1);
        assert!(!alarms.was_there(start, start + second), "the peer was down and has restarted");
        assert_eq!(alarms.factor(start + second), 1);
        let factors = [0, 1, 2, 3, 4, 5].map(|at| {
            assert!(alarms.was_there(start + second * at, start + second * at + second / 2));
            alarms.factor(start + second * at + second / 2)
        });
        assert_eq!(factors, [2, 4, 8, 16, 16, 16]);
        assert_eq!([6, 16, 26, 46].map(|at| alarms.factor(start + second * at)), [16, 8, 4, 1]);
    }
}
