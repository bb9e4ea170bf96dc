//! Executes the consecutive tasks of a turn as a group, each seeing the writes of those before it, and records them as
//! if each had run alone. If a task is rolled back afterwards (cancelled or refused), the tasks that may have seen its
//! writes run again. A slow task ends its group, and runs on beside the executor.

use super::super::entry::{RemovalCause, RowWrite};
use super::super::operations;
use super::super::rows;
use super::record::Recorded;
use super::run::{Ended, Run};
use super::transactions::Finished;
use super::turn::{Turn, slot_of};
use super::{BoxedJob, QueuedJob, count};
use crate::operations::user_code::{FirstOutcomes, TaskCall, TaskOutcome};
use crate::state::expiry::expires_at;
use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{MapDescriptor, Op, ReplyBody, SessionId, Slot, StoredValue};
use std::collections::{BTreeSet, VecDeque};
use std::pin::pin;
use std::sync::Arc;

/// The most tasks in a group. It bounds the delay for other commands and the work repeated after a rollback.
const MAX_GROUP: usize = 64;

/// Consecutive tasks of a turn that run together.
#[derive(Default)]
pub(super) struct TaskGroup {
    pub(super) jobs: Vec<BoxedJob>,
    numbers: BTreeSet<(SessionId, u64)>,
}

impl TaskGroup {
    pub(super) fn add(&mut self, job: BoxedJob) {
        if let Some(stamp) = &job.request.stamp {
            self.numbers.insert((stamp.session, stamp.number));
        }
        self.jobs.push(job);
    }

    pub(super) fn is_full(&self) -> bool {
        self.jobs.len() >= MAX_GROUP
    }

    /// Whether a session's write is in the group.
    pub(super) fn holds(&self, session: SessionId, number: u64) -> bool {
        self.numbers.contains(&(session, number))
    }

    /// Whether the command is a retry of one in the group.
    pub(super) fn repeats(&self, job: &QueuedJob) -> bool {
        job.request.stamp.as_ref().is_some_and(|stamp| self.holds(stamp.session, stamp.number))
    }
}

/// The slots that a task may read and write, first and last.
fn slots_of(job: &QueuedJob) -> (Slot, Slot) {
    match &job.request.op {
        Op::PartitionTask { slots, .. } => *slots,
        _ => (slot_of(job), slot_of(job)),
    }
}

/// The error for a cancelled task. It is stored for deduplication, so a late duplicate does not run either.
pub(super) fn cancelled(when: &str) -> Error {
    Error::new(Code::TaskCancelled, format!("the task was cancelled {when}"))
}

impl Run {
    /// Runs the group's tasks on the task threads, handling the outcomes of earlier batches meanwhile.
    pub(super) async fn run_tasks(
        &mut self,
        turn: &mut Turn,
        group: &mut TaskGroup,
        rest: &mut VecDeque<BoxedJob>,
    ) -> std::result::Result<(), Ended> {
        let group = std::mem::take(group);
        // Release the permit: user code can be slow and must not delay other partitions' batches.
        self.permit = None;
        let calls: Vec<TaskCall> = group.jobs.iter().filter_map(|job| self.task_call(job)).collect();
        let tasks = self.tasks.clone();
        let (has_room, locks) = (self.may_detach(), &self.transactions.locks);
        let may_detach = |call: &TaskCall| has_room && call.last_slot.is_none() && locks.may_lock(&[call.slot]);
        let may_detach = Vec::from_iter(calls.iter().map(may_detach));
        let mut running = tasks.run_until_slow(Arc::new(self.view.clone()), calls, &may_detach);
        let (mut leadership, term) = (self.group.leadership(), self.term);
        let mut deposed = pin!(async move { drop(leadership.wait_for(|now| !now.is_me || now.term != term).await) });
        let mut failed = false;
        let outcomes = loop {
            tokio::select! {
                biased;
                outcomes = &mut running => break Some(outcomes),
                // The results could not be committed, and callers should move to the new leader now.
                () = &mut deposed => break None,
                Some(verdict) = self.verdicts.next(), if !failed && !self.verdicts.is_empty() => {
                    failed = !self.settle(verdict);
                }
            }
        };
        drop(running);
        let Some(FirstOutcomes { outcomes, slow }) = outcomes.filter(|_| !failed) else {
            let turned = std::mem::take(turn);
            let waiting = turned.waiting.into_iter().chain(turned.reads).map(|waiting| waiting.job);
            self.unexecuted.extend(waiting.chain(group.jobs).chain(std::mem::take(rest)));
            if failed {
                return Err(Ended::ProposalFailed);
            }
            self.settle_ready();
            return Err(Ended::LeadershipLost);
        };
        let mut jobs = group.jobs.into_iter();
        let ran = outcomes.into_iter().zip(jobs.by_ref()).map(|(outcome, job)| (job, outcome));
        let (mut later, undone) = self.record_task_outcomes(turn, ran);
        if let Some((slow, job)) = slow.and_then(|slow| Some((slow, jobs.next()?))) {
            match slot_of(&job) {
                slot if undone.contains(&slot) => later.push(job),
                slot => self.detach(turn, job, vec![slot], slow.map(Finished::Task).boxed()),
            }
        }
        for job in later.into_iter().chain(jobs).rev() {
            rest.push_front(job);
        }
        Ok(())
    }

