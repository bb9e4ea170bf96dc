//! The task runner: dispatches turns to the pool's threads and enforces their deadlines.
//!
//! With inline threads (the simulator), a turn runs within the call and an overrun cannot be detected, so a handler
//! that never returns hangs the simulation.

use super::Registry;
use super::execute::{Counters, execute, failed};
use super::overlay::Overlay;
use super::pool::{DeadlineCheck, Environment, Pool, Turn};
use crate::operations::user_code::FirstOutcomes;
use crate::{SlotView, TaskCall, TaskOutcome, TaskRunner};
use futures::FutureExt;
use keystead_base::clock::{ThreadKind, Threads, run_on, sleep, spawn};
use keystead_base::error::{Code, Error};
use keystead_base::planted::{SLOW_CALL, slow_call};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::oneshot;

/// A call that has run this long no longer holds up its partition.
const DETACH_AFTER: Duration = Duration::from_millis(5);

/// Limits of the runner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunnerConfig {
    /// Threads that run tasks, not counting those in slow or stuck calls. Default: 2.
    pub threads: usize,
    /// At this many stuck threads, further calls fail with `Overloaded`. Default: 8.
    pub max_stuck: usize,
    /// Turns that may wait for a thread; one per partition at most. Default: 1024.
    pub max_queued_turns: usize,
    /// Bytes of keys and values that one call may write. Default: 1 MiB, a log entry's size.
    pub max_write_bytes: usize,
}

impl Default for RunnerConfig {
    fn default() -> Self {
        RunnerConfig { threads: 2, max_stuck: 8, max_queued_turns: 1024, max_write_bytes: 1024 * 1024 }
    }
}

/// Counts since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunnerStats {
    /// Calls started.
    pub calls: u64,
    /// Calls that overran their deadline.
    pub overruns: u64,
    /// Calls that panicked.
    pub panics: u64,
    /// Entries read by tasks, all of them locally.
    pub state_reads: u64,
    /// Threads stuck in user code that overran, now.
    pub stuck_threads: usize,
}

/// Runs tasks on a bounded pool of dedicated threads.
pub struct ThreadPoolRunner {
    pool: Arc<Pool>,
    threads: Arc<dyn Threads>,
}

impl ThreadPoolRunner {
    /// A runner; its threads are started when they are first needed.
    pub fn new(registry: Arc<Registry>, threads: Arc<dyn Threads>, config: RunnerConfig) -> Self {
        let env = Arc::new(Environment { registry, config, counters: Counters::default() });
        ThreadPoolRunner { pool: Pool::new(env, threads.clone()), threads }
    }

    /// Counts for metrics.
    pub fn stats(&self) -> RunnerStats {
        let counters = &self.pool.env.counters;
        RunnerStats {
            calls: counters.calls.load(Ordering::Relaxed),
            overruns: counters.overruns.load(Ordering::Relaxed),
            panics: counters.panics.load(Ordering::Relaxed),
            state_reads: counters.state_reads.load(Ordering::Relaxed),
            stuck_threads: self.pool.stuck(),
        }
    }

    async fn run_inline(
        &self,
        view: Arc<dyn SlotView>,
        mut calls: Vec<TaskCall>,
        may_detach: &[bool],
    ) -> FirstOutcomes {
        let slow = may_detach.iter().position(|may| *may && slow_call());
        calls.truncate(slow.map_or(usize::MAX, |at| at + 1));
        let (env, count) = (self.pool.env.clone(), calls.len());
        let job = move || {
            let mut earlier = Overlay::default();
            let run = |call: TaskCall| {
                let limit = env.config.max_write_bytes;
                let outcome = execute(&env.registry, view.as_ref(), &earlier, &call, limit, &env.counters);
                earlier.absorb(&outcome.writes);
                outcome
            };
            calls.into_iter().map(run).collect()
        };
        let mut outcomes: Vec<TaskOutcome> = match run_on(&self.threads, ThreadKind::Task, job).await {
            Ok(outcomes) => outcomes,
            Err(error) => (0..count).map(|_| failed(error.clone())).collect(),
        };
        let slow = slow.and_then(|_| outcomes.pop()).map(|outcome| sleep(SLOW_CALL).map(|()| outcome).boxed());
        FirstOutcomes { outcomes, slow }
    }

    async fn run_pooled(&self, view: Arc<dyn SlotView>, calls: Arc<[TaskCall]>, may_detach: &[bool]) -> FirstOutcomes {
        let mut outcomes: Vec<TaskOutcome> = Vec::with_capacity(calls.len());
        let mut earlier = Overlay::default();
        while outcomes.len() < calls.len() {
            let first = outcomes.len();
            let turn = Arc::new(Turn::new(view.clone(), calls.clone(), first, earlier.clone()));
            let mut watch = match self.pool.submit(turn.clone()) {
                Ok(done) => Watch { turn: turn.clone(), pool: self.pool.clone(), done: Some(done) },
                Err(error) => {
                    outcomes.resize_with(calls.len(), || failed(error.clone()));
                    break;
                }
            };
            match watch.ended(may_detach).await {
                Ended::Detached(before) => {
                    outcomes.extend(before);
                    return FirstOutcomes { outcomes, slow: Some(watch.last_outcome().boxed()) };
                }
                Ended::Overrun(index) => {
                    outcomes.append(&mut turn.take_outcomes());
                    // The remaining calls go to another thread, which must see the writes so far.
                    outcomes[first..].iter().for_each(|outcome| earlier.absorb(&outcome.writes));
                    outcomes.extend(calls.get(index).map(overrun));
                }
                Ended::Done => {
                    outcomes.append(&mut turn.take_outcomes());
                    outcomes.resize_with(calls.len(), no_thread);
                }
            }
        }
        FirstOutcomes { outcomes, slow: None }
    }
}

