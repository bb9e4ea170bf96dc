//! How long an instance gathers input between steps, and how many rows a step may write. Pure.

use keystead_base::clock::Instant;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Steps begin this many times their duration apart, so that their fixed costs stay a small part of a busy peer's work.
const SPACING: u32 = 2;
/// A replica serves nothing while it applies an entry, which takes about half a millisecond for this many rows.
const ROWS_BESIDE_CLIENTS: u32 = 512;
/// A step waits for a round trip, so it gets those rows again for each such part of one.
const ROUND_TRIP_MS: u128 = 10;
/// Small steps cost throughput, so they need this many requests in this time, and end this long after them.
const BUSY: (u64, Duration) = (20, Duration::from_secs(1));

pub(super) struct Pace {
    gaps: RangeInclusive<Duration>,
    /// The durations of the last steps. The shortest counts, so that one stall does not delay the next step too.
    recent: [Duration; 4],
    /// The count of the partition's requests at some time.
    requests: (u64, Instant),
    busy_until: Instant,
}

impl Pace {
    pub fn new(gaps: RangeInclusive<Duration>, requests: u64, now: Instant) -> Self {
        Pace { gaps, recent: Default::default(), requests: (requests, now), busy_until: now }
    }

    /// The time from the start of a step that took this long to the start of the next.
    pub fn gap_after(&mut self, took: Duration) -> Duration {
        self.recent.rotate_right(1);
        self.recent[0] = took;
        (self.recent.into_iter().fold(took, Duration::min) * SPACING).clamp(*self.gaps.start(), *self.gaps.end())
    }

    /// The rows that a stage aims to write in a step.
    pub fn rows(&mut self, requests: u64, round_trip: Duration, now: Instant) -> u32 {
        let (count, since) = self.requests;
        if now > since + BUSY.1 {
            self.requests = (requests, now);
        } else if requests >= count + BUSY.0 {
            (self.requests, self.busy_until) = ((requests, now), now + BUSY.1);
        }
        if now < self.busy_until {
            ROWS_BESIDE_CLIENTS.saturating_mul(1 + (round_trip.as_millis() / ROUND_TRIP_MS) as u32)
        } else {
            u32::MAX
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn the_gap_grows_with_lasting_load_and_not_with_one_stall() {
        let mut pace = Pace::new(MS..=50 * MS, 0, Instant::now());
        let gaps = [0, 90, 0, 8, 8, 8, 8, 90, 90, 90, 90, 1].map(|took| pace.gap_after(took * MS).as_millis());
        assert_eq!(gaps, [1, 1, 1, 1, 1, 1, 16, 16, 16, 16, 50, 2]);
    }

    #[test]
    fn steps_are_small_only_while_many_requests_come() {
        let start = Instant::now();
        let mut pace = Pace::new(MS..=MS, 70, start);
        let is_small = |(requests, ms): (u64, u32)| pace.rows(requests, MS, start + ms * MS) < u32::MAX;
        assert_eq!(
            [(80, 5), (90, 10), (90, 900), (95, 1_100), (120, 9_000)].map(is_small),
            [false, true, true, false, false]
        );
    }

    #[test]
    fn steps_beside_requests_grow_with_the_round_trip() {
        let now = Instant::now();
        let mut pace = Pace::new(MS..=MS, 0, now);
        assert_eq!([1, 10, 75].map(|round_trip| pace.rows(100, round_trip * MS, now)), [512, 1_024, 4_096]);
    }
}
