//! The request type of the client, the router and the executor: an operation and its options.

use super::redis::RedisBatch;
use super::table::TableOp;
use super::transaction::{Step, Transaction};
use super::{
    Cursor, HybridTime, JobId, JobStep, MapId, NumberRange, SessionId, Slot, SlotSet, Value, ValueCodec, affinity_of,
    slot_of,
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadLevel {
    /// Sees every write acknowledged before the read began.
    #[default]
    Linearizable,
    /// Served from the contacted replica's applied state, whose index is in the reply.
    Local,
}

/// When a write is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum AckLevel {
    /// On disk at a quorum of the partition's replicas.
    #[default]
    MajorityFsync,
    /// The leader has it; it may be lost.
    Accepted,
}

/// A condition on the current entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// No condition.
    #[default]
    Always,
    /// There is no entry.
    Absent,
    /// There is an entry, whatever it holds.
    Present,
    /// The entry's value is exactly this (codec and bytes).
    Value(Value),
    /// The entry's revision is exactly this.
    Revision(u64),
}

/// A task's payload or result: bytes with their codec.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskPayload {
    /// `Msgpack` or `Json`.
    pub codec: ValueCodec,
    /// The encoded payload.
    pub data: Bytes,
}

/// An operation that a partition executes. Keys are the encoded key bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Op {
    /// Reads one entry.
    Get {
        /// The map.
        map: String,
        /// The key.
        key: Bytes,
    },
    /// Reads several entries of one partition; answers in the keys' order.
    GetMany {
        /// The map.
        map: String,
        /// The keys; all of one partition.
        keys: Vec<Bytes>,
    },
    /// Writes one entry if the condition holds.
    Put {
        /// The map.
        map: String,
        /// The key.
        key: Bytes,
        /// The new value.
        value: Value,
        /// The condition on the current entry.
        condition: Condition,
        /// Whether the reply carries the entry that was there before.
        #[serde(default)]
        previous: bool,
        /// Time to live in milliseconds; 0: no expiry; `None`: the map's default.
        #[serde(default)]
        ttl_ms: Option<u64>,
    },
    /// Gives an entry a new time to live, and keeps its value. A write: it has a revision.
    Touch {
        /// The map.
        map: String,
        /// The key.
        key: Bytes,
        /// Time to live from now, in milliseconds; 0: no expiry; `None`: the map's default.
        ttl_ms: Option<u64>,
    },
    /// Writes several entries of one partition. Within one log entry: atomic.
    PutMany {
        /// The map.
        map: String,
        /// The entries; all of one partition.
        entries: Vec<(Bytes, Value)>,
    },
    /// Deletes one entry if the condition holds.
    Delete {
        /// The map.
        map: String,
        /// The key.
        key: Bytes,
        /// The condition on the current entry.
        #[serde(default)]
        condition: Condition,
        /// Whether the reply carries the entry that was there.
        #[serde(default)]
        previous: bool,
    },
    /// Adds to a number (`i64`, or utf8 that holds a decimal); a missing entry counts as 0.
    Increment {
        /// The map.
        map: String,
        /// The key.
        key: Bytes,
        /// What to add.
        delta: i64,
    },
    /// Writes several entries of one slot atomically, in one log entry, if all checks hold.
    Transact {
        /// The map.
        map: String,
        /// What must hold: key and condition.
        checks: Vec<(Bytes, Condition)>,
        /// What to write: key and value; `None` deletes.
        writes: Vec<(Bytes, Option<Value>)>,
    },
    /// Reads a page of a map's entries, by partition, slot and key. A page is a consistent snapshot of each partition
    /// it touches; different pages are not consistent with each other.
    Scan {
        /// The map.
        map: String,
        /// The key prefix; empty for all keys.
        prefix: Bytes,
        /// Where the last page ended; `None` starts at the beginning.
        from: Option<Cursor>,
        /// The last slot to scan.
        until: Slot,
        /// The maximum number of entries in the page.
        limit: u32,
        /// Bytes of keys and values at which the page is full.
        max_bytes: u32,
    },
    /// Counts a map's entries and their bytes.
    Size {
        /// The map.
        map: String,
        /// Only in the partition that holds this slot; `None` in all.
        slot: Option<Slot>,
    },
    /// Deletes a map's entries, some at a time, in the order of a scan.
    Clear {
        /// The map.
        map: String,
        /// Where the last step ended; `None` starts at the beginning.
        from: Option<Cursor>,
        /// The last slot to clear.
        until: Slot,
        /// The maximum number of entries to delete.
        limit: u32,
    },
    /// Cleans up a dropped map in the slot's partition: blocks further writes to it and deletes some of its entries.
    /// Between peers only.
    Forget {
        /// The dropped map.
        map: MapId,
        /// A slot of the partition.
        slot: Slot,
        /// The maximum number of entries to delete.
        limit: u32,
    },
    /// Runs a registered task on the leader of the key's partition.
    Task {
        /// The task's registered name.
        name: String,
        /// The key that decides where it runs, and its slot.
        key: Bytes,
        /// The handler's input.
        payload: TaskPayload,
        /// The id for cancellation; 0 if it cannot be cancelled.
        id: u64,
    },
    /// An empty linearizable read. Returns the leader's revision once it has applied all previously acknowledged
    /// writes.
    Barrier {
        /// A slot of the partition.
        slot: Slot,
    },
    /// As [`Op::Barrier`], but it only proves that the partition has a quorum, and so waits for no lock. Between peers
    /// only.
    QuorumProbe {
        /// A slot of the partition.
        slot: Slot,
    },
    /// A lifecycle step of one background task, or of all in a partition.
    Job {
        /// A slot of the partition: the job's own.
        slot: Slot,
        /// The job; 0 for steps that concern all.
        id: JobId,
        /// The step.
        step: JobStep,
    },
    /// Runs a registered partition task on a whole partition.
    PartitionTask {
        /// The task's registered name.
        name: String,
        /// The partition's first and last slot: where it runs, and what it may touch.
        slots: (Slot, Slot),
        /// The handler's input.
        payload: TaskPayload,
        /// The id for cancellation; 0 if it cannot be cancelled.
        id: u64,
    },
    /// A transaction over any entries.
    Transaction(Transaction),
    /// A batch of Redis commands.
    Redis(RedisBatch),
    /// An operation on a SQL table. Between peers only.
    Table(TableOp),
    /// A message between the partitions of a transaction.
    Step(Step),
    /// A message of a split or merge. It is addressed to a group, and never follows its slot.
    Repartition(Step),
}

