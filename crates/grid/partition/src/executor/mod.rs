//! The executor: one actor per replica. While the replica leads, it drains its mailbox, executes the commands in order
//! and proposes their writes as one batch per turn.
//!
//! Its life is divided into runs. A run begins with a marker and executes nothing until the marker is applied. It ends
//! when leadership is lost, a proposal is refused, fails or has no effect, or a split or merge lets the partition serve
//! again. A reply is sent only after the batch it
//! depends on has taken effect, except at acknowledgement level `accepted`.

mod answers;
pub mod backup;
mod batching;
pub(crate) mod cancelled;
mod derived;
mod direct;
mod dropped;
mod expiry;
#[cfg(test)]
mod fuzz;
pub(crate) mod heat;
mod limits;
mod migrate;
mod port;
mod prefetch;
mod read_bypass;
mod reads;
mod record;
pub mod redis;
mod repartition;
mod reply;
mod run;
mod stamps;
mod tasks;
mod transactions;
mod turn;

use super::entry::{Marker, PartitionEntry};
use super::operations::overlay::MapDirectory;
use super::operations::user_code::TaskRunner;
use super::sessions::SessionLimits;
use super::state::replica::ReplicaState;
pub use crate::pacer::Pacer;
use crate::queue::Queue;
use cancelled::Cancelled;
use heat::{Heat, HeatReading};
use keystead_base::clock::{self, Instant, Random, WallClock};
use keystead_base::error::{Code, Error, Result};
use keystead_base::flow::FlowControl;
use keystead_base::types::{GroupId, MapDescriptor, NodeId, Reply, Request, RunId};
use keystead_raft::{Confirmer, Group, Leadership, Verdict};
pub use port::Commit;
pub use port::MapWrite;
pub use port::RunPort;
pub use reply::{ReplyTo, StreamAnswer, StreamOutcome, StreamReply};
use run::{Ended, Run};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, mpsc, watch};

/// How long the only voter of a partition waits for another member's clock after a start.
const CLOCK_WAIT: Duration = Duration::from_secs(3);

/// Bounds of an executor.
#[derive(Clone, Debug)]
pub struct ExecutorConfig {
    /// The mailbox capacity. Further commands are rejected, or wait for room if the router submits them.
    pub mailbox: usize,
    /// Commands in one turn.
    pub max_turn: usize,
    /// Bytes of one batch.
    pub max_batch_bytes: usize,
    /// The most write batches in flight; one more may delete expired entries.
    pub max_in_flight: usize,
    /// The most batches in flight across the node's partitions. A batch accumulates commands while it waits for a
    /// permit.
    pub node_in_flight: usize,
    /// How long a batch waits for a permit, at most.
    pub pace_patience: Duration,
    /// How long a task's handler may run, at most.
    pub task_deadline: Duration,
    /// Bounds of the sessions.
    pub sessions: SessionLimits,
}

impl Default for ExecutorConfig {
    fn default() -> Self {
        ExecutorConfig {
            mailbox: 8_192,
            max_turn: 1_024,
            max_batch_bytes: 1 << 20,
            max_in_flight: 4,
            node_in_flight: 256,
            pace_patience: Duration::from_millis(20),
            task_deadline: Duration::from_secs(5),
            sessions: SessionLimits::default(),
        }
    }
}

impl Pacer {
    /// A pacer for executors with this configuration. It has a load monitor of its own.
    pub fn new(config: &ExecutorConfig) -> Arc<Self> {
        config.pacer(Arc::default())
    }
}

impl ExecutorConfig {
    /// A pacer that reports commit latency to the monitor of `flow`.
    pub fn pacer(&self, flow: Arc<FlowControl>) -> Arc<Pacer> {
        Pacer::with_flow(flow, self.node_in_flight, self.pace_patience)
    }
}

/// Executor counters since the process started.
#[derive(Debug, Default)]
pub struct ExecutorStats {
    /// Commands answered.
    pub commands: AtomicU64,
    /// Batches that took effect.
    pub batches: AtomicU64,
    /// Rounds that confirmed leadership for reads.
    pub read_rounds: AtomicU64,
    /// Runs begun.
    pub runs: AtomicU64,
    /// Proposals that were refused, failed or had no effect.
    pub fenced: AtomicU64,
    /// Tasks run.
    pub tasks: AtomicU64,
    /// Entries deleted because they expired.
    pub expired: AtomicU64,
    /// Entries deleted because their map was at a limit.
    pub evicted: AtomicU64,
    /// Writes refused because their map was at a limit.
    pub map_full: AtomicU64,
}

