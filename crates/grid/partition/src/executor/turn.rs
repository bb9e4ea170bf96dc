//! One turn: commands in, one batch out.

use super::super::entry::{self, Batch, Change, RowWrite};
use super::super::operations;
use super::super::rows::{self, PartitionRow};
use super::super::sessions::Admission;
use super::answers;
use super::port::Waiter;
use super::run::{Ended, InFlightBatch, Run, Waiting};
use super::stamps;
use super::tasks::{TaskGroup, cancelled};
use super::{BoxedJob, QueuedJob};
use crate::operations::jobs;
use bytes::Bytes;
use keystead_base::clock::{Instant, settled_ms};
use keystead_base::error::{Code, Error};
use keystead_base::failpoint;
use keystead_base::types::{AckLevel, HybridTime, MapDescriptor, Op, ReplyBody, Slot};
use keystead_stream::engine::rows::Writes;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The most sessions that one turn expires.
const EXPIRE_PER_TURN: usize = 64;
/// The most reads in a turn that are examined individually. With more, the peer is short of CPU time, and sending the
/// replies together is cheaper.
const FEW_READS: usize = 16;
/// A turn starts no more tasks after this long, because its commands are answered only at its end.
const LONG_TURN: Duration = Duration::from_millis(100);

/// The results of a turn so far.
#[derive(Default)]
pub(super) struct Turn {
    /// All changes to map entries, in order, because the change feed shows each one.
    entries: Vec<RowWrite>,
    /// Other rows, each with its last change.
    others: BTreeMap<Bytes, Change>,
    pub(super) bytes: usize,
    /// Answered when the turn's batch takes effect.
    pub(super) waiting: Vec<Waiting>,
    /// Reads, answered when the batch takes effect or after a confirmation round.
    pub(super) reads: Vec<Waiting>,
    /// The own rows of pipelines, which bypass the overlay, and who waits for them.
    pub(super) steps: Writes,
    pub(super) committers: Vec<Waiter>,
    /// Whether a slow call has been detached, or tasks have taken too long.
    pub(super) is_over: bool,
}

impl Turn {
    /// Adds a write that the overlay has.
    pub(super) fn add(&mut self, write: RowWrite) {
        match rows::is_map_row(&write.row) {
            true => self.entries.push(write),
            false => drop(self.others.insert(write.row, write.change)),
        }
    }

    fn sized_for(jobs: &VecDeque<BoxedJob>) -> Self {
        let reads = jobs.iter().filter(|job| job.request.op.is_read()).count();
        let writes = jobs.len() - reads;
        Turn {
            // With room for the rows of the session and the partition.
            entries: Vec::with_capacity(if writes > 0 { writes + 6 } else { 0 }),
            waiting: Vec::with_capacity(writes),
            reads: Vec::with_capacity(reads),
            ..Turn::default()
        }
    }
}

impl Run {
    /// Executes commands and proposes their writes. Returns the commands that did not fit in the batch.
    pub(super) async fn take_turn(
        &mut self,
        mut jobs: VecDeque<BoxedJob>,
    ) -> std::result::Result<VecDeque<BoxedJob>, Ended> {
        // Pinned rows stay in RAM until the turn ends.
        let (_pinned, later) = self.prefetch(&mut jobs).await?;
        match self.execute_turn(jobs).await {
            Ok(mut left) => {
                left.extend(later);
                Ok(left)
            }
            Err(ended) => {
                self.unexecuted.extend(later);
                Err(ended)
            }
        }
    }

