//! Transactions that are sent whole: conditions and actions on any entries of any maps.

use crate::{CallOptions, Client, compute};
use bytes::Bytes;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::transaction::{Action, Item, Outcome, Task, Transaction};
use keystead_base::types::{Condition, KeyCodec, Op, ReplyBody, StoredValue, Value, ValueCodec, whole_ms};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::time::Duration;

/// The delay before a write to new maps is repeated: a leader's list of maps may lag.
const MAP_PAUSE: Duration = Duration::from_millis(20);

/// Conditions and actions on any entries of any maps. All conditions are checked first, and then all actions are
/// performed in order, at one moment. Each call adds one item.
#[must_use = "nothing happens before `commit`"]
pub struct AtomicBatch<'a> {
    client: &'a Client,
    items: Vec<Item>,
}

/// The outcome of an [`AtomicBatch`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "a refused batch has written nothing"]
pub enum BatchOutcome {
    /// For each item, the entry that it returns. One that the batch has written has revision 0.
    Committed(Vec<Option<StoredValue>>),
    /// A condition failed, and nothing happened.
    Refused {
        /// The position of the first such item.
        item: usize,
        /// Its entry.
        present: Option<StoredValue>,
    },
}

pub(super) fn item(map: &str, key: &[u8], condition: Condition, action: Action) -> Item {
    Item { map: map.to_owned(), key: Bytes::copy_from_slice(key), affinity: None, condition, action }
}

fn other_outcome() -> Error {
    Error::internal("a transaction has an outcome of another kind")
}

impl Client {
    /// Begins a transaction that needs no reads beforehand. For one that does, see [`Client::atomically`].
    pub fn atomic_batch(&self) -> AtomicBatch<'_> {
        AtomicBatch { client: self, items: Vec::new() }
    }

    /// As [`Client::submit`], for a task that also uses these further entries, each given by its map and key. The task
    /// runs as a transaction, and may use any key that shares a slot with one of them.
    ///
    /// # Errors
    /// As [`Client::submit`].
    pub async fn submit_with_keys<In: Serialize, Out: DeserializeOwned>(
        &self,
        name: &str,
        key: impl AsRef<[u8]>,
        further: &[(&str, impl AsRef<[u8]>)],
        input: &In,
    ) -> Result<Out> {
        let items =
            further.iter().map(|(map, key)| item(map, key.as_ref(), Condition::Always, Action::Check)).collect();
        let task =
            Task { name: name.to_owned(), key: Bytes::copy_from_slice(key.as_ref()), payload: compute::encode(input)? };
        match self.commit(Transaction { items, task: Some(task) }).await? {
            Outcome::Answered(answer) => compute::decode(&answer),
            _ => Err(other_outcome()),
        }
    }

    /// Commits, and first creates the missing maps that are written to if `create_maps` is set.
    pub(super) async fn commit(&self, transaction: Transaction) -> Result<Outcome> {
        let deadline = Instant::now() + self.shared.config.deadline;
        let send = || self.execute_operation(Op::Transaction(transaction.clone()), CallOptions::default());
        let mut reply = send().await;
        if self.shared.config.create_maps
            && reply.as_ref().is_err_and(|error| error.code == Code::NoSuchMap)
            && Box::pin(self.create_missing(&transaction)).await?
        {
            reply = send().await;
            while reply.as_ref().is_err_and(|error| error.code == Code::NoSuchMap) && Instant::now() < deadline {
                clock::sleep(MAP_PAUSE).await;
                reply = send().await;
            }
        }
        match reply?.body {
            ReplyBody::Transaction(outcome) => Ok(outcome),
            _ => Err(other_outcome()),
        }
    }

    /// Returns false, and creates nothing, if a missing map is only read.
    async fn create_missing(&self, transaction: &Transaction) -> Result<bool> {
        let (known, mut missing) = (self.maps().await?, BTreeMap::<&str, Option<ValueCodec>>::new());
        for item in transaction.items.iter().filter(|item| known.iter().all(|map| map.name != item.map)) {
            let codec = missing.entry(&item.map).or_default();
            *codec = codec.or(match &item.action {
                Action::Put(value, _) => Some(value.codec),
                Action::Increment(_) => Some(ValueCodec::Utf8),
                _ => None,
            });
        }
        let Some(missing) = missing.into_iter().map(|(map, codec)| Some((map, codec?))).collect::<Option<Vec<_>>>()
        else {
            return Ok(false);
        };
        for (map, codec) in missing {
            self.create_map(map, KeyCodec::Utf8, codec, 0).await?;
        }
        Ok(transaction.task.is_none())
    }
}

impl AtomicBatch<'_> {
    fn with(mut self, map: &str, key: &[u8], condition: Condition, action: Action) -> Self {
        self.items.push(item(map, key, condition, action));
        self
    }

    /// Requires a condition of an entry as it is before the batch.
    pub fn check(self, map: &str, key: impl AsRef<[u8]>, condition: Condition) -> Self {
        self.with(map, key.as_ref(), condition, Action::Check)
    }

    /// Returns an entry.
    pub fn get(self, map: &str, key: impl AsRef<[u8]>) -> Self {
        self.with(map, key.as_ref(), Condition::Always, Action::Get)
    }

    /// Writes an entry with the map's default time to live.
    pub fn put(self, map: &str, key: impl AsRef<[u8]>, value: Value) -> Self {
        self.with(map, key.as_ref(), Condition::Always, Action::Put(value, None))
    }

    /// Writes an entry that expires after `ttl`; zero means never.
    pub fn put_with_ttl(self, map: &str, key: impl AsRef<[u8]>, value: Value, ttl: Duration) -> Self {
        self.with(map, key.as_ref(), Condition::Always, Action::Put(value, Some(whole_ms(ttl))))
    }

    /// Deletes an entry.
    pub fn delete(self, map: &str, key: impl AsRef<[u8]>) -> Self {
        self.with(map, key.as_ref(), Condition::Always, Action::Delete)
    }

    /// Adds to a number, and returns the entry. A missing one counts as 0.
    pub fn increment(self, map: &str, key: impl AsRef<[u8]>, delta: i64) -> Self {
        self.with(map, key.as_ref(), Condition::Always, Action::Increment(delta))
    }

    /// Runs the batch, exactly once.
    ///
    /// # Errors
    /// As [`Client::execute`]. Only after an error of unknown outcome can anything have been written.
    pub async fn commit(self) -> Result<BatchOutcome> {
        match self.client.commit(Transaction { items: self.items, task: None }).await? {
            Outcome::Committed(results) => Ok(BatchOutcome::Committed(results)),
            Outcome::Refused(item, present) => Ok(BatchOutcome::Refused { item, present }),
            Outcome::Answered(_) => Err(other_outcome()),
        }
    }
}