pub(super) fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

/// A command for an executor.
pub struct QueuedJob {
    /// The request; its keys lie in this partition.
    pub request: Request,
    /// The map that it names; `None` for a task.
    pub map: Option<MapDescriptor>,
    /// The number of peers that forwarded it.
    pub hops: u32,
    /// The request's deadline.
    pub expires: Instant,
    /// Whether it was proposed in a batch whose outcome is unknown. Only executing it again reveals whether it took
    /// effect.
    pub flown: bool,
    /// Whether it can no longer be held for a read of the disk. A new command has not passed.
    pub has_passed: bool,
    /// Where to send the reply.
    pub reply: ReplyTo,
}

/// A job has several hundred bytes and passes through up to eight queues, so the queues hold pointers.
type BoxedJob = Box<QueuedJob>;

/// An executor's dependencies.
pub struct ExecutorParts {
    /// The replica's group.
    pub group: Arc<Group>,
    /// Proves its leadership for reads.
    pub confirmer: Arc<Confirmer>,
    /// Limits the node's in-flight proposals.
    pub pacer: Arc<Pacer>,
    /// The replica's state.
    pub replica: Arc<ReplicaState>,
    /// The grid's maps.
    pub maps: Arc<dyn MapDirectory>,
    /// Runs user code.
    pub tasks: Arc<dyn TaskRunner>,
    /// Cancelled tasks.
    pub cancelled: Arc<Cancelled>,
    /// The wall clock.
    pub clock: Arc<dyn WallClock>,
    /// Generates run ids.
    pub random: Arc<dyn Random>,
    /// This node's id.
    pub node: NodeId,
    /// Bounds.
    pub config: ExecutorConfig,
    /// Counts.
    pub stats: Arc<ExecutorStats>,
    /// The partition's load statistics.
    pub heat: Arc<Heat>,
}

/// Handle of a running executor; it ends when the last handle is dropped or [`Executor::stop`]ped.
pub struct Executor {
    mailbox: mpsc::Sender<BoxedJob>,
    leads: watch::Receiver<bool>,
    unreadable: watch::Receiver<bool>,
    port: watch::Receiver<Option<RunPort>>,
    heat: Arc<Heat>,
    queue: Arc<Queue>,
    pacer: Arc<Pacer>,
    task: clock::JoinHandle<()>,
}

impl Executor {
    /// Starts an executor.
    pub fn start(parts: ExecutorParts) -> Self {
        Executor::start_notifying(parts, Arc::default())
    }

    /// Starts an executor that notifies `began` whenever a run begins.
    pub fn start_notifying(parts: ExecutorParts, began: Arc<Notify>) -> Self {
        let (mailbox, jobs) = mpsc::channel(parts.config.mailbox.max(1));
        let (leading, leads) = watch::channel(false);
        let (broken, unreadable) = watch::channel(false);
        let (heat, pacer, queue) = (parts.heat.clone(), parts.pacer.clone(), Arc::<Queue>::default());
        let (ports, port) = watch::channel(None);
        let actor = Actor {
            parts,
            jobs,
            queue: queue.clone(),
            leading,
            broken,
            ports,
            began,
            run: None,
            backlog: VecDeque::new(),
        };
        Executor { mailbox, leads, unreadable, port, heat, queue, pacer, task: clock::spawn(actor.work()) }
    }

    /// The port of the current run; `None` while this replica does not lead.
    pub fn port(&self) -> Option<RunPort> {
        self.port.borrow().clone().filter(|port| !port.has_ended())
    }

    /// Answers a linearizable get on the caller's thread, if that needs no waiting.
    pub fn get_now(&self, map: &MapDescriptor, request: &Request) -> Option<Reply> {
        let port = self.port.borrow();
        let port = port.as_ref()?;
        port.direct.get(map, request, || port.has_ended())
    }

