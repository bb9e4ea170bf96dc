//! The threads that run user code, and the queue that feeds them.
//!
//! One thread runs a turn (a list of calls) call by call and publishes its progress. If a call overruns its deadline,
//! the waiter abandons the turn: the thread counts as stuck and may be replaced, and if it ever returns, its result
//! is discarded and it exits. A thread whose call is slow can be detached: it is replaced too, and exits after that
//! call. Lock order: a turn's state before the pool's.

use super::Registry;
use super::execute::{Counters, execute};
use super::overlay::Overlay;
use super::runner::RunnerConfig;
use crate::{SlotView, TaskCall, TaskOutcome};
use keystead_base::clock::{Instant, ThreadKind, Threads};
use keystead_base::error::{Code, Error, Result};
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The most detached threads of a peer.
const MAX_DETACHED: usize = 16;

/// How a thread counts in its pool.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Role {
    #[default]
    Worker,
    Detached,
    /// Its call has overrun its deadline, so the outcome will be discarded.
    Stuck,
}

/// A list of calls that one thread runs in order.
pub(super) struct Turn {
    pub(super) view: Arc<dyn SlotView>,
    pub(super) calls: Arc<[TaskCall]>,
    /// The first of `calls` that this turn runs.
    pub(super) first: usize,
    /// Writes of the calls before `first`.
    pub(super) earlier: Overlay,
    state: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    outcomes: Vec<TaskOutcome>,
    /// The running call and its start time.
    running: Option<(usize, Instant)>,
    role: Role,
    /// No further call is started.
    abandoned: bool,
}

/// The result of checking a turn's deadline.
pub(super) enum DeadlineCheck {
    /// Check again after this time.
    Wait(Duration),
    /// This call has overrun its deadline. Its thread is counted as stuck.
    Overrun(usize),
}

impl Turn {
    pub(super) fn new(view: Arc<dyn SlotView>, calls: Arc<[TaskCall]>, first: usize, earlier: Overlay) -> Self {
        let progress = Progress { outcomes: Vec::with_capacity(calls.len()), ..Progress::default() };
        Turn { view, calls, first, earlier, state: Mutex::new(progress) }
    }

    /// The outcomes so far. The turn's thread adds none after an overrun.
    pub(super) fn take_outcomes(&self) -> Vec<TaskOutcome> {
        std::mem::take(&mut self.state.lock().outcomes)
    }

    pub(super) fn abandon(&self) {
        self.state.lock().abandoned = true;
    }

    /// Checks for an overrun. To detect one promptly, the caller must check at least every `at_most`, the shortest
    /// deadline in the turn.
    pub(super) fn check_deadline(&self, pool: &Pool, at_most: Duration) -> DeadlineCheck {
        let mut state = self.state.lock();
        let Some((index, since)) = state.running else { return DeadlineCheck::Wait(at_most) };
        let deadline = self.calls.get(index).map_or(at_most, |call| call.deadline);
        let spent = since.elapsed();
        if spent < deadline {
            return DeadlineCheck::Wait(at_most.min(deadline - spent));
        }
        // Increment the stuck count before the thread can notice the overrun and decrement it.
        pool.count_stuck(std::mem::replace(&mut state.role, Role::Stuck));
        DeadlineCheck::Overrun(index)
    }

    /// Makes the running call the last, if it has taken this long and may be detached. Returns the outcomes before it.
    pub(super) fn detach(&self, pool: &Pool, after: Duration, may_detach: &[bool]) -> Option<Vec<TaskOutcome>> {
        let mut state = self.state.lock();
        let (index, since) = state.running?;
        if may_detach.get(index) != Some(&true) || since.elapsed() < after || !pool.count_detached() {
            return None;
        }
        (state.role, state.abandoned) = (Role::Detached, true);
        Some(std::mem::take(&mut state.outcomes))
    }

    /// Starts a call, unless the turn was abandoned.
    fn begin(&self, index: usize) -> bool {
        let mut state = self.state.lock();
        if state.abandoned {
            return false;
        }
        state.running = Some((index, Instant::now()));
        true
    }

    /// Publishes a call's outcome. Returns false if the call has overrun.
    fn end(&self, outcome: TaskOutcome) -> bool {
        let mut state = self.state.lock();
        if state.role == Role::Stuck {
            return false;
        }
        state.running = None;
        state.outcomes.push(outcome);
        true
    }

    /// Runs the calls, and returns what has become of the thread.
    fn run(&self, env: &Environment) -> Role {
        let mut earlier = self.earlier.clone();
        for (index, call) in self.calls.iter().enumerate().skip(self.first) {
            if !self.begin(index) {
                break;
            }
            let limit = env.config.max_write_bytes;
            let outcome = execute(&env.registry, self.view.as_ref(), &earlier, call, limit, &env.counters);
            earlier.absorb(&outcome.writes);
            if !self.end(outcome) {
                break;
            }
        }
        self.state.lock().role
    }
}