fn no_thread() -> TaskOutcome {
    failed(Error::new(Code::Overloaded, "no thread is available for the task"))
}

fn overrun(call: &TaskCall) -> TaskOutcome {
    tracing::warn!(task = call.name, deadline = ?call.deadline, "a task overran its deadline; its writes are undone");
    let what = format!("the handler ran longer than its {} ms", call.deadline.as_millis());
    failed(Error::new(Code::TaskOverrun, what).at(format!("task {}", call.name)))
}

#[async_trait::async_trait]
impl TaskRunner for ThreadPoolRunner {
    async fn run(&self, view: Arc<dyn SlotView>, calls: Vec<TaskCall>) -> Vec<TaskOutcome> {
        self.run_until_slow(view, calls, &[]).await.outcomes
    }

    async fn run_until_slow(
        &self,
        view: Arc<dyn SlotView>,
        calls: Vec<TaskCall>,
        may_detach: &[bool],
    ) -> FirstOutcomes {
        if self.threads.inline() {
            return self.run_inline(view, calls, may_detach).await;
        }
        self.run_pooled(view, calls.into(), may_detach).await
    }

    fn names(&self) -> Vec<String> {
        self.pool.env.registry.names()
    }

    fn state_reads(&self) -> u64 {
        self.stats().state_reads
    }

    fn stuck_threads(&self) -> usize {
        self.pool.stuck()
    }
}

impl Drop for ThreadPoolRunner {
    fn drop(&mut self) {
        self.pool.close();
    }
}

/// How waiting for a turn ended.
enum Ended {
    /// Its thread has finished it, or it was dropped from the queue.
    Done,
    /// A call overran; the turn's thread is stuck.
    Overrun(usize),
    /// A slow call runs on; with the outcomes before it.
    Detached(Vec<TaskOutcome>),
}

/// Waits for a turn. If the waiting future is dropped, deadline checks continue in the background, so that a stuck
/// thread is still counted and replaced.
struct Watch {
    turn: Arc<Turn>,
    pool: Arc<Pool>,
    done: Option<oneshot::Receiver<()>>,
}

impl Watch {
    async fn ended(&mut self, may_detach: &[bool]) -> Ended {
        let Some(done) = self.done.as_mut() else { return Ended::Done };
        let ended = watch(&self.turn, &self.pool, done, may_detach).await;
        self.done.take_if(|_| !matches!(ended, Ended::Detached(_)));
        ended
    }

    /// The outcome of a detached call.
    async fn last_outcome(mut self) -> TaskOutcome {
        match self.ended(&[]).await {
            Ended::Overrun(index) => self.turn.calls.get(index).map(overrun),
            _ => self.turn.take_outcomes().pop(),
        }
        .unwrap_or_else(no_thread)
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let Some(mut done) = self.done.take() else { return };
        self.turn.abandon();
        // Without a runtime the process is ending.
        if tokio::runtime::Handle::try_current().is_ok() {
            let (turn, pool) = (self.turn.clone(), self.pool.clone());
            drop(spawn(async move { watch(&turn, &pool, &mut done, &[]).await }));
        }
    }
}

async fn watch(turn: &Turn, pool: &Arc<Pool>, done: &mut oneshot::Receiver<()>, may_detach: &[bool]) -> Ended {
    const SHORTEST: Duration = Duration::from_millis(1);
    let deadlines = turn.calls.iter().skip(turn.first).map(|call| call.deadline);
    let at_most = deadlines.min().unwrap_or(SHORTEST).max(SHORTEST);
    let mut wait = at_most.min(DETACH_AFTER);
    loop {
        tokio::select! {
            biased;
            // An error means that the sender was dropped, which is how a turn ends.
            _ = &mut *done => return Ended::Done,
            () = sleep(wait) => {}
        }
        match turn.check_deadline(pool, at_most) {
            DeadlineCheck::Wait(remaining) if may_detach.is_empty() => wait = remaining.max(SHORTEST),
            DeadlineCheck::Wait(remaining) => {
                if let Some(before) = turn.detach(pool, DETACH_AFTER, may_detach) {
                    pool.fill_up();
                    return Ended::Detached(before);
                }
                wait = remaining.clamp(SHORTEST, DETACH_AFTER / 2);
            }
            DeadlineCheck::Overrun(index) => {
                pool.env.counters.overruns.fetch_add(1, Ordering::Relaxed);
                pool.fill_up();
                return Ended::Overrun(index);
            }
        }
    }
}
