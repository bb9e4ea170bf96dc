//! Decides how many rows go into a call. A function may take microseconds for a row, or minutes.

use parking_lot::Mutex;
use std::time::{Duration, Instant};

const MAX_ROWS: usize = 8_192;
/// A call is full with this many bytes of rows or state.
pub(crate) const FULL_BYTES: usize = 1 << 20;
/// The rows of an asynchronous call for each that it works on at a time. A service can slow down suddenly.
const MAX_ROUNDS: usize = 16;
const AIM: Duration = Duration::from_millis(250);
/// A step takes no further rows after its calls have taken this long.
pub(crate) const STEP_TIME: Duration = Duration::from_secs(1);
/// After a setback calls stay small this long, so that the job commits before it tries large ones again.
const CAUTION: Duration = Duration::from_secs(20);

#[expect(clippy::disallowed_methods, reason = "workers are not simulated")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

#[derive(Default)]
pub(crate) struct Pace(Mutex<State>);

#[derive(Default)]
struct State {
    rows: usize,
    setback: Option<Instant>,
}

impl Pace {
    pub(crate) fn rows(&self, concurrency: usize) -> usize {
        let most = if concurrency == 0 { MAX_ROWS } else { concurrency * MAX_ROUNDS };
        self.0.lock().rows.clamp(concurrency.max(1), most).min(MAX_ROWS)
    }

    pub(crate) fn record(&self, rows: usize, took: Duration) {
        let (mut state, fitting) = (self.0.lock(), (rows as f64 * AIM.div_duration_f64(took).min(4.0)) as usize);
        if took > 2 * AIM {
            state.rows = state.rows.min(fitting);
        } else if state.setback.is_none_or(|at| at.elapsed() > CAUTION) {
            state.rows = state.rows.max(fitting);
        }
    }

    pub(crate) fn set_back(&self, rows: usize) {
        let mut state = self.0.lock();
        (state.rows, state.setback) = (state.rows.min(rows), Some(now()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_grow_until_they_take_long_and_stay_small_after_a_setback() {
        let pace = Pace::default();
        let settle = |micros_per_row| {
            for _ in 0..10 {
                pace.record(pace.rows(0), Duration::from_micros(micros_per_row * pace.rows(0) as u64));
            }
            [0, 10].map(|concurrency| pace.rows(concurrency))
        };
        assert_eq!([1, 2_400, 9_000_000, 1].map(settle), [[8_192, 160], [104, 104], [1, 10], [8_192, 160]]);
        pace.set_back(3);
        assert_eq!(settle(1), [3, 10]);
    }
}
