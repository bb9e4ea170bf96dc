//! Transactions over any entries of any maps, and the envelope of the messages that commit them.
//!
//! [`Op`] is released and cannot grow, so the Rust client sends a [`Transaction`] as a task with a reserved name.

use super::footprint::{Access, Argument, Footprint, Keys};
use super::{Condition, Op, Operation, ReplyBody, Slot, StoredValue, TaskPayload, Value, ValueCodec, msgpack};
use crate::error::{Code, Error, Result};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The task name of a transaction. No task can be registered under it.
pub const TASK: &str = "/transaction";
/// The grid's format version from which a transaction can span partitions.
pub const FORMAT_VERSION: u32 = 3;

/// Checks all conditions, and then performs all actions in order, at one moment. If a condition fails, nothing happens.
/// It runs in the partition of its [first key](Transaction::first_key), and its reply is an [`Outcome`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    /// An entry may appear several times.
    pub items: Vec<Item>,
    /// Runs in place of actions, and may use the slots of the items besides its own.
    pub task: Option<Task>,
}

/// The task of a [`Transaction`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// The registered name.
    pub name: String,
    /// The key that it is submitted with.
    pub key: Bytes,
    /// Its input.
    pub payload: TaskPayload,
}

/// One entry's part in a [`Transaction`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    /// The map.
    pub map: String,
    /// The key.
    pub key: Bytes,
    /// Overrides the key's own affinity.
    pub affinity: Option<Bytes>,
    /// What must hold of the entry before the transaction.
    pub condition: Condition,
    /// What is done to it.
    pub action: Action,
}

/// What an [`Item`] does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Nothing.
    Check,
    /// Returns the entry.
    Get,
    /// Writes a value with a time to live in milliseconds, or with that of the map.
    Put(Value, Option<u64>),
    /// Deletes the entry.
    Delete,
    /// Adds to a number, and returns the entry.
    Increment(i64),
}

impl Action {
    /// Whether it changes its entry.
    pub fn writes(&self) -> bool {
        !matches!(self, Action::Check | Action::Get)
    }
}

/// The reply to a [`Transaction`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// What each item returns. An entry that the transaction has written has revision 0.
    Committed(Vec<Option<StoredValue>>),
    /// The position of the first item whose condition failed, and its entry.
    Refused(usize, Option<StoredValue>),
    /// The task's result.
    Answered(TaskPayload),
}

fn payload(content: &impl Serialize) -> TaskPayload {
    // These types have no part that MessagePack cannot encode.
    TaskPayload { codec: ValueCodec::Msgpack, data: rmp_serde::to_vec(content).unwrap_or_default().into() }
}

impl Outcome {
    /// The reply that carries it.
    pub fn into_reply(self) -> ReplyBody {
        ReplyBody::Task(payload(&self))
    }

    /// Reads what [`Outcome::into_reply`] wrote.
    ///
    /// # Errors
    /// `InvalidRequest` for the stored reply of another write with the same session number.
    pub fn of_reply(reply: &ReplyBody) -> Result<Self> {
        let outcome = if let ReplyBody::Task(reply) = reply { msgpack::from_slice(&reply.data).ok() } else { None };
        outcome.ok_or_else(|| Error::new(Code::InvalidRequest, "the session's number belongs to another kind of write"))
    }
}

impl Transaction {
    /// The operation of a task with the reserved name. One that cannot be decoded remains a task, which peers refuse.
    pub(super) fn recognise(op: Op) -> Operation {
        let Op::Task { payload, .. } = &op else { return Operation::Basic(op) };
        msgpack::from_slice(&payload.data).map_or_else(|_| Operation::Basic(op), Operation::Transaction)
    }

    /// The key of its task, or else of its first item.
    pub fn first_key(&self) -> Option<&Bytes> {
        self.task.as_ref().map(|task| &task.key).or(self.items.first().map(|item| &item.key))
    }

    /// The task that stands for it between a client and a peer.
    pub fn into_task(self) -> Op {
        let key = self.first_key().cloned().unwrap_or_default();
        Op::Task { name: TASK.to_owned(), key, payload: payload(&self), id: 0 }
    }

    pub(super) fn footprint(&self) -> Footprint<'_> {
        let keys = self.first_key().map_or(Keys::Slot(Slot(0)), Keys::SlotOf);
        let writes = self.task.is_some() || self.items.iter().any(|item| item.action.writes());
        let access = if writes { Access::Write } else { Access::Read };
        let bytes = |item: &Item| {
            let expected = if let Condition::Value(value) = &item.condition { value.data.len() } else { 0 };
            item.key.len() + expected + if let Action::Put(value, _) = &item.action { value.data.len() } else { 0 }
        };
        let argument = Argument::Opaque(
            self.items.iter().map(bytes).sum::<usize>() + self.task.as_ref().map_or(0, |task| task.payload.data.len()),
        );
        Footprint { name: "transaction", map: None, keys, access, argument }
    }
}

/// A message of the commit protocol, which travels only between peers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// It goes to this slot's partition.
    pub slot: Slot,
    /// Whether it only reads.
    pub is_read: bool,
    /// Whether it must take effect only once. The others are idempotent, and have no session.
    pub is_once: bool,
    /// The encoded message.
    pub message: Bytes,
}

impl Step {
    pub(super) fn footprint(&self) -> Footprint<'_> {
        let access = if self.is_read { Access::Read } else { Access::Write };
        let argument = Argument::Opaque(self.message.len());
        Footprint { name: "transaction_step", map: None, keys: Keys::Slot(self.slot), access, argument }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_and_its_outcome_keep_their_bytes() {
        let item = |key: &'static str, condition, action| Item {
            map: "m".to_owned(),
            key: key.into(),
            affinity: None,
            condition,
            action,
        };
        let items =
            vec![item("a", Condition::Revision(7), Action::Delete), item("b", Condition::Always, Action::Increment(2))];
        let task = Transaction { items: items.clone(), task: None }.into_task();
        let Op::Task { payload, key, .. } = &task else { panic!("{task:?}") };
        let golden = b"\x92\x92\x95\xa1m\xc4\x01a\xc0\x81\xa8Revision\x07\xa6Delete\x95\xa1m\xc4\x01b\xc0\xa6Always\x81\xa9Increment\x02\xc0";
        assert_eq!((&payload.data[..], &key[..]), (&golden[..], &b"a"[..]));
        assert_eq!(Operation::from(task), Operation::Transaction(Transaction { items, task: None }));
        let ReplyBody::Task(reply) = Outcome::Refused(1, None).into_reply() else { panic!("not a task's reply") };
        assert_eq!(&reply.data[..], b"\x81\xa7Refused\x92\x01\xc0");
    }
}
