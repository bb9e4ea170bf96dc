//! The executor's part in transactions: which commands wait for locks, and the steps of the commit protocol of
//! `keystead-transactions`.

mod draft;
mod entries;
mod home;
mod marks;
mod participant;
mod slow;
mod snapshots;
mod tables;
mod task;
mod written;

pub(super) use draft::Draft;
pub(super) use home::Work;
pub(super) use slow::Finished;

use super::port::{Commit, Waiter};
use super::run::{Ended, Run, Waiting};
use super::turn::Turn;
use super::{BoxedJob, QueuedJob};
use crate::ReplicaState;
use crate::journal::Following;
use bytes::Bytes;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::{Bug, planted};
use keystead_base::types::footprint::Keys;
use keystead_base::types::table::{Action, TableOp};
use keystead_base::types::transaction::Step;
use keystead_base::types::{Op, ReplyBody, RunId, SessionId};
use keystead_transactions::limits::{ASK_AFTER, STUCK_AFTER};
use keystead_transactions::{Background, ClaimId, Held, Home, Links, Locks, Message, Needs, ask, decode, stored};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

/// How often a run with locks, attempts or decisions looks for those that are overdue.
const TICK: Duration = Duration::from_millis(100);

/// What waits for a lock.
pub(super) enum Parked {
    Job(BoxedJob),
    Commit(Box<Commit>, Waiter),
}

/// A run's state.
pub(super) struct Transactions {
    pub(super) locks: Locks<Parked>,
    pub(super) written: written::Written,
    pub(super) marks: marks::Marks,
    pub(super) slow: slow::Slow,
    snapshots: snapshots::Snapshots,
    staged: tables::Staged,
    hot_pages: super::redis::HotPages,
    pub(super) recent_scripts: Arc<super::redis::Recent>,
    /// The sessions and numbers of the waiting writes.
    waiting_stamps: BTreeSet<(SessionId, u64)>,
    /// Whether a pipeline's commit waits. It needs a batch of its own.
    has_parked_commit: bool,
    home: Arc<Home>,
    /// The running attempts by number, with the commands that they answer.
    attempts: BTreeMap<u64, (BoxedJob, Background)>,
    /// The numbers of those that have a session.
    stamps: BTreeMap<(SessionId, u64), u64>,
    /// The number of attempts so far.
    begun: u64,
    /// The decisions that have a row, each with the task that delivers it once it is committed.
    decisions: BTreeMap<ClaimId, Option<Background>>,
    /// Those without such a task, with the numbers of their batches.
    proposed: VecDeque<(u64, ClaimId, Step)>,
    /// Shared with the attempts that run tasks.
    locked_view: Arc<task::LockedView>,
    /// The partition's slots, once they are known.
    slots: Option<RangeInclusive<u16>>,
    next_tick: Instant,
}

impl Transactions {
    /// # Errors
    /// When a row cannot be read. Skipping it would lose a lock or a committed write.
    pub(super) fn rebuild(replica: &ReplicaState, run: RunId) -> Result<Self> {
        let (mut locks, mut decisions, mut proposed) = (Locks::default(), BTreeMap::new(), VecDeque::new());
        for (row, value) in replica.scan(stored::LOCKS, None, usize::MAX)? {
            let (slot, claim, token) = stored::read_lock(&row, &value)?;
            locks.lock(claim, Held::new(vec![slot], token, true));
        }
        for (_, message) in replica.scan(stored::DECISIONS, None, usize::MAX)? {
            let Message::Finish(finish) = decode(&message)? else {
                return Err(Error::new(Code::CorruptRow, "the row of a transaction's decision has another message"));
            };
            if !planted(Bug::ForgetDecision) {
                decisions.insert(finish.claim, None);
                proposed.push_back((
                    0,
                    finish.claim,
                    Step { slot: finish.slot, is_read: false, is_once: false, message },
                ));
            }
        }
        let ((attempts, stamps), home, next_tick) = (Default::default(), Home::new(run), Instant::now());
        let (has_parked_commit, begun, slots, locked_view) = (false, 0, None, Arc::default());
        Ok(Transactions {
            locks,
            written: Default::default(),
            marks: Default::default(),
            hot_pages: Default::default(),
            recent_scripts: Arc::default(),
            slow: Default::default(),
            snapshots: Default::default(),
            staged: tables::rebuild(replica)?,
            waiting_stamps: BTreeSet::new(),
            has_parked_commit,
            home,
            attempts,
            stamps,
            begun,
            decisions,
            proposed,
            locked_view,
            slots,
            next_tick,
        })
    }

