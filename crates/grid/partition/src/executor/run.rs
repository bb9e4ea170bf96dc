//! One run: from its marker to the first proposal that fails, or the end of the leadership.

use super::super::rows::{self, PartitionRow};
use super::super::sessions::Sessions;
use super::batching::take_waiting;
use super::derived::indexes::Indexes;
use super::derived::journals::Journals;
use super::direct::DirectReader;
use super::expiry::sleep_until_due;
use super::heat::Heat;
use super::limits::Limits;
use super::port::{Commit, Waiter};
use super::reads::Reads;
use super::repartition::Repartition;
use super::transactions::Transactions;
use super::{BoxedJob, ExecutorConfig, ExecutorParts, ExecutorStats, answers, count, dropped, read_bypass};
use crate::operations::overlay::View;
use crate::pacer::{LeaderGuard, Pacer, Permit};
use crate::queue::{Queue, QueueMeter};
use crate::{Cancelled, ReplicaState, TaskRunner};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};
use keystead_base::clock::{Instant, Random, WallClock};
use keystead_base::error::{Code, Error, Result};
use keystead_base::failpoint;
use keystead_base::planted::{Bug, planted};
use keystead_base::types::{AckLevel, HybridTime, MapId, NodeId, Reply, ReplyBody, RunId, Served};
use keystead_raft::{Confirmer, Group, Leadership, Verdict};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// An executed command whose reply cannot be sent yet.
pub(super) struct Waiting {
    pub(super) job: BoxedJob,
    pub(super) body: Result<ReplyBody>,
}

impl Waiting {
    /// Whether the caller is gone or the deadline has passed. A stream can outlive its request's deadline.
    pub(super) fn abandoned(&self, now: Instant) -> bool {
        self.job.reply.is_closed() || self.job.expires <= now
    }
}

/// A batch that is proposed but not applied yet.
pub(super) struct InFlightBatch {
    pub(super) number: u64,
    pub(super) rows: Vec<Bytes>,
    pub(super) waiting: Vec<Waiting>,
    /// How many of the waiting commands are writes.
    pub(super) writes: usize,
    pub(super) permit: Option<Permit>,
    /// The pipelines whose commits it has.
    pub(super) committers: Vec<Waiter>,
}

impl InFlightBatch {
    pub(super) fn new(number: u64, rows: Vec<Bytes>, waiting: Vec<Waiting>, permit: Option<Permit>) -> Self {
        let writes = waiting.iter().filter(|waiting| !waiting.job.request.op.is_read()).count();
        InFlightBatch { number, rows, waiting, writes, permit, committers: Vec::new() }
    }
}

/// Why a run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ended {
    /// Leadership was lost or the term changed.
    LeadershipLost,
    /// A proposal was refused, failed or had no effect.
    ProposalFailed,
    /// The partition may serve now, and must read its rows again first.
    Opened,
    /// The mailbox is closed.
    Closed,
}

/// An active run.
pub(super) struct Run {
    pub(super) group: Arc<Group>,
    pub(super) confirmer: Arc<Confirmer>,
    pub(super) pacer: Arc<Pacer>,
    _led: LeaderGuard,
    /// The permit for the next batch.
    pub(super) permit: Option<Permit>,
    pub(super) pending_permit: Option<BoxFuture<'static, Permit>>,
    pub(super) replica: Arc<ReplicaState>,
    pub(super) tasks: Arc<dyn TaskRunner>,
    pub(super) cancelled: Arc<Cancelled>,
    pub(super) clock: Arc<dyn WallClock>,
    pub(super) maps: Arc<dyn super::MapDirectory>,
    pub(super) config: ExecutorConfig,
    pub(super) stats: Arc<ExecutorStats>,
    heat: Arc<Heat>,
    meter: QueueMeter,
    node: NodeId,
    pub(super) term: u64,
    pub(super) run: RunId,
    /// Number of the next batch.
    pub(super) next: u64,
    /// Number of the last batch that took effect.
    pub(super) effective: u64,
    /// The next expiry pass waits until this batch has taken effect.
    pub(super) expiry_after: u64,
    /// The last expiry pass found due entries and deleted none.
    pub(super) expiry_is_held_up: bool,
    pub(super) limits: Limits,
    pub(super) journals: Journals,
    pub(super) indexes: Indexes,
    pub(super) collections: super::redis::Collections,
    pub(super) transactions: Transactions,
    pub(super) repartition: Repartition,
    pub(super) random: Arc<dyn Random>,
    pub(super) view: View,
    pub(super) sessions: Sessions,
    pub(super) recent_writes: super::stamps::RecentWrites,
    pub(super) revision: u64,
    /// Maps that were dropped.
    pub(super) dropped: BTreeSet<MapId>,
    pub(super) time: HybridTime,
    pub(super) in_flight_batches: VecDeque<InFlightBatch>,
    pub(super) verdicts: FuturesOrdered<BoxFuture<'static, Verdict>>,
    /// Reads have produced a batch beyond the in-flight limit, and writes have had no turn since.
    over_in_flight_limit: bool,
    pub(super) reads: Reads,
    pub(super) misses: super::prefetch::Misses,
    pub(super) direct: Arc<DirectReader>,
    /// Commands of an aborted turn; the next run executes them first.
    pub(super) unexecuted: VecDeque<BoxedJob>,
    /// What pipelines send through the run's port.
    pub(super) commits: mpsc::UnboundedReceiver<(Commit, Waiter)>,
}