    /// Submits a command.
    ///
    /// # Errors
    /// `Overloaded` when the mailbox is full, `ShuttingDown`.
    pub fn enqueue(&self, job: QueuedJob) -> Result<()> {
        self.mailbox.try_send(Box::new(job)).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => self.full(),
            mpsc::error::TrySendError::Closed(_) => stopped(),
        })
    }

    /// Submits a command that could be executed in time, and waits for room in the mailbox until its deadline.
    ///
    /// # Errors
    /// `DeadlineExceeded` if it would wait too long, `Overloaded` if it found no room, `ShuttingDown`.
    pub async fn enqueue_in_turn(&self, job: QueuedJob) -> Result<()> {
        self.check_wait(&job)?;
        let job = match self.mailbox.try_send(Box::new(job)) {
            Err(mpsc::error::TrySendError::Full(job)) => job,
            sent => return sent.map_err(|_| stopped()),
        };
        let _counted = self.queue.wait_outside();
        let sent = Box::pin(clock::timeout_at(job.expires, self.mailbox.send(job))).await;
        sent.map_err(|_| self.full())?.map_err(|_| stopped())
    }

    fn check_wait(&self, job: &QueuedJob) -> Result<()> {
        if job.request.op.finishes_other_work() {
            return Ok(());
        }
        let in_mailbox = || self.mailbox.max_capacity() - self.mailbox.capacity();
        self.queue.check(in_mailbox, job.expires).inspect_err(|_| {
            self.heat.refused();
            self.pacer.note_shed();
        })
    }

    /// Submits a command that could be executed in time, or sends an error as its reply.
    pub fn enqueue_or_refuse(&self, job: QueuedJob) {
        if let Err(error) = self.check_wait(&job) {
            return job.reply.deliver(Err(error), job.request);
        }
        let (job, error) = match self.mailbox.try_send(Box::new(job)) {
            Ok(()) => return,
            Err(mpsc::error::TrySendError::Full(job)) => (job, self.full()),
            Err(mpsc::error::TrySendError::Closed(job)) => (job, stopped()),
        };
        job.reply.deliver(Err(error), job.request);
    }

    /// The partition's recent load.
    pub fn heat(&self) -> HeatReading {
        self.heat.read(Instant::now())
    }

    /// The recent share of time that went into turns, in percent.
    pub fn busy_percent(&self) -> u32 {
        self.heat.busy_percent(Instant::now())
    }

    fn full(&self) -> Error {
        self.heat.refused();
        Error::new(Code::Overloaded, "the partition's mailbox is full")
    }

    /// Subscribes to whether a run is active.
    pub fn leads(&self) -> watch::Receiver<bool> {
        self.leads.clone()
    }

    /// Whether this replica leads but cannot start a run because its state is unreadable. Leadership should then be
    /// transferred.
    pub fn is_unreadable(&self) -> bool {
        *self.unreadable.borrow()
    }

    /// Stops the executor. Queued commands are rejected so that they are retried elsewhere.
    pub fn stop(&self) {
        self.task.abort();
    }
}

fn stopped() -> Error {
    Error::new(Code::ShuttingDown, "the partition has stopped")
}

struct Actor {
    parts: ExecutorParts,
    jobs: mpsc::Receiver<BoxedJob>,
    queue: Arc<Queue>,
    leading: watch::Sender<bool>,
    /// The state of the replica that leads cannot be read.
    broken: watch::Sender<bool>,
    /// The port of the latest run.
    ports: watch::Sender<Option<RunPort>>,
    began: Arc<Notify>,
    /// The current run.
    run: Option<Run>,
    /// Commands of an ended run, to be executed again before any new one.
    backlog: VecDeque<BoxedJob>,
}

impl Actor {
    async fn work(mut self) {
        let mut leadership = self.parts.group.leadership();
        loop {
            let now = *leadership.borrow_and_update();
            if !now.is_me {
                self.broken.send_replace(false);
                if !self.refuse_until_change(&now, &mut leadership).await {
                    return;
                }
                continue;
            }
            let Some(run) = self.begin_run(now.term, &mut leadership).await else { continue };
            let run = self.run.insert(run);
            self.ports.send_replace(Some(run.open_port()));
            self.began.notify_one();
            self.leading.send_replace(true);
            let ended = run.drive(&mut self.jobs, &mut self.backlog, &mut leadership).await;
            self.leading.send_replace(false);
            self.end_run();
            if ended == Ended::Closed {
                return;
            }
        }
    }

