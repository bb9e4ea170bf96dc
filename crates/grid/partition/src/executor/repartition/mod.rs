//! The executor's part in the splits and merges of `keystead-repartition`.
//!
//! Whether a partition serves follows from the metadata and from the last seal in its rows. A partition that does not
//! serve keeps its commands: it runs them in a new run when it opens, and refuses them when it is retired.
//!
//! | table | row | value |
//! |---|---|---|
//! | 24 | partition-wide, 24, slots, an ancestor's id, one of that ancestor's rows | see [`inherited`] |
//! | 25 | partition-wide, 25, 1 | the number of the last change that has sealed the partition |
//! | 25 | partition-wide, 25, 2 | a child's [`Filling`] |

mod child;
mod inherited;
mod parent;
mod routes;

use super::run::{Ended, Run, Waiting};
use super::turn::{Turn, own_rows};
use super::{BoxedJob, ExecutorParts, answers};
use crate::repartition::{Filling, Message, StepLead, decode, encode};
use crate::{Standing, rows};
use futures::StreamExt;
use inherited::Inherited;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::{Bug, planted};
use keystead_base::types::table::{Action, Pushed, TableOp};
use keystead_base::types::{Op, ReplyBody, Request, SlotRange};
use keystead_raft::Leadership;
use parent::Copy;
use std::collections::VecDeque;
use std::sync::Weak;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

const SEAL_ROW: &[u8] = &[0xFF, 0xFF, 25, 1];
const FILLING_ROW: &[u8] = &[0xFF, 0xFF, 25, 2];

/// A run's state.
pub(super) struct Repartition {
    standing: Standing,
    is_child: bool,
    /// An open child without a revision, as after a forced recovery from nothing. Its replicas look unfilled.
    is_blank: bool,
    pub(super) inherited: Inherited,
    filling: Filling,
    copy: Option<Copy>,
    /// That of the last copy.
    pub(super) lead: watch::Sender<Weak<StepLead>>,
    /// The batch before which the run has last paused.
    braked_before: u64,
}

impl Repartition {
    /// # Errors
    /// When a row cannot be read. Skipping it could let two partitions serve a slot, or a write run twice.
    pub(super) fn rebuild(parts: &ExecutorParts) -> Result<Self> {
        let (replica, group) = (&parts.replica, parts.group.id());
        let unreadable = || Error::new(Code::CorruptRow, "the row of a partition's seal cannot be read");
        let seal =
            replica.get(SEAL_ROW)?.map(|value| rows::decode_number(&value).ok_or_else(unreadable)).transpose()?;
        let (standing, is_child) = (parts.maps.standing(group, seal), parts.maps.is_child(group));
        let is_open = standing == Standing::Open;
        Ok(Repartition {
            standing,
            is_child,
            is_blank: is_open && is_child && !replica.is_filled(),
            inherited: match is_open && !planted(Bug::DropSessions) {
                true => Inherited::rebuild(replica, parts.config.sessions)?,
                false => Inherited::default(),
            },
            filling: replica.get(FILLING_ROW)?.map_or(Ok(Filling::default()), |value| decode(&value))?,
            copy: None,
            lead: watch::Sender::default(),
            braked_before: 0,
        })
    }

    #[inline]
    pub(super) fn is_open(&self) -> bool {
        self.standing == Standing::Open
    }

    pub(super) fn is_filling(&self) -> bool {
        self.standing == Standing::Filling
    }

    pub(super) fn is_blank(&self) -> bool {
        self.is_blank
    }

    /// The pause that lets a copy catch up, once before each batch.
    #[inline]
    pub(super) fn take_brake(&mut self, next: u64) -> Option<Duration> {
        let pause = self.copy.as_ref()?.brake()?;
        (std::mem::replace(&mut self.braked_before, next) != next).then_some(pause)
    }
}

fn reply(content: &impl serde::Serialize) -> Result<ReplyBody> {
    Ok(ReplyBody::Step(encode(content)))
}

fn message_of(job: &BoxedJob) -> Option<Result<Message>> {
    if let Op::Repartition(step) = &job.request.op { Some(decode(&step.message)) } else { None }
}

fn not_in_change() -> Error {
    Error::new(Code::ConditionFailed, "it has had another leader during the copy")
}

impl Run {
    /// Whether the partition has exactly these slots.
    pub(super) fn has_slots(&mut self, slots: SlotRange) -> bool {
        self.own_slots().is_ok_and(|own| own == slots.numbers())
    }

    /// Refuses a request that SQL has made for a partition which this one replaces. The error is stored, so the sender
    /// may divide the request again.
    #[inline]
    pub(super) fn check_division(&self, request: &Request) -> Result<()> {
        let Op::Table(TableOp { action, .. }) = &request.op else { return Ok(()) };
        let own = self.repartition.is_child.then(|| self.maps.slots_of(self.group.id())).flatten();
        let fits = |own: SlotRange| match action {
            Action::Change(_, changes) => changes.iter().all(|change| own.contains(request.slot_of(&change.key))),
            Action::Find(slots, _) => *slots == own,
            Action::Push(_, Pushed::Put((first, last), ..)) => (*first, *last) == (own.first, own.last),
            _ => true,
        };
        match own.is_none_or(|own| fits(own.into())) {
            true => Ok(()),
            false => {
                Err(Error::new(Code::CrossSlot, "the rows' partition has been split or merged").remedy("try again"))
            }
        }
    }

