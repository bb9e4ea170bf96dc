//! The request type of the client, the router and the executor.
//!
//! [`Request`] and [`Op`] are released and cannot grow, so they are converted to [`Command`] and [`Operation`] at the
//! public entry points. New operations are variants of [`Operation`].

mod encoding;

use super::footprint::Footprint;
use super::redis::RedisBatch;
use super::table::TableOp;
use super::transaction::{self, Step, Transaction};
use super::{AckLevel, Op, ReadLevel, Request, SessionStamp, Slot, SlotSet, affinity_of, slot_of};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Any operation that a partition executes.
///
/// Between peers, a new variant is encoded under its own name. A peer that does not know the name answers
/// `ProtocolMismatch`, so send one only once the grid's format version includes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
// The derived functions cover the variants that are not skipped; `encoding` implements the traits with them.
#[serde(remote = "Self")]
pub enum Operation {
    /// An operation of the public API. Make it with `From`, which recognises Redis batches and transactions.
    #[serde(skip)]
    Basic(Op),
    /// A batch of Redis commands.
    #[serde(skip)]
    Redis(RedisBatch),
    /// An operation of SQL.
    Table(TableOp),
    /// A transaction over any entries.
    Transaction(Transaction),
    /// A message between the partitions of a transaction.
    Step(Step),
    /// A message of a split or merge. It is addressed to a group, and never follows its slot.
    Repartition(Step),
}

impl Operation {
    /// What the operation touches.
    #[inline(always)]
    pub fn footprint(&self) -> Footprint<'_> {
        match self {
            Operation::Basic(op) => op.footprint(),
            Operation::Redis(batch) => batch.footprint(),
            Operation::Table(op) => op.footprint(),
            Operation::Transaction(transaction) => transaction.footprint(),
            Operation::Step(step) => step.footprint(),
            Operation::Repartition(step) => Footprint { name: "repartition_step", ..step.footprint() },
        }
    }

    /// The same operation in the public API, if it has a form there.
    pub fn into_op(self) -> Option<Op> {
        match self {
            Operation::Basic(op) => Some(op),
            Operation::Redis(batch) => Some(batch.into_task()),
            Operation::Transaction(transaction) => Some(transaction.into_task()),
            Operation::Table(_) | Operation::Step(_) | Operation::Repartition(_) => None,
        }
    }

    /// Whether it only reads. A task may write and counts as a write.
    pub fn is_read(&self) -> bool {
        self.footprint().is_read()
    }

    /// Whether it can be sent again without a session.
    pub fn is_idempotent(&self) -> bool {
        matches!(self, Operation::Step(step) | Operation::Repartition(step) if !step.is_once) || self.is_read()
    }

    /// Whether it belongs to work that was admitted before, and so must not be shed.
    #[doc(hidden)]
    pub fn finishes_other_work(&self) -> bool {
        matches!(self, Operation::Step(_) | Operation::Repartition(_) | Operation::Basic(Op::Job { .. }))
    }

    /// Whether it runs user code in the executor's turn.
    pub fn is_task(&self) -> bool {
        self.footprint().is_task()
    }

    /// The map that it names.
    pub fn map(&self) -> Option<&str> {
        self.footprint().map
    }

    /// The id for cancellation, if any.
    pub fn task_id(&self) -> Option<u64> {
        match self {
            Operation::Basic(op) => op.task_id(),
            Operation::Redis(batch) => Some(batch.id).filter(|id| *id != 0),
            Operation::Table(_) | Operation::Transaction(_) | Operation::Step(_) | Operation::Repartition(_) => None,
        }
    }
}

impl From<Op> for Operation {
    #[inline]
    fn from(op: Op) -> Self {
        match &op {
            Op::Task { name, .. } if name == transaction::TASK => Transaction::recognise(op),
            _ => RedisBatch::recognise(op),
        }
    }
}

/// An operation with its options, as routed to the leader of its slot's partition. It is encoded like a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// An affinity that overrides each key's own for routing.
    pub affinity: Option<Bytes>,
    /// The operation.
    pub op: Operation,
    /// How fresh a read must be.
    pub read: ReadLevel,
    /// When a write is acknowledged.
    pub ack: AckLevel,
    /// The write's session stamp; `None` for reads, and for writes whose forwarding peer stamps them.
    pub stamp: Option<SessionStamp>,
    /// Milliseconds left until the deadline.
    pub deadline_ms: u32,
}

impl Command {
    /// A command with the default levels, without an affinity or a stamp.
    pub fn new(op: impl Into<Operation>, within: Duration) -> Self {
        Command {
            affinity: None,
            op: op.into(),
            read: ReadLevel::default(),
            ack: AckLevel::default(),
            stamp: None,
            deadline_ms: within.as_millis() as u32,
        }
    }

    /// An [`Op::Barrier`] for the partition of this slot, with a timeout.
    pub fn barrier(slot: Slot, within: Duration) -> Self {
        Command::new(Op::Barrier { slot }, within)
    }

    /// The slot of one of its keys: that of the command's affinity if set, otherwise that of the key.
    pub fn slot_of(&self, key: &[u8]) -> Slot {
        slot_of(self.affinity.as_deref().unwrap_or_else(|| affinity_of(key)))
    }

    /// The slots that it may write to.
    pub fn reach(&self) -> SlotSet {
        self.op.footprint().keys.reach(self.affinity.as_deref())
    }

    /// The same request in the public API, if its operation has a form there.
    pub fn into_request(self) -> Option<Request> {
        let Command { affinity, op, read, ack, stamp, deadline_ms } = self;
        Some(Request { affinity, op: op.into_op()?, read, ack, stamp, deadline_ms })
    }
}

impl From<Request> for Command {
    fn from(Request { affinity, op, read, ack, stamp, deadline_ms }: Request) -> Self {
        Command { affinity, op: op.into(), read, ack, stamp, deadline_ms }
    }
}
