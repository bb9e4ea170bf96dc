//! Enforces the proposal window: an executor needs a permit for each batch of writes.
//!
//! Permits are granted in the order of the requests. Commands accumulate while an executor waits, so batches grow
//! under load, and an idle peer grants a permit immediately. A batch without a quorum keeps its permit. The wait
//! therefore has a timeout: an unavailable group slows the others down but cannot stop them.

use keystead_base::clock::{self, Instant};
use keystead_base::flow::{CommitTimes, FlowControl, ProposalWindow};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The longest wait for the clients of the last batch.
const GATHER_FOR: Duration = Duration::from_millis(2);

/// After a batch, the next one waits briefly until as many writes are queued as were in it and behind it.
///
/// Otherwise clients fall into two groups that take turns, and each entry carries half of them. A lone client never
/// waits. This is used only while the peer lacks CPU time, where other work fills the wait.
#[derive(Clone, Copy)]
pub(crate) struct Gathering {
    writes: usize,
    until: Instant,
}

impl Gathering {
    pub(crate) fn of(writes: usize) -> Self {
        Gathering { writes, until: Instant::now() + GATHER_FOR }
    }

    /// How much longer a queue of this length waits.
    pub(crate) fn wait(self, queued: usize) -> Option<Duration> {
        let left = (queued < self.writes).then(|| self.until.saturating_duration_since(Instant::now()));
        left.filter(|left| !left.is_zero())
    }
}

struct Permits {
    window: ProposalWindow,
    /// The permits that exist, taken or not. Follows the window one at a time.
    issued: usize,
}

/// Limits the batches that a peer has in flight.
pub struct Pacer {
    flow: Arc<FlowControl>,
    free: Arc<Semaphore>,
    permits: Mutex<Permits>,
    timeout: Duration,
    /// The number of partitions that this peer leads.
    led: AtomicUsize,
    /// The latencies of recent commits.
    pub times: CommitTimes,
}

/// Counts a partition as led until it is dropped.
pub(crate) struct LeaderGuard(Arc<Pacer>);

impl Drop for LeaderGuard {
    fn drop(&mut self) {
        self.0.led.fetch_sub(1, Relaxed);
    }
}

/// The right to propose one batch. Dropping it returns it.
pub(crate) struct Permit {
    pacer: Arc<Pacer>,
    /// `None` if the wait timed out and the batch goes beyond the window.
    slot: Option<OwnedSemaphorePermit>,
    since: Instant,
}

impl Pacer {
    /// A pacer that allows at most `max_window` batches and reports their latency to the monitor of `flow`.
    pub(crate) fn with_flow(flow: Arc<FlowControl>, max_window: usize, timeout: Duration) -> Arc<Self> {
        let window = ProposalWindow::new(max_window);
        let issued = window.size() as usize;
        Arc::new(Pacer {
            times: flow.monitor.commit_times.share(),
            flow,
            free: Arc::new(Semaphore::new(issued)),
            permits: Mutex::new(Permits { window, issued }),
            timeout,
            led: AtomicUsize::new(0),
        })
    }

    /// Registers a partition that this peer has begun to lead.
    pub(crate) fn led(self: &Arc<Self>) -> LeaderGuard {
        self.led.fetch_add(1, Relaxed);
        LeaderGuard(self.clone())
    }

    pub(crate) fn lacks_cpu(&self) -> bool {
        self.flow.monitor.lacks_cpu()
    }

    pub(crate) fn note_shed(&self) {
        self.flow.monitor.shed.fetch_add(1, Relaxed);
    }

    pub(crate) fn note_slow_call(&self) {
        self.flow.monitor.slow_calls.fetch_add(1, Relaxed);
    }

    /// A permit, if one is free and no other executor waits.
    pub(crate) fn try_acquire(self: &Arc<Self>) -> Option<Permit> {
        let slot = self.free.clone().try_acquire_owned().ok()?;
        Some(Permit { pacer: self.clone(), slot: Some(slot), since: Instant::now() })
    }

    /// Waits for a permit, or for the timeout.
    pub(crate) async fn acquire(self: Arc<Self>) -> Permit {
        let waited = clock::timeout(self.timeout, self.free.clone().acquire_owned()).await;
        Permit { pacer: self, slot: waited.ok().and_then(Result::ok), since: Instant::now() }
    }