    fn is_idle(&self) -> bool {
        self.locks.is_empty() && self.attempts.is_empty() && self.decisions.is_empty() && self.staged.is_empty()
    }

    /// Whether a seal would interrupt no transaction. Decisions move to the children.
    pub(super) fn is_drained(&self) -> bool {
        self.locks.is_empty() && self.attempts.is_empty()
    }

    /// Whether a large commit has stored parts here.
    pub(super) fn has_staged(&self) -> bool {
        !self.staged.is_empty()
    }

    /// Whether slow calls have finished and may write.
    #[inline]
    fn has_slow_results(&self) -> bool {
        !self.slow.finished.is_empty() && !self.snapshots.is_holding()
    }

    /// How long until the next tick, if there is anything to look after.
    pub(super) fn next_wake(&self) -> Option<Duration> {
        if self.has_slow_results() {
            return Some(Duration::ZERO);
        }
        let next = self.snapshots.next_end().into_iter().chain((!self.is_idle()).then_some(self.next_tick)).min();
        next.map(|next| next.saturating_duration_since(Instant::now()))
    }

    /// The commands that have had no effect and no reply.
    pub(super) fn into_jobs(mut self) -> impl Iterator<Item = BoxedJob> {
        let parked = self.locks.take_waiting().into_iter();
        let parked = parked.filter_map(|parked| if let Parked::Job(job) = parked { Some(job) } else { None });
        self.attempts.into_values().map(|(job, _)| job).chain(self.slow.jobs.into_values()).chain(parked)
    }
}

/// The slots that must be free for a command. Redis commands and transactions find theirs as they run.
fn needs_of(job: &QueuedJob) -> Option<Needs> {
    let slots =
        |keys: &mut dyn Iterator<Item = &Bytes>| Needs::Slots(keys.map(|key| job.request.slot_of(key)).collect());
    match &job.request.op {
        op if op.is_read() && planted(Bug::ReadThroughLock) => None,
        Op::Redis(_) | Op::Transaction(_) | Op::Step(_) | Op::Repartition(_) => None,
        Op::QuorumProbe { .. } => None,
        // These touch no entry, or only those of a map that has been dropped.
        Op::Job { .. } | Op::Forget { .. } => None,
        Op::Table(TableOp { action: Action::Reserve(..), .. }) => None,
        Op::Table(TableOp { action: Action::Change(_, changes), .. }) => {
            Some(slots(&mut changes.iter().map(|change| &change.key)))
        }
        op => match op.footprint().keys {
            Keys::Slot(_) | Keys::Partition(_) | Keys::Grid => Some(Needs::All),
            keys => Some(slots(&mut keys.iter())),
        },
    }
}

fn step_reply(content: &impl serde::Serialize) -> Result<ReplyBody> {
    Ok(ReplyBody::Step(keystead_transactions::encode(content)))
}

impl Run {
    /// The partition's slots.
    ///
    /// # Errors
    /// `NotReady` until the peer has the grid's metadata.
    pub(super) fn own_slots(&mut self) -> Result<RangeInclusive<u16>> {
        if self.transactions.slots.is_none() {
            self.transactions.slots = self.maps.slots_of(self.group.id());
        }
        self.transactions.slots.clone().ok_or_else(not_ready)
    }

    pub(super) fn is_in_locked_slot(&self, row: &[u8]) -> bool {
        self.transactions.locks.is_locked(stored::slot_of(row))
    }

    fn links(&self) -> Result<Arc<dyn Links>> {
        self.maps.links().ok_or_else(not_ready)
    }

