//! Measures an executor's queue, so that its handle can refuse a command that would wait too long.
//!
//! Commands that wait for a lock do not count, because they delay only their own slots.

use keystead_base::clock::Instant;
use keystead_base::error::Result;
use keystead_base::flow::{ServiceTime, check_wait};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// What an executor and its handle know about the queue.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// The service time in nanoseconds; zero unless the queue is standing.
    each_ns: AtomicU64,
    /// How many commands the estimate applies to: twice the queue that was measured. A sudden burst may be of a cheaper
    /// kind.
    reach: AtomicUsize,
    /// Whether a command has been refused since the meter last looked.
    has_shed: AtomicBool,
    /// Commands that have left the mailbox and have not been executed.
    taken: AtomicUsize,
    /// Commands that wait for room in the mailbox.
    outside: AtomicUsize,
}

/// Counts a command as waiting for room.
pub(crate) struct Outside<'a>(&'a AtomicUsize);

impl Drop for Outside<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl Queue {
    /// # Errors
    /// See [`check_wait`].
    pub(crate) fn check(&self, in_mailbox: impl FnOnce() -> usize, expires: Instant) -> Result<()> {
        let each = Duration::from_nanos(self.each_ns.load(Relaxed));
        if each.is_zero() {
            return Ok(());
        }
        let ahead = self.taken.load(Relaxed) + in_mailbox() + self.outside.load(Relaxed);
        let left = expires.saturating_duration_since(Instant::now());
        check_wait(each, ahead.min(self.reach.load(Relaxed)), left).inspect_err(|_| self.has_shed.store(true, Relaxed))
    }

    pub(crate) fn wait_outside(&self) -> Outside<'_> {
        self.outside.fetch_add(1, Relaxed);
        Outside(&self.outside)
    }
}

/// The measurement of one run.
pub(crate) struct QueueMeter {
    queue: Arc<Queue>,
    time: ServiceTime,
    /// The replies and the time in turns since the last call of `observe`.
    answered: AtomicU32,
    busy: Duration,
    /// When that call was, if a whole turn's worth of commands was waiting then.
    full_at: Option<Instant>,
    /// The longest queue in the current window.
    longest: usize,
}

impl QueueMeter {
    pub(crate) fn new(queue: Arc<Queue>) -> Self {
        QueueMeter {
            queue,
            time: ServiceTime::default(),
            answered: 0.into(),
            busy: Duration::ZERO,
            full_at: None,
            longest: 0,
        }
    }

    pub(crate) fn note_answer(&self) {
        self.answered.fetch_add(1, Relaxed);
    }

    pub(crate) fn note_taken(&self, commands: usize) {
        self.queue.taken.store(commands, Relaxed);
    }

    pub(crate) fn note_turn(&mut self, took: Duration) {
        self.busy += took;
    }

    /// Updates the estimate between turns. The wait for commits counts only while turns are full: until then, more
    /// commands would share the same commits.
    pub(crate) fn observe(&mut self, waiting: usize, max_turn: usize) {
        let (answered, busy) = (std::mem::take(self.answered.get_mut()), std::mem::take(&mut self.busy));
        let took = self.full_at.map_or(busy, |at| at.elapsed());
        self.full_at = (waiting >= max_turn).then(Instant::now);
        self.longest = self.longest.max(waiting + self.queue.outside.load(Relaxed));
        if !self.queue.has_shed.swap(false, Relaxed) && waiting == 0 {
            (self.time, self.longest) = Default::default();
        } else if self.time.record(answered, took) {
            self.queue.reach.store(std::mem::take(&mut self.longest) * 2, Relaxed);
        }
        self.queue.each_ns.store(u64::try_from(self.time.each().as_nanos()).unwrap_or(u64::MAX), Relaxed);
    }
}

impl Drop for QueueMeter {
    fn drop(&mut self) {
        self.queue.each_ns.store(0, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_wait_for_commits_counts_only_while_turns_are_full() {
        let (queue, second) = (Arc::<Queue>::default(), Duration::from_secs(1));
        let mut meter = QueueMeter::new(queue.clone());
        for (waiting, is_refused) in [(9, false), (10, true), (0, false), (10, true)] {
            for _ in 0..3 {
                tokio::time::advance(second).await;
                meter.note_answer();
                meter.observe(waiting, 10);
            }
            assert_eq!(queue.check(|| 10, Instant::now() + second).is_err(), is_refused, "{waiting} waiting");
        }
        assert!(queue.check(|| 1_000, Instant::now() + second * 30).is_ok(), "far more than were measured");
        drop(meter);
        assert!(queue.check(|| 10, Instant::now() + second).is_ok(), "the run has ended");
    }
}
