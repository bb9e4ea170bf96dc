//! Exponential backoff, for retry delays and for timeouts that grow after each expiry.

use std::time::Duration;

/// A duration that doubles with each step, up to a maximum.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    /// Calls of [`Backoff::next_delay`] so far.
    steps: u32,
}

impl Backoff {
    /// A backoff that starts at `first`. No duration exceeds `max`, not even the first.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Backoff { first, max, steps: 0 }
    }

    /// A backoff that doubles at most `times` times.
    pub const fn doubling(first: Duration, times: u32) -> Self {
        Backoff::new(first, first.saturating_mul(2_u32.saturating_pow(times)))
    }

    /// The duration after `steps` doublings.
    pub fn delay(&self, steps: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(steps)).min(self.max)
    }

    /// Between half and all of [`Backoff::delay`], so that clients do not retry in step.
    pub fn jittered(&self, steps: u32, random: u64) -> Duration {
        let half = self.delay(steps) / 2;
        half + Duration::from_micros(random % (half.as_micros() as u64).saturating_add(1))
    }

    /// The first duration, then twice the previous one on each further call.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.delay(self.steps);
        self.steps = self.steps.saturating_add(1);
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn delays_double_up_to_the_maximum_and_never_overflow() {
        let mut backoff = Backoff::new(10 * MS, 50 * MS);
        assert_eq!([(); 5].map(|()| backoff.next_delay().as_millis()), [10, 20, 40, 50, 50]);
        assert_eq!(backoff.delay(u32::MAX), 50 * MS);
        assert_eq!(Backoff::doubling(MS, 3).delay(9), 8 * MS);
        assert_eq!(Backoff::doubling(Duration::MAX, 6).delay(6), Duration::MAX);
    }

    #[test]
    fn jitter_stays_between_half_and_all_of_the_delay() {
        let backoff = Backoff::new(10 * MS, 50 * MS);
        assert_eq!([0, 10_000, 10_001].map(|random| backoff.jittered(1, random)), [10 * MS, 20 * MS, 10 * MS]);
    }
}
