//! A parent's side of a change: it copies its rows, lets its transactions end, and seals itself.

use super::{SEAL_ROW, message_of, not_in_change, reply, routes};
use crate::entry::RowWrite;
use crate::executor::BoxedJob;
use crate::executor::run::{Run, Waiting};
use crate::executor::turn::Turn;
use crate::repartition::{Copier, CopyState, End, Message, Parent, Part, Plan, Progress, Row, Sealed};
use crate::{Capture, ReplicaState, Standing, rows};
use bytes::Bytes;
use futures::channel::oneshot;
use futures::future::BoxFuture;
use keystead_base::clock::{Instant, ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_base::failpoint;
use keystead_base::planted::{Bug, planted};
use keystead_base::types::ReplyBody;
use keystead_transactions::Background;
use std::sync::Arc;
use std::time::Duration;

/// The rows that are read under one hold of the replica's lock.
const SCAN_BYTES: usize = 384 << 10;
/// A copy that its coordinator has not asked about for this long is given up.
const ABANDONED_AFTER: Duration = Duration::from_secs(10);

/// A copy that this run has begun.
pub(super) struct Copy {
    change: u64,
    state: Arc<CopyState>,
    _task: Background,
    /// Tells the task that the rows are final.
    sealed: Option<oneshot::Sender<End>>,
    ended: oneshot::Receiver<Result<()>>,
    outcome: Option<Result<()>>,
    asked: Instant,
    /// Until when no transaction may begin, and whether that holds for large commits too.
    drain: Option<(Instant, bool)>,
    /// The order to seal, which waits for the outcome.
    waiting: Option<BoxedJob>,
}

impl Copy {
    pub(super) fn brake(&self) -> Option<Duration> {
        Some(self.state.brake()).filter(|pause| !pause.is_zero() && !self._task.is_finished())
    }

    pub(super) fn is_abandoned(&self) -> bool {
        self.asked.elapsed() > ABANDONED_AFTER
    }

    /// Notes that the coordinator is alive. Fails if the copy has.
    fn renew(&mut self) -> Result<&mut Self> {
        self.asked = Instant::now();
        if self.outcome.is_none() {
            self.outcome = self.ended.try_recv().unwrap_or_else(|_| Some(Err(not_in_change())));
        }
        self.outcome.clone().unwrap_or(Ok(())).map(|()| self)
    }
}

/// Resolves once, when a copy has ended.
pub(super) async fn copied(copy: &mut Option<Copy>) {
    match copy.as_mut().filter(|copy| copy.outcome.is_none()) {
        Some(copy) => copy.outcome = Some((&mut copy.ended).await.unwrap_or_else(|_| Err(not_in_change()))),
        None => std::future::pending().await,
    }
}

struct Rows {
    own: Part,
    replica: Arc<ReplicaState>,
    capture: Capture,
}

impl Parent for Rows {
    fn scan(&self, after: Option<Bytes>) -> BoxFuture<'_, Result<(Vec<Row>, Option<Bytes>)>> {
        let replica = self.replica.clone();
        let scan = move || replica.scan_from(after.as_deref(), usize::MAX, SCAN_BYTES);
        Box::pin(async move {
            let (found, next) = run_on(&self.replica.threads, ThreadKind::Bulk, scan).await??;
            Ok((found.into_iter().map(|(row, value)| (row, Some(value))).collect(), next))
        })
    }

    fn changes(&self, min_bytes: usize) -> Result<Vec<Row>> {
        let behind = |_| Error::new(Code::ConditionFailed, "its rows change faster than they are copied");
        Ok(self.capture.take(min_bytes).map_err(behind)?.into_iter().collect())
    }

    fn for_child(&self, child: Part, row: &Row) -> Result<Option<Row>> {
        routes::for_child(self.own, child, row)
    }
}

impl Run {
    /// Executes a message of a change in an open partition.
    pub(in crate::executor) fn obey_change(&mut self, turn: &mut Turn, job: BoxedJob) {
        let body = match message_of(&job) {
            Some(Ok(Message::Copy(plan))) => self.copy(plan),
            Some(Ok(Message::Drain { change, lease, is_urgent })) => self.drain(change, lease, is_urgent),
            Some(Ok(Message::Seal(change))) => match self.copy_for(change).map(drop) {
                Ok(()) if self.transactions.is_drained() => return self.seal(turn, change, job),
                copying => copying.and_then(|()| reply(&None::<Sealed>)),
            },
            // The change is committed, so this is a late copy.
            Some(Ok(Message::Piece(_))) | None => Err(not_in_change()),
            Some(Err(error)) => Err(error),
        };
        self.answer(Waiting { job, body });
    }