impl Run {
    /// Begins with an empty overlay on the state in which the marker has been applied.
    ///
    /// # Errors
    /// When the state cannot be read from the backend.
    pub(super) fn begin(parts: &ExecutorParts, queue: Arc<Queue>, term: u64, run: RunId) -> Result<Self> {
        let replica = parts.replica.clone();
        replica.check()?;
        let number = |which| {
            let row = replica.get(&rows::partition_row(which))?;
            Ok(row.and_then(|row| rows::decode_number(&row)).unwrap_or(0))
        };
        let open = replica.scan(&rows::session_prefix(), None, usize::MAX)?;
        let open = open.into_iter().filter_map(|(row, value)| Some((rows::parse_session_row(&row)?, value)));
        let floor = HybridTime(number(PartitionRow::SessionFloor)?);
        let sessions = match planted(Bug::ForgetSessions) {
            true => Sessions::new(parts.config.sessions),
            false => Sessions::rebuild(parts.config.sessions, floor, open, replica.answers()?)?,
        };
        let (mut transactions, direct) = (Transactions::rebuild(&replica, run)?, DirectReader::new(parts, term));
        transactions.locks.all_held().flat_map(|(_, held)| &held.slots).for_each(|slot| direct.set_locked(*slot, true));
        let dropped = dropped::rebuild(&replica)?;
        if !dropped.is_empty() {
            direct.note_dropped();
        }
        Ok(Run {
            group: parts.group.clone(),
            confirmer: parts.confirmer.clone(),
            pacer: parts.pacer.clone(),
            _led: parts.pacer.led(),
            permit: None,
            pending_permit: None,
            tasks: parts.tasks.clone(),
            cancelled: parts.cancelled.clone(),
            clock: parts.clock.clone(),
            maps: parts.maps.clone(),
            config: parts.config.clone(),
            stats: parts.stats.clone(),
            heat: parts.heat.clone(),
            meter: QueueMeter::new(queue),
            node: parts.node,
            term,
            run,
            next: 1,
            effective: 0,
            expiry_after: 0,
            expiry_is_held_up: false,
            limits: Limits::default(),
            journals: Journals::rebuild(&replica)?,
            indexes: Indexes::rebuild(&replica)?,
            collections: super::redis::Collections::rebuild(&replica)?,
            transactions,
            repartition: Repartition::rebuild(parts)?,
            random: parts.random.clone(),
            view: View::new(replica.clone(), parts.maps.clone()),
            sessions,
            recent_writes: Default::default(),
            revision: number(PartitionRow::Revision)?,
            dropped,
            time: HybridTime(number(PartitionRow::Time)?),
            in_flight_batches: VecDeque::new(),
            verdicts: FuturesOrdered::new(),
            over_in_flight_limit: false,
            reads: Reads::default(),
            misses: Default::default(),
            direct: Arc::new(direct),
            unexecuted: VecDeque::new(),
            commits: mpsc::unbounded_channel().1,
            replica,
        })
    }