/// State shared by all threads.
pub(super) struct Environment {
    pub(super) registry: Arc<Registry>,
    pub(super) config: RunnerConfig,
    pub(super) counters: Counters,
}

/// A queued turn. Dropping it signals the waiter that no more outcomes will come.
struct Job {
    turn: Arc<Turn>,
    _done: oneshot::Sender<()>,
}

#[derive(Default)]
struct PoolState {
    queue: VecDeque<Job>,
    /// Worker threads, including idle ones.
    live: usize,
    idle: usize,
    detached: usize,
    stuck: usize,
    closed: bool,
}

impl PoolState {
    fn count_of(&mut self, role: Role) -> &mut usize {
        match role {
            Role::Worker => &mut self.live,
            Role::Detached => &mut self.detached,
            Role::Stuck => &mut self.stuck,
        }
    }
}

pub(super) struct Pool {
    pub(super) env: Arc<Environment>,
    threads: Arc<dyn Threads>,
    state: Mutex<PoolState>,
    work: Condvar,
}

impl Pool {
    pub(super) fn new(env: Arc<Environment>, threads: Arc<dyn Threads>) -> Arc<Self> {
        Arc::new(Pool { env, threads, state: Mutex::default(), work: Condvar::new() })
    }

    pub(super) fn stuck(&self) -> usize {
        self.state.lock().stuck
    }

    /// Queues a turn. The receiver closes when the turn will produce no more outcomes.
    pub(super) fn submit(self: &Arc<Self>, turn: Arc<Turn>) -> Result<oneshot::Receiver<()>> {
        let (sender, receiver) = oneshot::channel();
        {
            let mut state = self.state.lock();
            if state.closed {
                return Err(Error::new(Code::ShuttingDown, "the peer is shutting down"));
            }
            if state.stuck >= self.env.config.max_stuck {
                let stuck = state.stuck;
                return Err(Error::new(Code::Overloaded, format!("{stuck} threads are stuck in tasks that overran")));
            }
            if state.queue.len() >= self.env.config.max_queued_turns {
                return Err(Error::new(Code::Overloaded, "too many tasks wait for a thread"));
            }
            state.queue.push_back(Job { turn, _done: sender });
        }
        self.work.notify_one();
        self.fill_up();
        Ok(receiver)
    }

    /// Starts a thread if work waits for one and the pool is not full.
    pub(super) fn fill_up(self: &Arc<Self>) {
        {
            let mut state = self.state.lock();
            let enough = state.idle >= state.queue.len() || state.live >= self.env.config.threads.max(1);
            if enough || state.closed {
                return;
            }
            state.live += 1;
        }
        let permit = WorkerPermit { pool: self.clone(), role: Role::Worker };
        self.threads.run(ThreadKind::Task, Box::new(move || permit.work()));
    }

    fn count_stuck(&self, former: Role) {
        let mut state = self.state.lock();
        *state.count_of(former) -= 1;
        state.stuck += 1;
    }

    /// Returns false at the limit.
    fn count_detached(&self) -> bool {
        let mut state = self.state.lock();
        let has_room = state.detached < MAX_DETACHED;
        if has_room {
            (state.live, state.detached) = (state.live - 1, state.detached + 1);
        }
        has_room
    }

    /// Waits for the next turn; `None` if the thread must exit.
    fn next(&self) -> Option<Job> {
        let mut state = self.state.lock();
        loop {
            if state.closed {
                return None;
            }
            if let Some(job) = state.queue.pop_front() {
                return Some(job);
            }
            state.idle += 1;
            self.work.wait(&mut state);
            state.idle -= 1;
        }
    }

    /// Stops all threads that are not stuck. Queued turns get no outcome.
    pub(super) fn close(&self) {
        let queue = {
            let mut state = self.state.lock();
            state.closed = true;
            std::mem::take(&mut state.queue)
        };
        drop(queue);
        self.work.notify_all();
    }
}

/// A thread's permit in the pool. It is released when the thread exits or fails to start.
struct WorkerPermit {
    pool: Arc<Pool>,
    role: Role,
}

impl WorkerPermit {
    fn work(mut self) {
        while self.role == Role::Worker
            && let Some(job) = self.pool.next()
        {
            self.role = job.turn.run(&self.pool.env);
        }
    }
}

impl Drop for WorkerPermit {
    fn drop(&mut self) {
        let orphaned = {
            let mut state = self.pool.state.lock();
            *state.count_of(self.role) -= 1;
            if self.role != Role::Worker {
                return;
            }
            // The last thread failed to start, so queued turns would never run.
            if state.live == 0 { std::mem::take(&mut state.queue) } else { VecDeque::new() }
        };
        drop(orphaned);
    }
}
