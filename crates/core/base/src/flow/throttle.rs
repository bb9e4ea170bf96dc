//! Applies the background priority to the threads that write checkpoints and install snapshots.
//!
//! The threads share one account of pauses, so the priority bounds their total time and not each thread's.

use super::WorkSlice;
use super::background::Priority;
use crate::clock::Instant;
use parking_lot::Mutex;
use std::time::Duration;

/// No single pause is longer, however much work was done.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// A peer's account of background work and the pauses that it owes.
#[derive(Debug)]
pub struct BackgroundThrottle {
    priority: Mutex<Priority>,
    /// When the pauses for all work so far end.
    paused_until: Mutex<Option<Instant>>,
}

impl Default for BackgroundThrottle {
    fn default() -> Self {
        BackgroundThrottle { priority: Mutex::new(Priority::None), paused_until: Mutex::default() }
    }
}

impl BackgroundThrottle {
    /// Sets the priority of background work from now on.
    pub fn set(&self, priority: Priority) {
        *self.priority.lock() = priority;
    }

    /// Whether background work must not pause at all.
    pub fn is_urgent(&self) -> bool {
        *self.priority.lock() == Priority::Great
    }

    /// Accounts for a slice of work and returns when its thread may continue, or `None` if it need not pause.
    pub fn pause_after(&self, slice: WorkSlice, now: Instant) -> Option<Instant> {
        let factor = self.priority.lock().pause_factor(slice.is_contended());
        let mut until = self.paused_until.lock();
        let from = until.map_or(now, |until| until.max(now));
        *until = (factor > 0).then(|| (from + slice.worked * factor).min(now + MAX_PAUSE));
        *until
    }

    pub fn paused_until(&self) -> Option<Instant> {
        *self.paused_until.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_threads_pause_for_their_combined_work() {
        let (throttle, now) = (BackgroundThrottle::default(), Instant::now());
        let pause = |worked, waited| {
            let slice = WorkSlice { worked: Duration::from_millis(worked), waited: Duration::from_millis(waited) };
            throttle.pause_after(slice, now).map(|until| until.saturating_duration_since(now).as_millis())
        };
        assert_eq!((pause(2, 1), pause(2, 9)), (Some(48), Some(96)));
        assert_eq!(pause(9, 1), Some(96 + 36), "the CPUs are free, but clients may need the disk");
        throttle.set(Priority::Some);
        assert_eq!((pause(2, 1), pause(9, 1)), (Some(132 + 8), Some(140 + 9)));
        throttle.set(Priority::Little);
        assert_eq!(pause(9, 1), None, "no client writes");
        assert_eq!(pause(1, 1), Some(24), "that cleared the account");
        assert_eq!(pause(500, 500), Some(1000), "a pause is bounded");
        assert!(!throttle.is_urgent());
        throttle.set(Priority::Great);
        assert_eq!((pause(2, 9), throttle.is_urgent()), (None, true));
    }
}
