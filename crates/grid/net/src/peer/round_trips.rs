//! Estimates the round trip to one peer from handshakes and control calls. It includes the time that both peers wait
//! for a CPU, so timeouts that follow it grow on a slow network and under load alike.

use keystead_base::clock::Instant;
use std::time::Duration;

/// Longer samples count as this long, which bounds every timeout that follows the estimate.
pub const MAX_ROUND_TRIP: Duration = Duration::from_millis(1_500);
/// How long the worst sample is remembered.
const WORST_FOR: Duration = Duration::from_secs(10);

/// Recent samples of a delay.
#[derive(Clone, Copy, Debug, Default)]
pub struct RoundTrips {
    last: Option<Duration>,
    usual: Duration,
    worst: Option<(Duration, Instant)>,
}

impl RoundTrips {
    pub fn record(&mut self, sample: Duration, now: Instant) {
        let sample = sample.min(MAX_ROUND_TRIP);
        self.usual = self.last.replace(sample).map_or(sample, |before| before.min(sample));
        if self.worst.is_none_or(|(worst, at)| sample >= worst || now >= at + WORST_FOR) {
            self.worst = Some((sample, now));
        }
    }

    /// The shorter of the last two samples, so that a single pause does not count.
    pub fn usual(&self) -> Duration {
        self.usual
    }

    /// The longest recent sample, or the usual one if none is recent.
    pub fn worst(&self, now: Instant) -> Duration {
        self.worst.filter(|(_, at)| now < *at + WORST_FOR).map_or(self.usual, |(worst, _)| worst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_forgotten_but_a_slow_link_is_not() {
        let (begin, ms) = (Instant::now(), Duration::from_millis);
        let at = |seconds| begin + Duration::from_secs(seconds);
        let mut trips = RoundTrips::default();
        trips.record(ms(2), at(0));
        trips.record(ms(9_000), at(1));
        assert_eq!((trips.usual(), trips.worst(at(10)), trips.worst(at(11))), (ms(2), MAX_ROUND_TRIP, ms(2)));
        trips.record(ms(500), at(20));
        trips.record(ms(490), at(21));
        assert_eq!((trips.usual(), trips.worst(at(21)), trips.worst(at(3_600))), (ms(490), ms(500), ms(490)));
    }
}
