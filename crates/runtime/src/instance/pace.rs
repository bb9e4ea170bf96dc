//! How long an instance gathers input between steps, and how many rows a step may write. Pure.

use keystead_base::clock::Instant;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Steps begin this many times their duration apart, so that their fixed costs stay a small part of a busy peer's work.
const SPACING: u32 = 2;
/// A replica serves nothing while it applies an entry, which takes about half a millisecond for this many rows.
const ROWS_BESIDE_CLIENTS: u32 = 1_024;
const CLIENTS_GONE_AFTER: Duration = Duration::from_secs(1);

pub(super) struct Pace {
    gaps: RangeInclusive<Duration>,
    /// The durations of the last steps. The shortest counts, so that one stall does not delay the next step too.
    recent: [Duration; 4],
    /// The count of the partition's requests, and when it last rose.
    requests: (u64, Option<Instant>),
}

impl Pace {
    pub fn new(gaps: RangeInclusive<Duration>, requests: u64) -> Self {
        Pace { gaps, recent: Default::default(), requests: (requests, None) }
    }

    /// The time from the start of a step that took this long to the start of the next.
    pub fn gap_after(&mut self, took: Duration) -> Duration {
        self.recent.rotate_right(1);
        self.recent[0] = took;
        (self.recent.into_iter().fold(took, Duration::min) * SPACING).clamp(*self.gaps.start(), *self.gaps.end())
    }

    /// The rows that a stage aims to write in a step.
    pub fn rows(&mut self, requests: u64, now: Instant) -> u32 {
        if requests != self.requests.0 {
            self.requests = (requests, Some(now));
        }
        if self.requests.1.is_some_and(|last| now < last + CLIENTS_GONE_AFTER) { ROWS_BESIDE_CLIENTS } else { u32::MAX }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn the_gap_grows_with_lasting_load_and_not_with_one_stall() {
        let mut pace = Pace::new(MS..=50 * MS, 0);
        let gaps = [0, 90, 0, 8, 8, 8, 8, 90, 90, 90, 90, 1].map(|took| pace.gap_after(took * MS).as_millis());
        assert_eq!(gaps, [1, 1, 1, 1, 1, 1, 16, 16, 16, 16, 50, 2]);
    }

    #[test]
    fn steps_are_small_only_while_requests_come() {
        let (mut pace, start) = (Pace::new(MS..=MS, 7), Instant::now());
        let rows = [(7, 0), (8, 10), (8, 900), (8, 1_100)].map(|(requests, ms)| pace.rows(requests, start + ms * MS));
        assert_eq!(rows, [u32::MAX, 1_024, 1_024, u32::MAX]);
    }
}
