//! Transactions over any entries of any maps, and the envelope of the messages that commit them.

use super::footprint::{Access, Argument, Footprint, Keys};
use super::{Condition, Slot, StoredValue, TaskPayload, Value};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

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

impl Transaction {
    /// The key of its task, or else of its first item.
    pub fn first_key(&self) -> Option<&Bytes> {
        self.task.as_ref().map(|task| &task.key).or(self.items.first().map(|item| &item.key))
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