    /// Returns the command unless it has to wait: for a snapshot's hold, for a lock, or for its session's previous write.
    #[inline]
    pub(super) fn unless_locked(&mut self, job: BoxedJob) -> Option<BoxedJob> {
        let Transactions { locks, stamps, waiting_stamps, snapshots, .. } = &self.transactions;
        if snapshots.is_holding() && !matches!(job.request.op, Op::Step(Step { is_read: true, .. })) {
            self.park(job, Needs::Slots(Vec::new()));
            return None;
        } else if locks.is_empty() && stamps.is_empty() {
            return Some(job);
        }
        let previous = job.request.stamp.as_ref().and_then(|stamp| Some((stamp.session, stamp.previous?)));
        let follows =
            previous.is_some_and(|previous| stamps.contains_key(&previous) || waiting_stamps.contains(&previous));
        let blocks = |needs: &Needs| match needs {
            Needs::All if job.request.op.is_read() => self.locks_hold_up_reads(),
            needs => locks.blocks(needs),
        };
        match needs_of(&job).filter(blocks) {
            Some(needs) => self.park(job, needs),
            None if follows => self.park(job, Needs::Slots(Vec::new())),
            None => return Some(job),
        }
        None
    }

    /// Queues a command until its slots may be free. As many can wait as fit into the mailbox.
    pub(super) fn park(&mut self, job: BoxedJob, needs: Needs) {
        if self.transactions.locks.waiting().len() < self.config.mailbox {
            self.transactions.waiting_stamps.extend(home::session_number(&job));
            return self.transactions.locks.wait(Parked::Job(job), needs);
        }
        super::answers::refuse(
            job,
            Error::new(Code::Overloaded, "too many commands wait for the locks of transactions"),
        );
    }

    /// Returns a pipeline's commit unless it has to wait for a hold or a lock.
    pub(super) fn commit_unless_locked(&mut self, commit: Commit, waiter: Waiter) -> Option<(Commit, Waiter)> {
        let is_held = self.transactions.snapshots.is_holding();
        if self.transactions.locks.is_empty() && !is_held {
            return Some((commit, waiter));
        }
        let slots = commit.maps.iter().flat_map(|(_, writes)| writes).map(|write| write.slot);
        // A new follower would have decided writes journaled, for which their log entry may have no room.
        let joins = commit.followers.iter().any(|(_, following)| matches!(following, Following::Join(..)));
        let needs = if commit.restored.is_empty() && !joins { Needs::Slots(slots.collect()) } else { Needs::All };
        if !self.transactions.locks.blocks(&needs) && !is_held {
            return Some((commit, waiter));
        }
        self.transactions.has_parked_commit = true;
        self.transactions.locks.wait(Parked::Commit(Box::new(commit), waiter), needs);
        None
    }

    /// After an unlock, puts the waiting commands in front of the newer ones. Returns false if the turn must end for that.
    #[inline]
    pub(super) fn resume_in_turn(&mut self, jobs: &mut VecDeque<BoxedJob>) -> bool {
        if self.transactions.locks.is_due() && !self.transactions.has_parked_commit {
            self.requeue(jobs);
        }
        !self.transactions.locks.is_due()
    }

    /// The same between turns, where pipelines can commit.
    pub(super) async fn resume(&mut self, backlog: &mut VecDeque<BoxedJob>) -> std::result::Result<(), Ended> {
        for (commit, waiter) in self.requeue(backlog).into_iter().rev() {
            // The successor of an instance that has gone may have read its rows already.
            if !waiter.is_closed() {
                self.take_commit(commit, waiter, false).await?;
            }
        }
        Ok(())
    }

    /// Returns the waiting commits, newest first.
    pub(super) fn requeue(&mut self, jobs: &mut VecDeque<BoxedJob>) -> Vec<(Commit, Waiter)> {
        let mut commits = Vec::new();
        self.transactions.has_parked_commit = false;
        self.transactions.waiting_stamps.clear();
        for parked in self.transactions.locks.take_waiting().into_iter().rev() {
            match parked {
                Parked::Job(job) => jobs.push_front(job),
                Parked::Commit(commit, waiter) => commits.push((*commit, waiter)),
            }
        }
        commits
    }