    fn copy_for(&mut self, change: u64) -> Result<&mut Copy> {
        self.repartition.copy.as_mut().filter(|copy| copy.change == change).ok_or_else(not_in_change)?.renew()
    }

    fn copy(&mut self, plan: Plan) -> Result<ReplyBody> {
        let change = plan.change;
        // The number of a later change is higher.
        if self.repartition.copy.as_ref().is_none_or(|copy| copy.change < change) {
            self.repartition.copy = Some(self.begin_copy(plan)?);
        }
        reply(&Progress { is_close: self.copy_for(change)?.state.is_close() })
    }

    fn begin_copy(&self, plan: Plan) -> Result<Copy> {
        let own = plan.parents.iter().find(|parent| parent.id.group() == self.group.id());
        let (own, courier) = own.copied().zip(self.maps.courier()).ok_or_else(not_in_change)?;
        let capture = Capture::begin(&self.replica, |row| !routes::stays(row));
        let rows = Box::new(Rows { own, replica: self.replica.clone(), capture });
        let (change, state) = (plan.change, Arc::<CopyState>::default());
        let lead = Arc::default();
        self.repartition.lead.send_replace(Arc::downgrade(&lead));
        let copier = Copier { rows, courier, plan, sender: (own.id, self.run), state: state.clone(), lead };
        let ((sealed, is_sealed), (end, ended)) = (oneshot::channel(), oneshot::channel());
        let _task = Background::spawn(async move { drop(end.send(copier.run(is_sealed).await)) });
        let (sealed, asked) = (Some(sealed), Instant::now());
        Ok(Copy { change, state, _task, sealed, ended, outcome: None, asked, drain: None, waiting: None })
    }

    fn drain(&mut self, change: u64, lease: Duration, is_urgent: bool) -> Result<ReplyBody> {
        self.copy_for(change)?.drain = Some((Instant::now() + lease.min(ABANDONED_AFTER), is_urgent));
        // The requests for locks that wait here are refused too.
        self.transactions.locks.wake();
        reply(&(self.is_draining() && self.transactions.is_drained()))
    }

    /// Whether new transactions are refused. A large commit gets its turn first, since its parts are not copied.
    pub(in crate::executor) fn is_draining(&self) -> bool {
        let drain = self.repartition.copy.as_ref().and_then(|copy| copy.drain);
        drain.is_some_and(|(until, is_urgent)| Instant::now() < until && (is_urgent || !self.transactions.has_staged()))
    }

    /// Ends the turn and closes the port, so that the seal's batch is the last.
    fn seal(&mut self, turn: &mut Turn, change: u64, job: BoxedJob) {
        failpoint::reach("repartition-before-seal");
        let value = rows::encode_number(if planted(Bug::SealInMemory) { 0 } else { change });
        self.put(turn, RowWrite::put(Bytes::from_static(SEAL_ROW), value));
        self.repartition.standing = Standing::Sealed(change);
        self.commits.close();
        self.await_copy(job);
    }

    /// Has an order to seal answered when the children have all rows.
    pub(super) fn await_copy(&mut self, job: BoxedJob) {
        match &mut self.repartition.copy {
            Some(copy) => copy.waiting = Some(job),
            None => return self.answer(Waiting { job, body: Err(not_in_change()) }),
        }
        self.answer_seal();
    }

    /// Lets the copy send its last pieces. Every batch must have been applied.
    pub(super) fn finish_copy(&mut self) {
        if let Some(sealed) = self.repartition.copy.as_mut().and_then(|copy| copy.sealed.take()) {
            failpoint::reach("repartition-after-seal");
            let _ = sealed.send(End { time: self.time, revision: self.revision });
            if planted(Bug::OpenUndecided) {
                self.repartition.copy.iter_mut().for_each(|copy| copy.outcome = Some(Ok(())));
                self.answer_seal();
            }
        }
    }

    pub(super) fn answer_seal(&mut self) {
        let Some(copy) = &mut self.repartition.copy else { return };
        let Some((outcome, job)) = copy.outcome.clone().and_then(|outcome| Some((outcome, copy.waiting.take()?)))
        else {
            return;
        };
        let sealed = Sealed { revision: self.revision, bytes: self.replica.size().1 as u64 };
        self.answer(Waiting { job, body: outcome.and_then(|()| reply(&Some(sealed))) });
    }
}