    async fn execute_turn(&mut self, mut jobs: VecDeque<BoxedJob>) -> std::result::Result<VecDeque<BoxedJob>, Ended> {
        self.time = self.time.tick(settled_ms(&*self.clock).await);
        self.view.set_now(self.time.ms());
        let mut turn = Turn::sized_for(&jobs);
        self.step_indexes(&mut turn);
        self.expire_due(&mut turn);
        self.sweep_pages(&mut turn);
        self.tend_transactions(&mut turn);
        self.tend_repartition(&mut turn);
        self.record_slow_calls(&mut turn);
        for write in self.sessions.expire(self.time, EXPIRE_PER_TURN) {
            self.put(&mut turn, write);
        }
        let (mut group, began) = (TaskGroup::default(), Instant::now());
        while turn.bytes < self.config.max_batch_bytes
            && !turn.is_over
            && self.repartition.is_open()
            && self.resume_in_turn(&mut jobs)
        {
            let Some(job) = jobs.pop_front() else { break };
            if job.reply.is_closed() {
                continue;
            }
            if job.expires <= Instant::now() {
                // A command executed in an earlier batch or run gets its stored reply; only the others are rejected.
                if self.replica.memory().is_stalled()
                    && !job.request.op.is_read()
                    && !group.repeats(&job)
                    && let Some(job) = self.admit(&mut turn, &group, job)
                {
                    let what = "dirty rows have reached the memory limit, and their checkpoint took too long";
                    job.reply.deliver(Err(Error::new(Code::MemoryFull, what)), job.request);
                }
                continue;
            }
            let is_task = job.request.op.is_task();
            if !group.jobs.is_empty() && (!is_task || group.repeats(&job)) {
                // Requeue the command, in case the run ends meanwhile.
                jobs.push_front(job);
                self.run_tasks(&mut turn, &mut group, &mut jobs).await?;
                turn.is_over |= began.elapsed() >= LONG_TURN;
                continue;
            }
            let Some(job) = self.unless_locked(job).and_then(|job| self.admit(&mut turn, &group, job)) else {
                continue;
            };
            if self.is_cancelled(&job) {
                self.record(&mut turn, job, Err(cancelled("before it ran")), Vec::new(), &[]);
                continue;
            }
            match job.request.op {
                _ if is_task => group.add(job),
                Op::Redis(_) => self.execute_redis(&mut turn, job, &mut jobs).await?,
                Op::Transaction(_) => self.execute_transaction(&mut turn, job),
                Op::Step(_) => self.execute_step(&mut turn, job),
                Op::Repartition(_) => self.obey_change(&mut turn, job),
                _ => self.execute(&mut turn, job),
            }
            if group.is_full() {
                self.run_tasks(&mut turn, &mut group, &mut jobs).await?;
                turn.is_over |= began.elapsed() >= LONG_TURN;
            }
        }
        if !group.jobs.is_empty() {
            self.run_tasks(&mut turn, &mut group, &mut jobs).await?;
        }
        match self.propose(turn).await {
            Ok(()) => Ok(jobs),
            Err(ended) => {
                self.unexecuted.extend(jobs);
                Err(ended)
            }
        }
    }

    pub(super) fn put(&mut self, turn: &mut Turn, write: RowWrite) {
        turn.bytes += entry::encoded_len(&write);
        self.note_for_readers(&write);
        self.account(&write);
        self.index(turn, &write);
        self.view.write(self.next, write.row.clone(), write.value().cloned());
        match rows::is_map_row(&write.row) {
            true => {
                self.direct.note_write(&write.row, self.next);
                self.transactions.written.note(keystead_transactions::stored::slot_of(&write.row));
                self.track_pages(turn, &write);
                self.journal(turn, &write);
                turn.entries.push(write);
            }
            false => {
                turn.others.insert(write.row, write.change);
            }
        }
    }