    /// Called in every turn.
    #[inline]
    pub(super) fn tend_repartition(&mut self, turn: &mut Turn) {
        if std::mem::take(&mut self.repartition.is_blank) {
            own_rows(self.time, self.revision).into_iter().for_each(|write| self.put(turn, write));
        }
        self.repartition.copy.take_if(|copy| copy.is_abandoned());
        self.expire_inherited(turn);
    }

    /// Serves only the messages of a change, until the partition opens or the run ends.
    pub(super) async fn drive_closed(
        &mut self,
        jobs: &mut mpsc::Receiver<BoxedJob>,
        backlog: &mut VecDeque<BoxedJob>,
        leadership: &mut watch::Receiver<Leadership>,
    ) -> Ended {
        (self.permit, self.pending_permit) = (None, None);
        while self.commits.try_recv().is_ok() {}
        drop(self.requeue(backlog));
        // Subscribed before the first look, so that no change is missed.
        let (mut metadata, mut arrived) = (self.maps.changes(), std::mem::take(backlog));
        let ended = 'run: loop {
            let seal = if let Standing::Sealed(change) = self.repartition.standing { Some(change) } else { None };
            match self.maps.standing(self.group.id(), seal) {
                Standing::Open if self.verdicts.is_empty() => break Ended::Opened,
                Standing::Retired if self.repartition.standing != Standing::Retired => {
                    (self.repartition.standing, self.repartition.copy) = (Standing::Retired, None);
                    arrived = std::mem::take(backlog).into_iter().chain(arrived).collect();
                }
                _ => {}
            }
            while let Some(job) = arrived.pop_front() {
                if let Err(ended) = self.take_while_closed(job, backlog).await {
                    break 'run ended;
                }
            }
            if self.reads.wants_round() {
                self.begin_read_round(Duration::ZERO);
            }
            if self.verdicts.is_empty() {
                self.finish_copy();
            }
            tokio::select! {
                biased;
                changed = leadership.changed() => {
                    let now = *leadership.borrow_and_update();
                    if changed.is_err() || !now.is_me || now.term != self.term {
                        self.settle_ready();
                        break Ended::LeadershipLost;
                    }
                }
                Some(verdict) = self.verdicts.next(), if !self.verdicts.is_empty() => {
                    if !self.settle(verdict) {
                        break Ended::ProposalFailed;
                    }
                }
                confirmed = self.reads.round(), if self.reads.round_runs() => {
                    if !self.read_round_ended(confirmed) {
                        break Ended::LeadershipLost;
                    }
                }
                () = parent::copied(&mut self.repartition.copy) => self.answer_seal(),
                () = changed(&mut metadata) => {}
                job = jobs.recv() => match job {
                    Some(job) => arrived.push_back(job),
                    None => break Ended::Closed,
                },
            }
        };
        backlog.extend(arrived);
        ended
    }

    async fn take_while_closed(
        &mut self,
        job: BoxedJob,
        held: &mut VecDeque<BoxedJob>,
    ) -> std::result::Result<(), Ended> {
        match (self.repartition.standing, message_of(&job)) {
            (Standing::Retired, _) => {
                answers::refuse(job, Error::new(Code::NotLeader, "the partition has been split or merged"));
            }
            (_, Some(Err(error))) => self.answer(Waiting { job, body: Err(error) }),
            (Standing::Filling, Some(Ok(Message::Piece(piece)))) => return self.fill(job, piece).await,
            (Standing::Sealed(seal), Some(Ok(Message::Seal(change)))) if seal == change => self.await_copy(job),
            (Standing::Sealed(_), None) if planted(Bug::ReadSealed) && matches!(job.request.op, Op::Get { .. }) => {
                let mut turn = Turn::default();
                self.execute(&mut turn, job);
                turn.reads.into_iter().for_each(|read| self.answer(read));
            }
            _ => {
                if held.len() >= self.config.mailbox {
                    let now = Instant::now();
                    held.retain(|job| !job.reply.is_closed() && job.expires > now);
                }
                match held.len() < self.config.mailbox {
                    true => held.push_back(job),
                    false => {
                        answers::refuse(job, Error::new(Code::Overloaded, "the partition is being split or merged"))
                    }
                }
            }
        }
        Ok(())
    }
}

async fn changed(metadata: &mut Option<watch::Receiver<()>>) {
    let has_changed = match metadata {
        Some(metadata) => metadata.changed().await.is_ok(),
        None => false,
    };
    if !has_changed {
        std::future::pending().await
    }
}
