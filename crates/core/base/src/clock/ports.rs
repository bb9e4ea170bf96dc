//! The ports: wall clock, random numbers, threads. Production's are here; the simulator has its own.

use crate::error::{Error, Result};
use parking_lot::Mutex;
use rand::Rng;
use std::sync::{Arc, mpsc};
use std::thread::ThreadId;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Wall-clock time.
pub trait WallClock: Send + Sync + 'static {
    /// Milliseconds since 1970; may jump either way.
    fn unix_ms(&self) -> u64;

    /// Whether the clock has just jumped or started, and is being compared with others.
    #[doc(hidden)]
    fn is_in_doubt(&self) -> bool {
        false
    }

    /// Whether another member's clock has been seen since the start, or there is no other member.
    #[doc(hidden)]
    fn is_confirmed(&self) -> bool {
        true
    }
}

/// The machine's clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl WallClock for SystemClock {
    fn unix_ms(&self) -> u64 {
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
    }
}

/// Random numbers: for identifiers and back-off, never for secrets.
pub trait Random: Send + Sync + 'static {
    /// 64 random bits.
    fn next_u64(&self) -> u64;
}

/// The machine's random numbers.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemRandom;

impl Random for SystemRandom {
    fn next_u64(&self) -> u64 {
        rand::rng().next_u64()
    }
}

/// A thread's purpose, which is also its name in the process list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ThreadKind {
    /// Writes and syncs the shared log; lives as long as the node.
    Log,
    /// Runs user code.
    Task,
    /// Does file I/O that a caller is waiting for.
    Backend,
    /// Writes or transfers whole states, at a lower priority than client work.
    Bulk,
}

impl ThreadKind {
    /// The thread kind for work on whole states. Urgent work keeps normal priority: with clients saturating the CPUs,
    /// it would otherwise get a tenth of its share.
    pub fn bulk_unless(is_urgent: bool) -> Self {
        if is_urgent { ThreadKind::Backend } else { ThreadKind::Bulk }
    }
}

/// Threads for work that must not run on the asynchronous ones.
pub trait Threads: Send + Sync + 'static {
    /// Runs a job on a thread of its kind. The simulator runs it before it returns.
    fn run(&self, kind: ThreadKind, job: Box<dyn FnOnce() + Send>);

    /// Whether [`Threads::run`] runs the job before it returns. If so, a job must never wait for another, and
    /// long-running loops must be tasks.
    fn inline(&self) -> bool;
}

type Job = Box<dyn FnOnce() + Send>;

/// OS threads. File I/O consists of many small jobs and reuses threads. Every other job gets a new thread; higher
/// layers add pools (see `compute`).
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemThreads;

/// Reusable threads of one kind. The allocator keeps a heap per thread, so the work should stay on few threads.
struct Pool {
    name: &'static str,
    /// The threads' `nice` increment.
    nice: i32,
    /// Idle threads, reused in LIFO order.
    idle: Mutex<Vec<Idle>>,
}

static BACKEND: Pool = Pool { name: "keystead-backend", nice: 0, idle: Mutex::new(Vec::new()) };
/// At normal priority, bulk work that occupies every core for tens of milliseconds would delay each request by that
/// much at every thread handoff.
static BULK: Pool = Pool { name: "keystead-bulk", nice: 10, idle: Mutex::new(Vec::new()) };

/// Maximum number of idle threads; further ones exit.
const MAX_IDLE: usize = 16;
/// An idle thread exits after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// An idle thread and the channel for its next job.
struct Idle {
    thread: ThreadId,
    jobs: mpsc::SyncSender<Job>,
}

impl Pool {
    /// Hands a job to an idle thread; gives it back when there is none.
    fn reuse(&self, mut job: Job) -> Option<Job> {
        loop {
            let Some(worker) = self.idle.lock().pop() else { return Some(job) };
            match worker.jobs.send(job) {
                Ok(()) => return None,
                Err(mpsc::SendError(back)) => job = back,
            }
        }
    }

    /// The worker loop: runs `first`, then further jobs until the thread is no longer needed.
    fn work(&self, first: Job) {
        lower_priority(self.nice);
        let mut job = first;
        loop {
            job();
            let (sender, jobs) = mpsc::sync_channel(1);
            {
                let mut idle = self.idle.lock();
                if idle.len() >= MAX_IDLE {
                    return;
                }
                idle.push(Idle { thread: std::thread::current().id(), jobs: sender });
            }
            job = match jobs.recv_timeout(IDLE_TIMEOUT) {
                Ok(next) => next,
                Err(_) => {
                    let me = std::thread::current().id();
                    self.idle.lock().retain(|other| other.thread != me);
                    // If another thread has already claimed this worker, its job is about to arrive.
                    match jobs.recv() {
                        Ok(next) => next,
                        Err(_) => return,
                    }
                }
            };
        }
    }
}

