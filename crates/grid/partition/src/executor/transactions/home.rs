//! The home's side of a transaction that needs locks: it starts the attempt, commits its result, and delivers the
//! decisions.

use super::entries::Plan;
use super::task::TaskPlan;
use crate::entry::RowWrite;
use crate::executor::redis::Spanning;
use crate::executor::run::{Run, Waiting};
use crate::executor::tasks::TaskGroup;
use crate::executor::turn::{Turn, slot_of};
use crate::executor::{BoxedJob, answers};
use crate::state::expiry::is_expired;
use crate::state::indexes::Indexes;
use bytes::Bytes;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::{Bug, planted};
use keystead_base::types::{HybridTime, MapDescriptor, ReplyBody, SessionId, Slot};
use keystead_transactions::limits::{ATTEMPT_TIME, MAX_ATTEMPTS};
use keystead_transactions::tables::Commit;
use keystead_transactions::{Attempt, Background, ClaimId, Decided, Fetched, Finish, Message, Writes, deliver, stored};

/// What an attempt runs.
pub(in crate::executor) enum Work {
    Entries(Plan),
    Task(Box<TaskPlan>),
    Redis(Spanning),
    Tables(Box<Commit>),
}

impl Work {
    fn maps(&self) -> Vec<MapDescriptor> {
        match self {
            Work::Entries(plan) => plan.maps.clone(),
            Work::Task(task) => task.plan.maps.clone(),
            Work::Redis(batch) => vec![batch.map.clone()],
            Work::Tables(commit) => commit.maps.0.clone(),
        }
    }

    async fn run_once(&self, attempt: &mut Attempt) -> Result<(ReplyBody, Vec<Writes>)> {
        match self {
            Work::Entries(plan) => plan.run(attempt).await,
            Work::Task(task) => task.run(attempt).await,
            Work::Redis(batch) => batch.run(attempt).await,
            Work::Tables(commit) => {
                let (outcome, writes) = super::tables::commit(commit, attempt).await?;
                Ok((super::step_reply(&outcome)?, Vec::from_iter(writes)))
            }
        }
    }

    async fn run(&self, attempt: &mut Attempt, only_reads: bool) -> Result<(ReplyBody, Vec<Writes>)> {
        if only_reads {
            attempt.begin_unlocked();
            let result = Box::pin(self.run_once(attempt)).await;
            let is_unavailable = result.as_ref().is_err_and(|error| error.code.may_pass());
            if is_unavailable || attempt.end_unlocked(expired_slots(attempt.fetched()).is_empty()).await {
                return result;
            }
        }
        Box::pin(self.run_once(attempt)).await
    }
}

/// The slots with entries that have expired at the attempt's time, but had not at their partitions'.
fn expired_slots(fetched: &Fetched) -> Vec<Slot> {
    let has_expired = |row: &Bytes, value: &Bytes| is_expired(Indexes::expiry_of(row, value), fetched.time.ms());
    let expired =
        fetched.rows.iter().filter(|(row, value)| value.as_ref().is_some_and(|value| has_expired(row, value)));
    expired.map(|(row, _)| stored::slot_of(row)).collect()
}

pub(super) fn session_number(job: &BoxedJob) -> Option<(SessionId, u64)> {
    job.request.stamp.as_ref().filter(|_| !job.request.op.is_read()).map(|stamp| (stamp.session, stamp.number))
}

impl Run {
    /// Starts an attempt that will answer the command.
    pub(in crate::executor) fn coordinate(&mut self, mut job: BoxedJob, work: Work) {
        let links = match self.links() {
            Ok(links) => links,
            Err(error) => return answers::refuse(job, error),
        };
        let (is_draining, state) = (self.is_draining(), &mut self.transactions);
        let running = session_number(&job).and_then(|number| state.stamps.get(&number));
        if let Some((earlier, _)) = running.and_then(|number| state.attempts.get_mut(number)) {
            // A retry takes over the attempt, so that a slow one is not begun again and again.
            job.flown |= earlier.flown;
            let earlier = std::mem::replace(earlier, job);
            let error = Error::new(Code::OutcomeUnknown, "the transaction was sent again while it ran");
            return earlier.reply.deliver(Err(error), earlier.request);
        } else if state.attempts.len() >= MAX_ATTEMPTS {
            return answers::refuse(job, Error::new(Code::Overloaded, "the partition runs too many transactions"));
        } else if is_draining {
            return answers::refuse(job, Error::new(Code::NotReady, "the partition is being split or merged"));
        }
        state.begun += 1;
        state.stamps.extend(session_number(&job).map(|number| (number, state.begun)));
        let mut attempt = Attempt::new(links, state.home.clone(), (slot_of(&job), state.begun), work.maps(), self.time);
        let only_reads = job.request.op.is_read();
        let task = Background::spawn(async move {
            let late = |_| {
                let what = format!("the transaction ran longer than {} s; nothing was written", ATTEMPT_TIME.as_secs());
                Err(Error::new(Code::Overloaded, what).remedy("divide it, or give its keys a common {tag}"))
            };
            let result = clock::timeout(ATTEMPT_TIME, work.run(&mut attempt, only_reads)).await.unwrap_or_else(late);
            let expired = expired_slots(attempt.fetched());
            attempt.decide(result, &expired).await;
        });
        state.attempts.insert(state.begun, (job, task));
    }