    /// Ends the run and queues its unanswered commands ahead of newer ones.
    fn end_run(&mut self) {
        let Some(mut run) = self.run.take() else { return };
        run.misses.release(&mut self.backlog);
        let later = std::mem::replace(&mut self.backlog, run.into_backlog().into());
        self.backlog.extend(later);
    }

    /// Rejects commands while this replica does not lead. Returns false once the channels are closed.
    async fn refuse_until_change(&mut self, now: &Leadership, leadership: &mut watch::Receiver<Leadership>) -> bool {
        for job in std::mem::take(&mut self.backlog) {
            answers::refuse(job, answers::not_leader_error(now));
        }
        tokio::select! {
            biased;
            changed = leadership.changed() => changed.is_ok(),
            job = self.jobs.recv() => match job {
                Some(job) => {
                    answers::refuse(job, answers::not_leader_error(now));
                    true
                }
                None => false,
            },
        }
    }

    /// Proposes a marker and waits until it is applied; `None` if the run cannot begin.
    async fn begin_run(&mut self, term: u64, leadership: &mut watch::Receiver<Leadership>) -> Option<Run> {
        let run = RunId(self.parts.random.next_u64());
        let marker = PartitionEntry::Marker(Marker { term, run }).encode();
        let verdict = match self.parts.group.propose(term, marker).await {
            Ok(receiver) => receiver.wait(),
            Err(_) => {
                clock::sleep(Duration::from_millis(50)).await;
                return None;
            }
        };
        let mut verdict = std::pin::pin!(verdict);
        loop {
            tokio::select! {
                biased;
                verdict = &mut verdict => match verdict {
                    Verdict::Applied(outcome) if outcome.took_effect => break,
                    _ => {
                        // The leader's write lease has expired. A confirmation round renews it.
                        count(&self.parts.stats.fenced);
                        let renewed = self.parts.group.confirm_leadership();
                        let renewed = matches!(clock::timeout(Duration::from_millis(500), renewed).await, Ok(Ok(_)));
                        clock::sleep(Duration::from_millis(if renewed { 1 } else { 5 })).await;
                        return None;
                    }
                },
                changed = leadership.changed() => {
                    let now = *leadership.borrow_and_update();
                    if changed.is_err() || !now.is_me || now.term != term {
                        return None;
                    }
                }
            }
        }
        // If another voter has just answered, the clocks can be compared. Otherwise all other members may be down, and
        // whether there are any shows only after a write to the meta group.
        let alone_until =
            Instant::now() + if self.parts.group.id() == GroupId::META { Duration::ZERO } else { CLOCK_WAIT };
        while !self.parts.clock.is_confirmed()
            && (Instant::now() < alone_until || self.parts.group.status().voters.len() > 1)
        {
            if !matches!(leadership.has_changed(), Ok(false)) {
                return None;
            }
            clock::sleep(Duration::from_millis(5)).await;
        }
        count(&self.parts.stats.runs);
        match Run::begin(&self.parts, self.queue.clone(), term, run) {
            Ok(run) => {
                self.broken.send_replace(false);
                Some(run)
            }
            Err(error) => {
                tracing::error!(%error, "cannot start a run: the replica's state is unreadable; another replica must lead");
                self.broken.send_replace(true);
                // Do not pass on the corruption's code: clients would take it as the final outcome of an earlier
                // attempt.
                let why = Error::new(Code::NotReady, format!("this replica's state cannot be read: {}", error.brief()));
                let waiting = std::iter::from_fn(|| self.jobs.try_recv().ok());
                for job in std::mem::take(&mut self.backlog).into_iter().chain(waiting) {
                    answers::refuse(job, why.clone());
                }
                clock::sleep(Duration::from_millis(500)).await;
                None
            }
        }
    }
}

/// However the actor ends, pending commands get an error that allows a retry elsewhere.
impl Drop for Actor {
    fn drop(&mut self) {
        self.end_run();
        self.jobs.close();
        let backlog = std::mem::take(&mut self.backlog);
        let mailbox = std::iter::from_fn(|| self.jobs.try_recv().ok());
        for job in backlog.into_iter().chain(mailbox) {
            answers::refuse(job, stopped());
        }
    }
}

#[cfg(test)]
mod tests;