/// Lowers this thread's priority. Linux has one for each thread; elsewhere it would be the whole process's.
fn lower_priority(nice: i32) {
    #[cfg(target_os = "linux")]
    // Relative to the process's initial priority, as with `nice`.
    if nice > 0
        && let Err(error) = rustix::process::nice(nice)
    {
        tracing::debug!(%error, "could not lower a thread's priority");
    }
    #[cfg(not(target_os = "linux"))]
    let _ = nice;
}

impl Threads for SystemThreads {
    fn run(&self, kind: ThreadKind, job: Box<dyn FnOnce() + Send>) {
        let (name, job): (_, Job) = match kind {
            ThreadKind::Log => ("keystead-log", job),
            ThreadKind::Task => ("keystead-task", job),
            ThreadKind::Backend | ThreadKind::Bulk => {
                let pool = if kind == ThreadKind::Bulk { &BULK } else { &BACKEND };
                let Some(job) = pool.reuse(job) else { return };
                (pool.name, Box::new(move || pool.work(job)))
            }
        };
        if let Err(error) = std::thread::Builder::new().name(name.to_owned()).spawn(job) {
            tracing::error!(%error, name, "could not start a thread; the job is dropped");
        }
    }

    fn inline(&self) -> bool {
        false
    }
}

/// Runs each job on the calling thread, as the simulator does.
pub struct Inline;

impl Threads for Inline {
    fn run(&self, _kind: ThreadKind, job: Box<dyn FnOnce() + Send>) {
        job();
    }

    fn inline(&self) -> bool {
        true
    }
}

/// Runs a future on a user-code thread, so that it cannot block other tasks, and waits for its result. Where threads
/// run inline, it is an ordinary task.
///
/// # Errors
/// `Internal` when no thread could be started or the future panicked.
pub async fn run_future<T: Send + 'static>(
    threads: &Arc<dyn Threads>,
    future: impl Future<Output = T> + Send + 'static,
) -> Result<T> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let work = async move { drop(sender.send(future.await)) };
    if threads.inline() {
        drop(super::spawn(work));
    } else {
        let runtime = tokio::runtime::Handle::current();
        threads.run(ThreadKind::Task, Box::new(move || runtime.block_on(work)));
    }
    receiver.await.map_err(|_| Error::internal("a background task ended without a result"))
}

/// Runs a job on a thread and waits for its result.
///
/// # Errors
/// `Internal` when the job panicked or no thread could be started.
pub async fn run_on<T: Send + 'static>(
    threads: &Arc<dyn Threads>,
    kind: ThreadKind,
    job: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    threads.run(kind, Box::new(move || drop(sender.send(job()))));
    receiver.await.map_err(|_| Error::internal("a background job ended without a result"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    fn threads() -> Arc<dyn Threads> {
        Arc::new(SystemThreads)
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn only_bulk_threads_run_at_lower_priority() {
        let nice = || rustix::process::getpriority_process(None);
        let own = nice().expect("has one");
        for (kind, more) in [(ThreadKind::Bulk, 10), (ThreadKind::Backend, 0), (ThreadKind::Task, 0)] {
            let found = run_on(&threads(), kind, nice).await.expect("runs").expect("has one");
            assert_eq!(found, (own + more).min(19), "{kind:?}");
        }
    }

    #[tokio::test]
    async fn backend_jobs_use_threads_again_and_never_wait_for_one_another() {
        let threads = threads();
        let mut seen = HashSet::new();
        for _ in 0..200 {
            seen.insert(run_on(&threads, ThreadKind::Backend, || std::thread::current().id()).await.expect("runs"));
        }
        assert!(seen.len() < 100, "{} threads for 200 jobs", seen.len());
        // Each job waits for all others, so this would deadlock with fewer threads than jobs.
        let barrier = Arc::new(std::sync::Barrier::new(20));
        let waiting = (0..20).map(|_| {
            let barrier = barrier.clone();
            run_on(&threads, ThreadKind::Backend, move || {
                barrier.wait();
            })
        });
        for done in futures::future::join_all(waiting).await {
            done.expect("runs");
        }
        let panics = run_on(&threads, ThreadKind::Backend, || panic!("on purpose")).await;
        assert!(panics.is_err() && run_on(&threads, ThreadKind::Backend, || 7).await == Ok(7));
    }
}