    /// Runs until the end of the run.
    pub(super) async fn drive(
        &mut self,
        jobs: &mut mpsc::Receiver<BoxedJob>,
        backlog: &mut VecDeque<BoxedJob>,
        leadership: &mut watch::Receiver<Leadership>,
    ) -> Ended {
        // Pipelines take turns with commands, and with the work that a timer starts.
        let mut committed_last = false;
        let mut gathering = None;
        loop {
            // An entry that is due but cannot be read would start empty turns without end.
            if self.replica.check().is_err() {
                return Ended::ProposalFailed;
            }
            let held = self.misses.held();
            let waiting = if self.repartition.is_open() { held + backlog.len() + jobs.len() } else { 0 };
            self.meter.observe(waiting, self.config.max_turn);
            self.meter.note_taken(backlog.len());
            if !self.repartition.is_open() {
                self.misses.release(backlog);
                return Box::pin(self.drive_closed(jobs, backlog, leadership)).await;
            } else if let Some(pause) = self.repartition.take_brake(self.next) {
                keystead_base::clock::sleep(pause).await;
            }
            if self.transactions.locks.is_due()
                && let Err(ended) = Box::pin(self.resume(backlog)).await
            {
                return ended;
            }
            if self.reads.wants_round() {
                self.begin_read_round(Duration::ZERO);
            }
            let full = backlog.len() >= self.config.max_turn;
            let free = self.verdicts.len() < self.config.max_in_flight.max(1);
            let gathers = self.gathers(&mut gathering, backlog);
            // Further commands stay in the bounded mailbox.
            let may_hold = held < self.config.max_turn;
            let is_worth = full || gathers.is_none() && self.should_start_turn(backlog);
            let ready = free && may_hold && is_worth && self.may_turn(backlog);
            if self.may_bypass(free) && may_hold && !ready {
                let ahead = read_bypass::take(backlog);
                if !ahead.is_empty() {
                    if let Err(ended) = self.turn(ahead, backlog).await {
                        return ended;
                    }
                    continue;
                }
            }
            let most = self.config.max_turn;
            let wake =
                self.next_wake().into_iter().chain(self.next_index_step()).chain(self.transactions.next_wake()).min();
            let yields = committed_last && (ready || wake == Some(Duration::ZERO));
            tokio::select! {
                biased;
                changed = leadership.changed() => {
                    let now = *leadership.borrow_and_update();
                    if changed.is_err() || !now.is_me || now.term != self.term {
                        self.settle_ready();
                        return Ended::LeadershipLost;
                    }
                }
                Some(verdict) = self.verdicts.next(), if !self.verdicts.is_empty() => {
                    gathering = self.gather(jobs, backlog);
                    if !self.settle(verdict) {
                        return Ended::ProposalFailed;
                    }
                }
                confirmed = self.reads.round(), if self.reads.round_runs() => {
                    if !self.read_round_ended(confirmed) {
                        return Ended::LeadershipLost;
                    }
                }
                () = self.misses.loaded(), if self.misses.is_loading() => self.misses.release(backlog),
                () = self.transactions.slow.next(), if self.transactions.slow.is_running() => {}
                permit = acquired(&mut self.pending_permit), if self.pending_permit.is_some() => {
                    self.pending_permit = None;
                    self.permit = Some(permit);
                }
                Some((commit, waiter)) = self.commits.recv(), if free && !yields => {
                    committed_last = true;
                    // The next branch is not reached while commits keep coming.
                    take_waiting(jobs, backlog, most);
                    if let Err(ended) = self.take_commit(commit, waiter, true).await {
                        return ended;
                    }
                }
                taken = take_jobs(jobs, backlog, most), if !full && !ready => {
                    if !taken {
                        return Ended::Closed;
                    }
                }
                () = std::future::ready(()), if ready => {
                    committed_last = false;
                    take_waiting(jobs, backlog, most);
                    let rest = backlog.split_off(most.min(backlog.len()));
                    let turn = std::mem::replace(backlog, rest);
                    if let Err(ended) = self.turn(turn, backlog).await {
                        return ended;
                    }
                }
                () = sleep_until_due(gathers), if gathers.is_some() => {}
                () = sleep_until_due(wake), if free => {
                    committed_last = false;
                    if let Err(ended) = self.turn(VecDeque::new(), backlog).await {
                        return ended;
                    }
                }
            }
        }
    }

    /// Executes a turn and returns the commands that did not fit to the front of the backlog.
    async fn turn(
        &mut self,
        jobs: VecDeque<BoxedJob>,
        backlog: &mut VecDeque<BoxedJob>,
    ) -> std::result::Result<(), Ended> {
        let began = Instant::now();
        self.meter.note_taken(jobs.len() + backlog.len());
        for job in self.take_turn(jobs).await?.into_iter().rev() {
            backlog.push_front(job);
        }
        let took = began.elapsed();
        self.heat.add_busy(took);
        self.meter.note_turn(took);
        Ok(())
    }

    /// Whether reads may bypass the backlog; `free` means that another batch may be proposed. Reads may bypass even at
    /// the in-flight limit, since they produce a batch only to delete expired entries. After one such batch writes go
    /// first, and the number of waiting reads stays bounded.
    fn may_bypass(&mut self, free: bool) -> bool {
        self.over_in_flight_limit =
            !free && (self.over_in_flight_limit || self.verdicts.len() > self.config.max_in_flight.max(1));
        free || (!self.over_in_flight_limit && self.reads.waiting() < self.config.max_turn)
    }