    /// Returns the command if it must be executed; otherwise replies to it.
    pub(super) fn admit(&mut self, turn: &mut Turn, group: &TaskGroup, job: BoxedJob) -> Option<BoxedJob> {
        let Some(stamp) = &job.request.stamp else { return Some(job) };
        if job.request.op.is_read() {
            return Some(job);
        }
        // A write that was already proposed has passed this check; only its session can decide its outcome.
        if !job.flown && stamp.first_sent.too_far_ahead(self.clock.unix_ms()) {
            let what =
                format!("the write is stamped {}, the clock here says {}", stamp.first_sent, self.clock.unix_ms());
            self.answer(Waiting { job, body: Err(Error::new(Code::ClockAhead, what)) });
            return None;
        }
        self.time = self.time.max(stamp.first_sent);
        let job = self.unless_inherited(job)?;
        let Some(stamp) = &job.request.stamp else { return Some(job) };
        let mut asked = stamp.clone();
        let is_ahead = |previous| {
            group.holds(stamp.session, previous) || self.repartition.inherited.is_past(&job, stamp.session, previous)
        };
        if asked.previous.is_some_and(is_ahead) {
            // The predecessor runs first in the same group, or has run in an ancestor.
            asked.previous = None;
        }
        let error = match self.sessions.admit(&asked, slot_of(&job)) {
            Admission::Execute => {
                self.recent_writes.note(stamp, &job.request.op);
                return Some(job);
            }
            Admission::Kept(_) | Admission::Now(_) if self.recent_writes.is_reused(stamp, &job.request.op) => {
                stamps::reused(stamp)
            }
            Admission::Kept(row) => {
                let number = asked.number;
                self.repeat_answer(turn, job, &row, number);
                return None;
            }
            Admission::Now(answer) => {
                let body = answers::decode(&answer, &job.request.op).and_then(|answer| answer);
                turn.waiting.push(Waiting { job, body });
                return None;
            }
            Admission::Ended => stamps::not_admitted(stamp, self.sessions.is_settled(stamp)),
            Admission::ResendFrom(number) => Error::new(
                Code::ResendFrom,
                format!("write {number} of session {} has not arrived; resend from {number}", stamp.session),
            )
            .resend_from(number),
            Admission::Full => {
                Error::new(Code::SessionFull, format!("session {} has too many unanswered writes", stamp.session))
            }
        };
        self.answer(Waiting { job, body: Err(error) });
        None
    }

    pub(super) fn execute(&mut self, turn: &mut Turn, job: BoxedJob) {
        if let Op::Forget { map, limit, .. } = job.request.op {
            let (body, writes) = self.forget(map, limit);
            self.record(turn, job, body, writes, &[]);
            return;
        }
        if let Op::Job { id, step, .. } = &job.request.op {
            let done = jobs::execute(&self.view, *id, step, self.time.ms());
            let (body, writes) = match done {
                Ok(done) => (Ok(done.body), done.writes),
                Err(error) => (Err(error), Vec::new()),
            };
            self.record(turn, job, body, writes, &[]);
            return;
        }
        if matches!(job.request.op, Op::Barrier { .. } | Op::QuorumProbe { .. }) {
            // The revision is filled in when the reply is sent: see `Run::answer`.
            self.record(turn, job, Ok(ReplyBody::Revision(0)), Vec::new(), &[]);
            return;
        }
        let Some(map) = &job.map else {
            self.answer(Waiting { job, body: Err(Error::internal("an operation came without its map")) });
            return;
        };
        let mut revision = self.revision;
        let done = self
            .check_not_dropped(map)
            .and_then(|()| self.check_division(&job.request))
            .and_then(|()| operations::execute(&self.view, map, &job.request, &mut revision));
        let (body, writes) = match done {
            Ok(done) => (Ok(done.body), done.writes),
            Err(error) => (Err(error), Vec::new()),
        };
        if !writes.is_empty() {
            self.revision = revision;
        }
        let limited: Vec<MapDescriptor> = map.options.is_limited().then(|| map.clone()).into_iter().collect();
        self.note_reads(&limited, &job.request);
        self.record(turn, job, body, writes, &limited);
    }

