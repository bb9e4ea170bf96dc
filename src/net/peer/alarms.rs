//! False alarms about a peer that was taken for dead: each doubles the patience with it for a while.
//!
//! In: alarms that proved wrong. Out: the factor by which a silence has to be longer to count. Without it a
//! grid that is short of processor time would never come to rest: what follows from a false alarm (new
//! connections, elections) costs the time whose lack raised it.

use crate::clock::Instant;
use crate::flow::BackoffLevel;
use std::time::Duration;

/// A peer that is heard of so soon after an alarm was there all the time: a process that starts takes longer.
pub const WAS_THERE: Duration = Duration::from_secs(1);
/// The patience doubles at most so often.
const MOST: u32 = 4;
/// One alarm is forgotten in each such time.
const FORGOTTEN: Duration = Duration::from_secs(10);

/// The false alarms about one peer that are not forgotten yet.
#[derive(Clone, Copy, Debug, Default)]
pub struct FalseAlarms(BackoffLevel);

impl FalseAlarms {
    fn count(&self, now: Instant) -> u32 {
        self.0.get(now, |_| FORGOTTEN)
    }

    /// An alarm was raised at `raised`, and now the peer is there; whether that was a false alarm.
    pub fn was_there(&mut self, raised: Instant, now: Instant) -> bool {
        let is_false = now.saturating_duration_since(raised) < WAS_THERE;
        if is_false {
            self.0.set((self.count(now) + 1).min(MOST), now);
        }
        is_false
    }

    /// How many times as long as usual a silence has to be.
    pub fn factor(&self, now: Instant) -> u32 {
        1 << self.count(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patience_doubles_with_each_false_alarm_and_comes_back() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let mut alarms = FalseAlarms::default();
        assert_eq!(alarms.factor(start), 1);
        assert!(!alarms.was_there(start, start + second), "it was away, and has come back");
        assert_eq!(alarms.factor(start + second), 1);
        let factors = [0, 1, 2, 3, 4, 5].map(|at| {
            assert!(alarms.was_there(start + second * at, start + second * at + second / 2));
            alarms.factor(start + second * at + second / 2)
        });
        assert_eq!(factors, [2, 4, 8, 16, 16, 16]);
        assert_eq!([6, 16, 26, 46].map(|at| alarms.factor(start + second * at)), [16, 8, 4, 1]);
    }
}