    pub(super) fn begin_read_round(&mut self, pause: Duration) {
        count(&self.stats.read_rounds);
        let (group, confirmer) = (self.group.clone(), self.confirmer.clone());
        self.reads.begin_round(Box::pin(async move {
            if pause.is_zero() {
                return confirmer.confirm(&group).await;
            }
            keystead_base::clock::sleep(pause).await;
            // This renews the write lease. The read is still confirmed by the voters' saved votes.
            group.confirm_leadership().await?;
            confirmer.confirm(&group).await
        }));
    }

    /// Returns false if the confirmed term is not this run's.
    pub(super) fn read_round_ended(&mut self, confirmed: Result<u64>) -> bool {
        match confirmed {
            Ok(term) if term == self.term => {
                for waiting in self.reads.confirm(self.effective) {
                    self.answer(waiting);
                }
                true
            }
            Ok(_) => false,
            Err(_) => {
                self.reads.requeue();
                if self.reads.wants_round() {
                    self.begin_read_round(Duration::from_millis(10));
                }
                true
            }
        }
    }

    /// Handles the outcome of the oldest in-flight batch. Returns false if it had no effect.
    pub(super) fn settle(&mut self, verdict: Verdict) -> bool {
        let took_effect = matches!(&verdict, Verdict::Applied(outcome) if outcome.took_effect);
        if !took_effect {
            count(&self.stats.fenced);
            return false;
        }
        let Some(flight) = self.in_flight_batches.pop_front() else { return false };
        failpoint::reach("batch-before-answers");
        count(&self.stats.batches);
        self.effective = flight.number;
        self.direct.note_applied(flight.number);
        self.journals.note_applied(flight.number);
        if let Some(permit) = flight.permit {
            permit.done();
        }
        self.view.settle(flight.number, &flight.rows);
        // Before the replies, so that a client's next command rarely finds the locks of its last.
        self.deliver_decisions();
        for committer in flight.committers {
            drop(committer.send(Ok(())));
        }
        for waiting in flight.waiting {
            self.answer(waiting);
        }
        for waiting in self.reads.release(self.effective) {
            self.answer(waiting);
        }
        true
    }

    /// Handles the outcomes that have already arrived; they hold regardless of the current leader.
    pub(super) fn settle_ready(&mut self) {
        while let Some(Some(verdict)) = self.verdicts.next().now_or_never() {
            if !self.settle(verdict) {
                return;
            }
        }
    }

    /// Sends a reply.
    pub(super) fn answer(&self, waiting: Waiting) {
        count(&self.stats.commands);
        self.meter.note_answer();
        self.heat.record(|| waiting.job.request.op.footprint());
        let Waiting { mut job, mut body } = waiting;
        if let Err(error) = self.replica.check() {
            // The reply may rest on a row that could not be read.
            job.flown |= !job.request.op.is_read();
            let what = format!("the partition's leader has stopped: {}", error.what);
            return answers::refuse(job, Error::new(Code::NoLeader, what));
        }
        if let Ok(ReplyBody::Revision(revision)) = &mut body {
            // All batches before the barrier are applied by now, including writes acknowledged at level `accepted`.
            *revision = self.replica.read().revision();
        }
        let ack = if job.request.op.is_read() { AckLevel::default() } else { job.request.ack };
        let served = Served {
            node: self.node,
            term: self.term,
            hops: job.hops,
            time: self.time,
            applied: self.replica.applied_now(),
            ack,
        };
        job.reply.deliver(body.map(|body| Reply { body, served }), job.request);
    }

    /// Returns the unanswered commands for the next run. A proposed write without a session fails instead, because it
    /// could not be deduplicated.
    pub(super) fn into_backlog(self) -> Vec<BoxedJob> {
        let flown = self.in_flight_batches.into_iter().flat_map(|flight| flight.waiting);
        let (mut again, mut lost) = (Vec::new(), Vec::new());
        for Waiting { mut job, .. } in flown.chain(self.reads.into_waiting()) {
            job.flown |= !job.request.op.is_read();
            let repeatable = !job.flown || job.request.stamp.is_some();
            if repeatable { again.push(job) } else { lost.push(job) }
        }
        again.extend(self.transactions.into_jobs().chain(self.unexecuted));
        for job in lost {
            answers::refuse(job, answers::lost());
        }
        again.retain(|job| !job.reply.is_closed());
        again
    }
}

/// Waits for commands and takes up to `most`. Returns false if the mailbox is closed.
async fn take_jobs(jobs: &mut mpsc::Receiver<BoxedJob>, backlog: &mut VecDeque<BoxedJob>, most: usize) -> bool {
    let mut taken = Vec::new();
    let some = jobs.recv_many(&mut taken, most).await > 0;
    backlog.extend(taken);
    some
}

async fn acquired(pending_permit: &mut Option<BoxFuture<'static, Permit>>) -> Permit {
    match pending_permit {
        Some(pending_permit) => pending_permit.await,
        None => std::future::pending().await,
    }
}