    /// Records the tasks' outcomes in order. Returns the tasks that must run again, because they may have seen
    /// rolled-back writes or the turn is full, and the slots of those writes.
    fn record_task_outcomes(
        &mut self,
        turn: &mut Turn,
        ran: impl Iterator<Item = (BoxedJob, TaskOutcome)>,
    ) -> (Vec<BoxedJob>, BTreeSet<Slot>) {
        let mut later = Vec::new();
        // Slots in which a task may have seen rolled-back writes.
        let mut undone: BTreeSet<Slot> = BTreeSet::new();
        for (job, outcome) in ran {
            let wrote: Vec<Slot> = outcome.writes.iter().map(|write| write.slot).collect();
            let (first, last) = slots_of(&job);
            if turn.bytes >= self.config.max_batch_bytes || undone.range(first..=last).next().is_some() {
                // The first task of a group is always decided, so each pass makes progress.
                undone.extend(wrote);
                undone.insert(slot_of(&job));
                later.push(job);
                continue;
            }
            let recorded = self.record_task(turn, job, outcome);
            if !recorded.accepted {
                undone.extend(wrote);
            }
            undone.extend(recorded.evicted);
        }
        (later, undone)
    }

    pub(super) fn record_task(&mut self, turn: &mut Turn, job: BoxedJob, outcome: TaskOutcome) -> Recorded {
        // Its previous write may have been refused while it ran, or its client may have given it up.
        let Some(job) = self.admit(turn, &TaskGroup::default(), job) else {
            return Recorded { accepted: false, evicted: Vec::new() };
        };
        count(&self.stats.tasks);
        let mut limited = Vec::new();
        let (body, writes) = match self.is_cancelled(&job) {
            true => (Err(cancelled("while it ran; its writes are undone")), Vec::new()),
            false => self.task_writes(outcome, &mut limited),
        };
        self.record(turn, job, body, writes, &limited)
    }

    fn task_call(&self, job: &QueuedJob) -> Option<TaskCall> {
        let (name, key, last_slot, payload) = match &job.request.op {
            Op::Task { name, key, payload, .. } => (name, key.clone(), None, payload),
            Op::PartitionTask { name, slots, payload, .. } => (name, Bytes::new(), Some(slots.1), payload),
            _ => return None,
        };
        Some(TaskCall {
            name: name.clone(),
            slot: slot_of(job),
            last_slot,
            affinity: job.request.affinity.clone(),
            key,
            payload: payload.clone(),
            // The request's remaining time decides only whether the task starts. An overrun is a permanent result and
            // must not depend on queueing time.
            deadline: self.config.task_deadline,
            now_ms: self.time.ms(),
        })
    }

    pub(super) fn is_cancelled(&self, job: &QueuedJob) -> bool {
        job.request.op.task_id().is_some_and(|id| self.cancelled.contains(id))
    }

    /// A task's writes as rows; `limited` gets the maps with limits among those it wrote to.
    fn task_writes(
        &mut self,
        outcome: TaskOutcome,
        limited: &mut Vec<MapDescriptor>,
    ) -> (Result<ReplyBody>, Vec<RowWrite>) {
        let mut writes = Vec::with_capacity(outcome.writes.len());
        for write in outcome.writes {
            let map = match self.maps.map(&write.map) {
                Some(map) => map,
                None => {
                    let what = format!("there is no map {:?}", write.map);
                    return (Err(Error::new(Code::NoSuchMap, what)), Vec::new());
                }
            };
            let checked = self.check_not_dropped(&map).and_then(|()| match &write.value {
                Some(value) => operations::check_entry(&map, &write.key, value),
                None => Ok(()),
            });
            if let Err(error) = checked {
                return (Err(error), Vec::new());
            }
            if map.options.is_limited() && limited.iter().all(|known| known.id != map.id) {
                limited.push(map.clone());
            }
            let revision = self.revision + 1;
            let row = rows::map_row(write.slot, map.id, &write.key);
            match write.value {
                Some(value) => {
                    let expires_ms = expires_at(self.view.now_ms(), None, &map.options);
                    writes.push(RowWrite::put(row, StoredValue { revision, value, expires_ms }.encode()));
                }
                None if self.view.contains(&row) => {
                    writes.push(RowWrite::remove(row, revision, RemovalCause::Deleted));
                }
                None => {}
            }
        }
        if !writes.is_empty() {
            self.revision += 1;
        }
        (outcome.answer.map(ReplyBody::Task), writes)
    }
}