    /// Executes a message of the commit protocol.
    pub(super) fn execute_step(&mut self, turn: &mut Turn, job: BoxedJob) {
        let Op::Step(step) = &job.request.op else { return };
        match decode(&step.message) {
            Ok(Message::Lock(lock)) => self.lock(turn, job, lock),
            Ok(Message::Read(read)) => self.read_unlocked(turn, job, read),
            Ok(Message::Unchanged(slots, run, token)) => {
                turn.reads.push(Waiting { job, body: step_reply(&self.is_unchanged(&slots, run, token)) });
            }
            Ok(Message::Finish(finish)) => {
                let has_more = self.finish(turn, finish);
                // Like a read, this is answered once all that it has seen is committed. That covers a repeated message.
                turn.reads.push(Waiting { job, body: has_more.and_then(|has_more| step_reply(&has_more)) });
            }
            Ok(Message::Release(claim, time)) => {
                self.advance_time(time);
                self.unlock(turn, claim);
                self.answer(Waiting { job, body: step_reply(&()) });
            }
            Ok(Message::Ask(claim)) => {
                let waiting = Waiting { job, body: step_reply(&self.is_aborted(claim)) };
                if planted(Bug::DeposedAnswers) { self.answer(waiting) } else { turn.reads.push(waiting) }
            }
            Ok(Message::Decide(run, attempt)) => {
                if run == self.run {
                    self.decide(turn, attempt);
                }
                self.answer(Waiting { job, body: step_reply(&()) });
            }
            Ok(Message::Look(look)) => self.look(turn, job, *look),
            Ok(Message::Snapshot(id, order)) => self.obey(turn, job, id, order),
            Ok(Message::Stage { id, number, part, frees }) => self.stage(turn, job, (id, number), (&part, frees)),
            Ok(Message::Discard(id)) => {
                self.discard(turn, id);
                self.links().iter().for_each(|links| self.transactions.home.release_suspended(id, &**links));
                turn.reads.push(Waiting { job, body: step_reply(&()) });
            }
            Ok(Message::Commit(commit)) => self.coordinate(job, Work::Tables(commit)),
            Ok(Message::Seal(claims)) => {
                self.transactions.home.seal(claims);
                self.answer(Waiting { job, body: step_reply(&()) });
            }
            Ok(Message::Check(check)) => {
                let body = self.check_share(turn, *check).and_then(|verdict| step_reply(&verdict));
                turn.reads.push(Waiting { job, body });
            }
            Err(error) => self.answer(Waiting { job, body: Err(error) }),
        }
    }

    /// Looks after what is overdue. Called in every turn.
    pub(super) fn tend_transactions(&mut self, turn: &mut Turn) {
        if self.transactions.is_idle() && self.transactions.snapshots.is_empty() {
            return;
        }
        let now = Instant::now();
        self.end_snapshots(now);
        if now < self.transactions.next_tick {
            return;
        }
        self.transactions.next_tick = now + TICK;
        self.deliver_decisions();
        self.delete_delivered(turn);
        self.drop_failed_attempts();
        self.expire_staged(turn);
        let links = self.links();
        let Transactions { locks, slow, .. } = &mut self.transactions;
        let is_overdue = |held: &Held| held.asking.is_none() && held.since + ASK_AFTER <= now;
        for (claim, held) in locks.all_held().filter(|(claim, held)| is_overdue(held) && !slow.jobs.contains_key(claim))
        {
            held.asking = links.as_ref().ok().map(|links| Background::spawn(ask(links.clone(), *claim, held.slots[0])));
        }
        locks.note_stuck(|since| since + STUCK_AFTER <= now);
        let is_abandoned =
            |parked: &Parked| matches!(parked, Parked::Job(job) if job.reply.is_closed() || job.expires <= now);
        if locks.waiting().iter().any(is_abandoned) {
            locks.wake();
        }
    }
}

fn not_ready() -> Error {
    Error::new(Code::NotReady, "this peer does not know its grid's partitions yet")
}
