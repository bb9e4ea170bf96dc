//! How long attempts take at present, as those tell that ended for want of time.
//!
//! In: such ends, and the time. Out: how many times the time of a first attempt is to be doubled. What one request
//! had to learn the next ones need not: else each of them would ask anew, while its first question still stands in
//! the line, and make it longer. TCP keeps a retransmission timer that has backed off in the same way (Karn and
//! Partridge, "Improving Round-Trip Time Estimates in Reliable Transport Protocols", 1987).

use crate::clock::Instant;
use crate::flow::{Backoff, BackoffLevel};
use std::time::Duration;

/// The most that is learnt of others; a request that needs more finds out by itself. A partition that answers nobody
/// must not take the second attempt from all the others.
const MOST: u32 = 2;

/// What was learnt, and until when it holds.
#[derive(Default)]
pub(super) struct Patience(BackoffLevel);

impl Patience {
    /// An attempt ended for want of time, the `late`th of its request. `attempt` is a first attempt's time.
    pub(super) fn ended_late(&mut self, late: u32, attempt: Duration, now: Instant) {
        let late = late.min(MOST);
        if late >= self.doublings(attempt, now) {
            self.0.set(late, now);
        }
    }

    /// How many times the time of an attempt that begins now is to be doubled at least.
    pub(super) fn doublings(&self, attempt: Duration, now: Instant) -> u32 {
        // Each level lasts as long as two attempts at that level.
        self.0.get(now, |level| Backoff::doubling(attempt, MOST).delay(level) * 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_learnt_is_forgotten_step_by_step() {
        let (begin, attempt) = (Instant::now(), Duration::from_secs(1));
        let at = |seconds| begin + Duration::from_secs(seconds);
        let mut patience = Patience::default();
        assert_eq!(patience.doublings(attempt, at(0)), 0);
        patience.ended_late(1, attempt, at(0));
        patience.ended_late(2, attempt, at(1));
        // Less than is known says nothing new.
        patience.ended_late(1, attempt, at(8));
        assert_eq!([8, 9, 12, 13].map(|second| patience.doublings(attempt, at(second))), [2, 1, 1, 0]);
        patience.ended_late(3, attempt, at(20));
        assert_eq!(patience.doublings(attempt, at(100)), 0);
    }
}