/// Identifies a write so that retries are deduplicated (Raft dissertation, 6.3).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionStamp {
    /// The client's session.
    pub session: SessionId,
    /// The write's number within the session, from 1.
    pub number: u64,
    /// The lowest number the client still waits for: answers below it may be forgotten, and a write below it
    /// that comes late is refused.
    pub lowest_unanswered: u64,
    /// The number of the session's previous write to the same slot, if that is still unanswered.
    pub previous: Option<u64>,
    /// The grid's time, as the client knew it, when the write was first sent. For an unknown session, a partition
    /// executes only writes first sent after it last evicted a session.
    pub first_sent: HybridTime,
    /// Ranges of earlier numbers, above the lowest unanswered one, that the client no longer waits for. They include
    /// its abandoned writes to the same slots, which are refused if they arrive late.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub given_up: Vec<NumberRange>,
}

/// A request, as routed to the leader of its slot's partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// An affinity that overrides each key's own for routing.
    pub affinity: Option<Bytes>,
    /// The operation.
    pub op: Op,
    /// How fresh a read must be.
    pub read: ReadLevel,
    /// When a write is acknowledged.
    pub ack: AckLevel,
    /// The write's session stamp; `None` for reads, and for writes whose forwarding peer stamps them.
    pub stamp: Option<SessionStamp>,
    /// Milliseconds left until the deadline.
    pub deadline_ms: u32,
}

impl Request {
    /// A request with the default levels, without an affinity or a stamp.
    pub fn new(op: Op, within: Duration) -> Self {
        Request {
            affinity: None,
            op,
            read: ReadLevel::default(),
            ack: AckLevel::default(),
            stamp: None,
            deadline_ms: within.as_millis() as u32,
        }
    }

    /// An [`Op::Barrier`] for the partition of this slot, with a timeout.
    pub fn barrier(slot: Slot, within: Duration) -> Self {
        Request::new(Op::Barrier { slot }, within)
    }

    /// The slot of one of its keys: that of the request's affinity if set, otherwise that of the key.
    pub fn slot_of(&self, key: &[u8]) -> Slot {
        slot_of(self.affinity.as_deref().unwrap_or_else(|| affinity_of(key)))
    }

    /// The slots that it may write to.
    pub fn reach(&self) -> SlotSet {
        self.op.footprint().keys.reach(self.affinity.as_deref())
    }
}

/// The routing target of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target<'a> {
    /// The key's affinity, or the one that the caller named.
    Key(&'a Bytes),
    /// The partition that holds this slot.
    Slot(Slot),
    /// Several partitions: any peer accepts it and queries each of them.
    Grid,
    /// No target: the operation has no key.
    Nowhere,
}

impl Op {
    /// The operation's routing target. A scan goes to the partition of its cursor.
    pub fn target(&self) -> Target<'_> {
        self.footprint().keys.target()
    }

    /// The key that decides where the operation goes (the first, for many).
    pub fn routing_key(&self) -> Option<&Bytes> {
        self.footprint().keys.first()
    }

    /// The slot that it is addressed by, if it names no key.
    pub fn slot(&self) -> Option<Slot> {
        self.footprint().keys.slot()
    }

    /// Whether it runs user code in the executor's turn.
    pub fn is_task(&self) -> bool {
        self.footprint().is_task()
    }

    /// The id for cancellation, if any.
    pub fn task_id(&self) -> Option<u64> {
        match self {
            Op::Task { id, .. } | Op::PartitionTask { id, .. } => Some(*id).filter(|id| *id != 0),
            _ => None,
        }
    }

    /// The map's name; `None` for a task and for the cleanup of a dropped map.
    pub fn map(&self) -> Option<&str> {
        self.footprint().map
    }

    /// Whether it only reads. A task may write and counts as a write.
    pub fn is_read(&self) -> bool {
        self.footprint().is_read()
    }

    /// Whether it can be sent again without a session.
    pub fn is_idempotent(&self) -> bool {
        matches!(self, Op::Step(step) | Op::Repartition(step) if !step.is_once) || self.is_read()
    }

    /// Whether it belongs to work that was admitted before, and so must not be shed.
    pub fn finishes_other_work(&self) -> bool {
        matches!(self, Op::Step(_) | Op::Repartition(_) | Op::Job { .. })
    }
}
