//! Runs one pipeline's user code on low-priority threads, so that maps and Raft are served first.

use keystead_base::clock::{self, ThreadKind, Threads, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_stream::engine::Cancellation;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::Semaphore;

/// An operator that spends this long on one record or timer stops its pipeline.
const STUCK_AFTER: Duration = Duration::from_secs(60);
/// Sources and sinks of one pipeline that may wait for I/O at a time on one peer.
const IO_THREADS: usize = 16;

/// Tells the watchdog that a step is making progress.
#[derive(Clone, Default)]
pub(super) struct Heartbeat(Arc<AtomicU64>);

impl Heartbeat {
    #[inline]
    pub fn beat(&self) {
        // Only the step's thread writes.
        self.0.store(self.0.load(Relaxed) + 1, Relaxed);
    }
}

/// Each pipeline has its own permits, so that slow code delays no other pipeline.
pub(super) struct Pool {
    threads: Arc<dyn Threads>,
    steps: Semaphore,
    io: Semaphore,
}

impl Pool {
    pub fn new(threads: Arc<dyn Threads>) -> Self {
        // Inline jobs never overlap, and a simulation must not depend on its machine.
        let cores = if threads.inline() { 1 } else { std::thread::available_parallelism().map_or(1, usize::from) };
        Pool { threads, steps: Semaphore::new(cores), io: Semaphore::new(IO_THREADS) }
    }

    /// Computes a step.
    ///
    /// # Errors
    /// `TaskOverrun` when it is stuck; its thread is left behind until the job checks its cancellation.
    pub async fn compute<T: Send + 'static>(&self, job: impl FnOnce(&Heartbeat) -> T + Send + 'static) -> Result<T> {
        let _permit = self.steps.acquire().await;
        let watched = Heartbeat::default();
        let (heartbeat, cancellation) = (watched.clone(), Cancellation::default());
        let mut running = std::pin::pin!(self.run(cancellation.clone(), move || job(&heartbeat)));
        let mut seen = None;
        loop {
            if let Ok(result) = clock::timeout(STUCK_AFTER / 2, &mut running).await {
                return result;
            }
            let beats = watched.0.load(Relaxed) + cancellation.waits();
            seen = match seen {
                Some((before, true)) if before == beats => {
                    let what = format!("an operator has spent more than {} s on one event", STUCK_AFTER.as_secs());
                    let remedy = "operators must not block: correct the code and run `keystead pipeline resume`";
                    return Err(Error::new(Code::TaskOverrun, what).remedy(remedy));
                }
                Some((before, _)) => Some((beats, before == beats)),
                None => Some((beats, false)),
            };
        }
    }

    /// Runs a source's or sink's job, which may block.
    pub async fn io<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        let _permit = self.io.acquire().await;
        self.run(Cancellation::default(), job).await
    }

    /// Dropping the future cancels the job.
    async fn run<T: Send + 'static>(
        &self,
        cancellation: Cancellation,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        let _waiting = cancellation.on_drop();
        run_on(&self.threads, ThreadKind::Bulk, move || cancellation.run(job)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::sync::mpsc::channel;

    #[tokio::test]
    async fn a_job_is_cancelled_when_nobody_waits_for_it() {
        let pool = Pool::new(Arc::new(clock::SystemThreads));
        let ((resume, resumed), (report, reported)) = (channel(), channel());
        let job = move || resumed.recv().map(|()| report.send(Cancellation::check()));
        assert!(pool.io(job).now_or_never().is_none());
        resume.send(()).unwrap();
        assert!(reported.recv().unwrap().is_err());
        assert_eq!(pool.io(Cancellation::check).await.unwrap(), Ok(()));
    }
}