    fn on_commit(&self, time: Duration) {
        let latency = self.flow.monitor.record_commit(time);
        let is_full = self.free.available_permits() == 0;
        let mut permits = self.permits.lock();
        permits.window.on_commit(&latency, is_full, self.led.load(Relaxed));
        if permits.window.size() as usize > permits.issued {
            permits.issued += 1;
            self.free.add_permits(1);
        }
    }

    /// Retires a returned permit if the window has shrunk.
    fn retire_one(&self) -> bool {
        let mut permits = self.permits.lock();
        let is_surplus = (permits.window.size().ceil() as usize) < permits.issued;
        permits.issued -= usize::from(is_surplus);
        is_surplus
    }
}

impl Permit {
    /// Starts timing the batch, which is about to be proposed.
    pub(crate) fn begin(&mut self) {
        self.since = Instant::now();
    }

    /// Returns the permit of a batch that has been applied.
    pub(crate) fn done(self) {
        self.pacer.on_commit(self.since.elapsed());
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if let Some(slot) = self.slot.take()
            && self.pacer.retire_one()
        {
            slot.forget();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    fn pacer(max_window: usize) -> Arc<Pacer> {
        Pacer::with_flow(Arc::default(), max_window, Duration::from_millis(20))
    }

    #[tokio::test(start_paused = true)]
    async fn a_gathering_ends_with_its_last_write_or_its_time() {
        let gathering = Gathering::of(3);
        assert_eq!([2, 3].map(|queued| gathering.wait(queued)), [Some(GATHER_FOR), None]);
        assert_eq!(Gathering::of(1).wait(1), None);
        clock::sleep(GATHER_FOR).await;
        assert_eq!(gathering.wait(2), None);
    }

    #[tokio::test(start_paused = true)]
    async fn permits_are_granted_in_order_and_the_wait_is_bounded() {
        let pacer = pacer(2);
        let (first, other) = (pacer.try_acquire().expect("free"), pacer.try_acquire().expect("free"));
        assert!(pacer.try_acquire().is_none());
        let mut second = pacer.clone().acquire().boxed();
        let mut third = pacer.clone().acquire().boxed();
        assert!(second.as_mut().now_or_never().is_none() && third.as_mut().now_or_never().is_none());
        drop(first);
        assert!(third.as_mut().now_or_never().is_none(), "not before the second");
        let second = second.now_or_never().expect("its turn");
        assert!(pacer.try_acquire().is_none(), "no overtaking");
        let start = Instant::now();
        let third = third.await;
        assert!(third.slot.is_none() && start.elapsed() == pacer.timeout, "beyond the window");
        drop((second, other));
        assert!(pacer.try_acquire().is_some());
    }

    /// Runs rounds that take all permits, and returns how many exist afterwards.
    async fn rounds(pacer: &Arc<Pacer>, rounds: usize, latency: impl Fn(usize) -> Duration) -> usize {
        for _ in 0..rounds {
            let mut taken: Vec<Permit> = std::iter::from_fn(|| pacer.try_acquire()).collect();
            taken.iter_mut().for_each(Permit::begin);
            clock::sleep(latency(taken.len())).await;
            taken.into_iter().for_each(Permit::done);
        }
        pacer.permits.lock().issued
    }

    #[tokio::test(start_paused = true)]
    async fn the_window_grows_on_a_slow_network_and_shrinks_on_a_busy_cpu() {
        let pacer = pacer(64);
        let slow_network = |_: usize| Duration::from_millis(5);
        assert_eq!(rounds(&pacer, 3000, slow_network).await, 64, "each commit is as fast as the fastest");
        let busy = |taken: usize| Duration::from_millis(5 + 2 * taken as u64);
        let led: Vec<LeaderGuard> = (0..48).map(|_| pacer.led()).collect();
        assert_eq!(rounds(&pacer, 300, busy).await, 16, "a third of the led partitions");
        drop(led);
        let few = rounds(&pacer, 300, busy).await;
        assert!((2..=8).contains(&few), "{few}");
        assert_eq!(pacer.free.available_permits(), few, "retired permits do not come back");
        assert_eq!(rounds(&pacer, 3000, slow_network).await, 64);
    }
}