    fn end_attempt(&mut self, number: u64) -> Option<BoxedJob> {
        let (job, _) = self.transactions.attempts.remove(&number)?;
        session_number(&job).and_then(|number| self.transactions.stamps.remove(&number));
        if !self.transactions.waiting_stamps.is_empty() {
            self.transactions.locks.wake();
        }
        Some(job)
    }

    /// Refuses the commands of the attempts whose results have not reached the executor.
    pub(super) fn drop_failed_attempts(&mut self) {
        let ended = self.transactions.attempts.iter().filter(|(_, (_, task))| task.is_finished());
        for number in Vec::from_iter(ended.map(|(number, _)| *number)) {
            if let Some(job) = self.end_attempt(number) {
                answers::refuse(
                    job,
                    Error::new(Code::Overloaded, "the transaction's partition could not commit it in time"),
                );
            }
        }
    }

    /// Adds an attempt's result to the turn: the reply, the writes to this partition, and decisions for the others.
    pub(super) fn decide(&mut self, turn: &mut Turn, number: u64) {
        let Ok(links) = self.links() else { return };
        let Some(Decided { mut reply, mut time, claims }) = self.transactions.home.take_decided(number) else { return };
        // The client may have given the write up meanwhile, and gone on to write the same keys.
        let job = self.end_attempt(number).filter(|job| !job.reply.is_closed() && job.expires > Instant::now());
        let job = job.and_then(|job| self.admit(turn, &TaskGroup::default(), job));
        if let Err(error) = self.check_time(time) {
            (reply, time) = (Err(error), HybridTime::default());
        }
        self.advance_time(time);
        let commits = job.is_some() && reply.is_ok();
        for (claim, writes) in claims {
            let token = claim.token.filter(|_| commits && !writes.is_empty());
            let finish = token.map(|token| Finish { claim: claim.id, slot: claim.slot, token, time, writes });
            match (finish, self.transactions.locks.held(claim.id).is_some()) {
                (Some(finish), true) if finish.is_staged() => {
                    self.store_lock(turn, claim.id);
                    self.put_decision(turn, finish);
                }
                (Some(finish), true) => {
                    if let Err(error) = self.finish(turn, finish) {
                        tracing::error!(%error, "a table misses rows of a transaction");
                        self.unlock(turn, claim.id);
                    }
                }
                (None, true) => self.unlock(turn, claim.id),
                (Some(finish), false) => self.put_decision(turn, finish),
                // The transaction has its place in the order now, so what it has only read is free.
                (None, false) => claim.release(&*links, time),
            }
        }
        let Some(job) = job else { return };
        match job.request.stamp.is_none() && !job.request.op.is_read() {
            // Without a session, only its batch tells that it has written.
            true => turn.waiting.push(Waiting { job, body: reply }),
            false => drop(self.record(turn, job, reply, Vec::new(), &[])),
        }
    }

    fn put_decision(&mut self, turn: &mut Turn, finish: Finish) {
        let (claim, slot) = (finish.claim, finish.slot);
        let step = Message::Finish(finish).to(slot);
        self.put(turn, RowWrite::put(stored::decision_row(claim), step.message.clone()));
        self.transactions.decisions.insert(claim, None);
        self.transactions.proposed.push_back((self.next, claim, step));
    }

    /// The answer to a participant. A claim of an earlier run has no decision unless this run has found one, because the
    /// fence refuses that run's batches.
    pub(super) fn is_aborted(&self, claim: ClaimId) -> bool {
        let decision = self.transactions.decisions.get(&claim);
        let is_decided = decision.is_some_and(|delivery| delivery.is_some() || !planted(Bug::IgnoreProposed));
        !is_decided && !self.transactions.home.is_running(claim)
    }

    /// Starts to deliver the decisions whose batches have taken effect.
    pub(in crate::executor) fn deliver_decisions(&mut self) {
        while self.repartition.is_open()
            && self.transactions.proposed.front().is_some_and(|(batch, ..)| *batch <= self.effective)
            && let Ok(links) = self.links()
            && let Some((_, claim, step)) = self.transactions.proposed.pop_front()
        {
            let home = self.transactions.home.clone();
            let delivery = Background::spawn(async move {
                deliver(links, step).await;
                home.note_delivered(claim);
            });
            self.transactions.decisions.insert(claim, Some(delivery));
        }
    }

    /// Deletes the decisions that their participants have committed.
    pub(in crate::executor) fn delete_delivered(&mut self, turn: &mut Turn) {
        if self.transactions.decisions.is_empty() {
            return;
        }
        for claim in self.transactions.home.take_delivered() {
            self.transactions.decisions.remove(&claim);
            self.put(turn, RowWrite::drop(stored::decision_row(claim)));
        }
    }
}
