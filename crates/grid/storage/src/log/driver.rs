//! Drives the log core on a dedicated thread or, where threads run inline, in a task. Both run the same steps.

use super::core::LogCore;
use super::queue::Taken;
use keystead_base::clock::{self, Instant, ThreadKind, Threads};
use std::time::Duration;

/// Starts the log.
pub(super) fn start(core: LogCore, threads: &dyn Threads) {
    if threads.inline() {
        drop(clock::spawn(run_task(core)));
    } else {
        threads.run(ThreadKind::Log, Box::new(move || run_thread(core)));
    }
}

/// Spaces out syncs while several requests share each, since a sync costs the same for one request as for many. A
/// single writer is never delayed.
struct Spacing {
    spacing: Duration,
    not_before: Option<Instant>,
}

impl Spacing {
    fn of(core: &LogCore) -> Self {
        Spacing { spacing: core.config.sync_spacing, not_before: None }
    }

    /// Records the start of a batch write.
    fn begins(&mut self, taken: &Taken) {
        self.not_before = (taken.ops.len() > 1).then(|| Instant::now() + self.spacing);
    }
}

/// One step; `false` after the last.
fn step(core: &mut LogCore, taken: Taken) -> bool {
    let closed = taken.closed;
    if taken.ops.is_empty() && !closed {
        core.idle();
    } else {
        core.commit(taken);
    }
    if closed {
        core.finish();
        return false;
    }
    core.maintain();
    true
}

fn run_thread(mut core: LogCore) {
    let shared = core.shared.clone();
    let mut spacing = Spacing::of(&core);
    loop {
        let taken = shared.queue.take_blocking(core.idle_timeout(), spacing.not_before);
        spacing.begins(&taken);
        if !step(&mut core, taken) {
            return;
        }
    }
}

async fn run_task(mut core: LogCore) {
    let shared = core.shared.clone();
    let mut spacing = Spacing::of(&core);
    loop {
        match core.idle_timeout() {
            None => shared.queue.filled().await,
            Some(Duration::ZERO) => {}
            // The dequeued batch shows whether requests arrived or the timeout expired.
            Some(idle_timeout) => drop(clock::timeout(idle_timeout, shared.queue.filled()).await),
        }
        if let Some(at) = spacing.not_before {
            clock::sleep_until(at).await;
        }
        let lag = core.segments.lag();
        if !lag.is_zero() {
            clock::sleep(lag).await;
        }
        // Let every runnable task enqueue its request, so that they share the sync.
        tokio::task::yield_now().await;
        let taken = shared.queue.take();
        spacing.begins(&taken);
        if !step(&mut core, taken) {
            return;
        }
    }
}
