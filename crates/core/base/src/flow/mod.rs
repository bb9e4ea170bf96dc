//! Flow control: one monitor that measures the peer's load, and three pure policies that act on it.
//!
//! | Policy | Reads | Decides |
//! |---|---|---|
//! | `admission` | how late the node's tick is | how many requests of a client stream run concurrently |
//! | `window` | commit latency, run-queue delay | how many batches the peer has in flight |
//! | `background` | commit latency, log rate, run-queue delay | the pace of snapshots and checkpoints |
//!
//! The policies read no clock and take no lock. [`FlowControl`], the executors' `Pacer` and [`BackgroundThrottle`] hold their state
//! and apply their decisions. A component that needs to know whether the peer is busy uses these and adds no estimate
//! of its own.
//!
//! `shedding` and `budget` apply to one queue and one sender, in peers and clients alike.

mod admission;
pub mod background;
mod backoff;
mod budget;
mod latency;
mod monitor;
mod shedding;
mod throttle;
mod window;

pub use backoff::BackoffLevel;
pub use budget::RetryBudget;
pub use keystead_util::Backoff;
pub use latency::LATENCY_BOUNDS_US;
pub use latency::{CommitSummary, CommitTimes, LatencySummary, LatencyWindow};
pub use monitor::LoadSample;
pub use monitor::RunQueueProbe;
pub(crate) use monitor::{LoadMonitor, WorkSlice};
pub use shedding::{ServiceTime, check_wait, is_shed};
pub use throttle::BackgroundThrottle;
pub use window::ProposalWindow;

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// A peer's load monitor, and the state of the policies that the whole peer shares.
#[derive(Debug)]
pub struct FlowControl {
    pub monitor: LoadMonitor,
    /// The admitted share of each stream's requests, out of [`admission::FULL_SHARE`].
    admitted: AtomicUsize,
}

impl Default for FlowControl {
    fn default() -> Self {
        FlowControl { monitor: LoadMonitor::default(), admitted: AtomicUsize::new(admission::FULL_SHARE) }
    }
}

impl FlowControl {
    /// Takes the node's periodic tick, which ran `delay` after it was due.
    pub fn on_tick(&self, delay: Duration) {
        let share = admission::next_share(self.admitted.load(Relaxed), LoadMonitor::is_overloaded(delay));
        self.admitted.store(share, Relaxed);
        self.monitor.record_tick(delay);
    }

    /// How many requests of a client stream may run concurrently, given the configured limit.
    pub fn admitted(&self, limit: usize) -> usize {
        admission::admitted(self.admitted.load(Relaxed), limit)
    }
}