    /// Proposes the turn's batch. If it has no writes, its reads wait for a confirmation round.
    pub(super) async fn propose(&mut self, mut turn: Turn) -> std::result::Result<(), Ended> {
        // A child stores exactly what it is sent. Its batches have no revision, so they stay out of the change feed.
        let is_filling = self.repartition.is_filling();
        if !is_filling {
            self.write_journals(&mut turn);
        }
        for write in self.sessions.take_lots() {
            self.put(&mut turn, write);
        }
        if turn.entries.is_empty() && turn.others.is_empty() && turn.committers.is_empty() {
            self.permit = None;
            for waiting in turn.reads {
                let saw = self.last_seen(&waiting);
                self.reads.push(waiting, saw);
            }
            for waiting in turn.waiting {
                self.reads.push(waiting, self.next - 1);
            }
            return Ok(());
        }
        self.delete_delivered(&mut turn);
        let number = self.next;
        let mut writes = turn.entries;
        writes.reserve(turn.others.len() + 2);
        writes.extend(turn.others.into_iter().map(|(row, change)| RowWrite { row, change }));
        let rows: Vec<Bytes> = writes.iter().map(|write| write.row.clone()).collect();
        // The run keeps these two in fields, so they bypass the overlay.
        if !is_filling {
            writes.extend(own_rows(self.time, self.revision));
        }
        let batch = Batch { term: self.term, run: self.run, number, writes }.encode_after(&turn.steps);
        self.next += 1;
        let mut waiting = turn.waiting;
        waiting.extend(self.split_reads(turn.reads, number));
        let mut permit = self.permit.take_if(|_| turn.committers.is_empty());
        if let Some(permit) = &mut permit {
            permit.begin();
        }
        failpoint::reach("batch-before-propose");
        // The batch may rest on a row that could not be read.
        let proposed =
            if self.replica.check().is_ok() { self.group.propose(self.term, batch).await.ok() } else { None };
        match proposed {
            Some(receiver) => {
                self.verdicts.push_back(Box::pin(receiver.wait()));
                let early = |waiting: &mut Waiting| {
                    let request = &waiting.job.request;
                    request.ack == AckLevel::Accepted && !request.op.is_read() && waiting.body.is_ok()
                };
                for accepted in waiting.extract_if(.., early).collect::<Vec<_>>() {
                    self.answer(accepted);
                }
                let mut flight = InFlightBatch::new(number, rows, waiting, permit);
                flight.committers = turn.committers;
                self.in_flight_batches.push_back(flight);
                Ok(())
            }
            None => {
                self.in_flight_batches.push_back(InFlightBatch::new(number, rows, waiting, permit));
                Err(Ended::ProposalFailed)
            }
        }
    }

    /// Returns the reads that must wait for this turn's batch, `number`. The others saw none of its writes and use a
    /// confirmation round if a lease makes that free. Without a lease, the batch is the cheaper confirmation.
    fn split_reads(&mut self, reads: Vec<Waiting>, number: u64) -> Vec<Waiting> {
        if !(1..=FEW_READS).contains(&reads.len()) || !self.confirmer.is_free(&self.group) {
            return reads;
        }
        let mut with_batch = Vec::new();
        for read in reads {
            match self.last_seen(&read) {
                saw if saw < number => self.reads.push(read, saw),
                _ => with_batch.push(read),
            }
        }
        with_batch
    }

    /// The last batch that a read may have seen. A single-key read sees only that key's row, so it does not wait for
    /// writes to other keys, however slow the disks are.
    fn last_seen(&self, read: &Waiting) -> u64 {
        // The last batch proposed so far.
        let all = self.next - 1;
        if all <= self.effective {
            return all;
        }
        let Waiting { job, body: Ok(_) } = read else { return all };
        let (Op::Get { .. }, Some(map)) = (&job.request.op, &job.map) else { return all };
        let rows = operations::rows_read(&self.view, map, &job.request);
        // Expiry depends on the partition's time, which every batch advances.
        if rows.iter().any(|row| self.view.expiry(row).is_some_and(|at| at != 0)) {
            return all;
        }
        rows.iter().filter_map(|row| self.view.pending_number(row)).max().unwrap_or(0)
    }
}

/// The rows of the partition's time and revision.
pub(super) fn own_rows(time: HybridTime, revision: u64) -> [RowWrite; 2] {
    [(PartitionRow::Time, time.0), (PartitionRow::Revision, revision)]
        .map(|(which, value)| RowWrite::put(rows::partition_row(which), rows::encode_number(value)))
}

pub fn slot_of(job: &QueuedJob) -> Slot {
    let keys = job.request.op.footprint().keys;
    keys.slot().or_else(|| keys.first().map(|key| job.request.slot_of(key))).unwrap_or(Slot(0))
}
