//! The proposal window policy: how many batches a peer has in flight over all its partitions.
//!
//! The window follows the load like that of TCP Vegas. Latency beyond the fastest recent commit is time spent in
//! queues, so `window * (1 - fastest / latency)` batches are queued. One or two should be, which keeps the machine
//! busy; more would only make batches smaller. If the network is slow but the CPUs are not busy, latency stays near
//! the fastest, and the window grows until no executor waits. If the CPUs are all taken, a second batch overlaps with
//! nothing and only halves the first, so the window may fall to one.

use super::monitor::CommitLatency;
use std::ops::RangeInclusive;

const MIN_WINDOW: usize = 2;
const INITIAL_WINDOW: usize = 8;
/// One in this many led partitions may always have a batch in flight. With fewer, a moderate load would queue.
const PARTITIONS_PER_BATCH: usize = 3;
/// The number of batches that should be queued.
const TARGET_QUEUE: RangeInclusive<f64> = 1.0..=2.0;
/// The same while the peer's threads queue for a CPU.
const TARGET_QUEUE_WITHOUT_CPU: RangeInclusive<f64> = 0.4..=0.9;

/// The target number of batches in flight.
#[derive(Debug)]
pub struct ProposalWindow {
    size: f64,
    max: usize,
}

impl ProposalWindow {
    pub fn new(max: usize) -> Self {
        let max = max.max(MIN_WINDOW);
        ProposalWindow { size: INITIAL_WINDOW.min(max) as f64, max }
    }

    /// Fractional, since it changes by about one per round of commits.
    pub fn size(&self) -> f64 {
        self.size
    }

    /// Adjusts the window after a commit. `is_full`: all permits were taken. `led`: the partitions that the peer leads.
    pub fn on_commit(&mut self, latency: &CommitLatency, is_full: bool, led: usize) {
        let queued = self.size * (1.0 - latency.fastest / latency.last);
        let step = 1.0 / self.size;
        let (target, least) =
            if latency.lacks_cpu { (TARGET_QUEUE_WITHOUT_CPU, 1) } else { (TARGET_QUEUE, MIN_WINDOW) };
        if queued > *target.end() {
            self.size -= step;
        } else if queued < *target.start() && is_full {
            self.size = (self.size + step).min(self.max as f64);
        }
        self.size = self.size.max((led / PARTITIONS_PER_BATCH).clamp(least, self.max) as f64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The window after many commits that take `times` as long as the fastest.
    fn settled(times: f64, lacks_cpu: bool) -> usize {
        let mut window = ProposalWindow::new(256);
        (0..1_000).for_each(|_| window.on_commit(&CommitLatency { last: times, fastest: 1.0, lacks_cpu }, true, 1));
        window.size().ceil() as usize
    }

    #[test]
    fn it_falls_to_one_only_while_commits_queue_for_a_cpu() {
        assert_eq!(settled(20.0, true), 1);
        assert!(settled(20.0, false) >= 2, "idle cores can work on a second batch");
        assert!(settled(1.02, true) > 16, "a slow network needs many batches");
    }
}
