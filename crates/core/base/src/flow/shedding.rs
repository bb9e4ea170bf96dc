//! Load shedding: a standing queue refuses a request that it would not answer in time.
//!
//! Otherwise a queue grows until every request waits out its deadline in it, and all work is done for callers that have
//! left. A queue that empties now and then refuses nothing, however long it gets.

use crate::error::{Code, Error, Result};
use std::time::Duration;

/// The length of one measurement. A queue has an estimate after two.
const WINDOW: Duration = Duration::from_millis(500);
/// A shorter wait is never refused.
const MIN_WAIT: Duration = Duration::from_millis(100);
/// How a refusal begins. Its code is the one that waiting would have given, on which peers and clients allow
/// their next attempt more time.
const SHED: &str = "the queue is too long";

/// Estimates how much each request in a standing queue adds to the wait.
#[derive(Debug, Default)]
pub struct ServiceTime {
    answered: u32,
    took: Duration,
    /// The results of the last two windows.
    windows: [Duration; 2],
}

impl ServiceTime {
    /// Records a period during which requests were waiting. Returns whether it ends a window.
    pub fn record(&mut self, answered: u32, took: Duration) -> bool {
        (self.answered, self.took) = (self.answered.saturating_add(answered), self.took + took);
        let is_over = self.took >= WINDOW;
        if is_over {
            // A queue that answers nothing is waiting for something else, such as an election.
            let each = self.took.checked_div(self.answered).unwrap_or_default();
            *self = ServiceTime { windows: [self.windows[1], each], ..ServiceTime::default() };
        }
        is_over
    }

    /// The better of two measurements, so that one pause refuses nothing. Zero while it is unknown.
    pub fn each(&self) -> Duration {
        self.windows[0].min(self.windows[1])
    }
}

/// Decides on a request that has `left` until its deadline and `ahead` requests before it.
///
/// # Errors
/// `DeadlineExceeded` if the wait would take over nine tenths of that time. The rest allows for errors of the estimate.
pub fn check_wait(each: Duration, ahead: usize, left: Duration) -> Result<()> {
    let wait = each.saturating_mul(u32::try_from(ahead).unwrap_or(u32::MAX));
    if wait <= MIN_WAIT.max(left - left / 10) {
        return Ok(());
    }
    let what = format!("{SHED}: the wait would be {} ms, and {} ms are left", wait.as_millis(), left.as_millis());
    Err(Error::new(Code::DeadlineExceeded, what).remedy("send less, add peers, or allow more time"))
}

/// Whether [`check_wait`] has refused an attempt, which therefore had no effect.
pub fn is_shed(error: &Error) -> bool {
    error.code == Code::DeadlineExceeded && error.what.starts_with(SHED)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn neither_a_pause_nor_an_outage_raises_the_estimate() {
        let mut time = ServiceTime::default();
        let mut after = |answered, took| {
            time.record(answered, ms(took));
            time.each()
        };
        assert_eq!([after(100, 250), after(150, 250), after(250, 500)], [ms(0), ms(0), ms(2)]);
        assert_eq!([after(1, 600), after(0, 9_000), after(10, 600), after(10, 500)], [ms(2), ms(0), ms(0), ms(50)]);
    }

    #[test]
    fn only_a_long_wait_that_leaves_too_little_time_is_refused() {
        let is_refused = |ahead, left| check_wait(ms(1), ahead, ms(left)).is_err_and(|error| is_shed(&error));
        assert_eq!([is_refused(9_000, 10_000), is_refused(9_001, 10_000)], [false, true]);
        assert_eq!([is_refused(100, 1), is_refused(101, 1)], [false, true]);
        assert!(!is_shed(&Error::new(Code::DeadlineExceeded, "no answer in time")));
    }
}
