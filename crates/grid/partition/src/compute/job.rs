//! A background task's view of the grid: client-style access, plus local reads of its own partition.
//!
//! A job is asynchronous and runs on its own thread, outside the executor. It writes through individually atomic
//! commands, under one session per attempt. If its peer loses the partition's leadership, the job restarts on the next
//! leader. It therefore runs *at least once* and must be idempotent, for example by writing absolute values or checking
//! the current state.

use super::context::{Entries, place};
use super::{Cursor, payload};
use crate::{EntryPosition, Page};
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{
    Condition, JobId, MapDescriptor, Op, Reply, ReplyBody, Schema, Slot, StoredValue, Value, ValueCodec, affinity_of,
    read_value, rewrite_value, slot_of, write_value,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// How a job reaches the grid; the node implements it.
#[async_trait::async_trait]
pub trait JobGrid: Send + Sync + 'static {
    /// Executes a command under the attempt's session.
    async fn execute(&self, op: Op) -> Result<Reply>;

    /// Waits until all previously acknowledged writes are applied in the job's partition.
    async fn confirm(&self) -> Result<()>;

    /// The map's descriptor, if known.
    fn descriptor(&self, _map: &str) -> Option<MapDescriptor> {
        None
    }

    /// Entries of the job's partition, from its leader's applied rows.
    fn page(&self, slots: (Slot, Slot), map: &str, after: Option<&EntryPosition>, limit: usize) -> Result<Page>;
}

/// Identifies a job and its attempt.
#[derive(Clone, Debug)]
pub struct JobIdentity {
    /// The job.
    pub id: JobId,
    /// The attempt, from 1.
    pub attempt: u32,
    /// The key that it was started with.
    pub key: Bytes,
    /// Its partition's first and last slot.
    pub slots: (Slot, Slot),
}

/// The progress that a job has reported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobProgress {
    /// In thousandths.
    pub permille: u16,
    /// A description, truncated to [`MAX_TEXT`] bytes.
    pub text: String,
}

/// Maximum attempts of an update that conflicts with other writes.
const UPDATE_ATTEMPTS: usize = 1000;

/// Maximum length of a job's progress text, in bytes.
pub const MAX_TEXT: usize = 256;

/// Truncates text to at most `bytes` bytes, at a character boundary.
pub fn cut(mut text: String, bytes: usize) -> String {
    let mut end = text.len().min(bytes);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    text.truncate(end);
    text
}

/// A background task's view of the grid. Clones share the same state.
#[derive(Clone)]
pub struct JobContext {
    identity: Arc<JobIdentity>,
    grid: Arc<dyn JobGrid>,
    ending: CancellationToken,
    progress: watch::Sender<JobProgress>,
}

impl JobContext {
    /// Creates a job's context. `ending` is cancelled when the job must stop.
    pub fn new(
        identity: JobIdentity,
        grid: Arc<dyn JobGrid>,
        ending: CancellationToken,
        progress: watch::Sender<JobProgress>,
    ) -> Self {
        JobContext { identity: Arc::new(identity), grid, ending, progress }
    }

    /// The job's id.
    pub fn id(&self) -> JobId {
        self.identity.id
    }

    /// The attempt number, starting at 1.
    pub fn attempt(&self) -> u32 {
        self.identity.attempt
    }

    /// The key that the job was started with.
    pub fn key(&self) -> &[u8] {
        &self.identity.key
    }

    /// The first and last slot of the partition that it was started in.
    pub fn slots(&self) -> (Slot, Slot) {
        self.identity.slots
    }

    /// Reports progress as a fraction from 0 to 1 and a description. It is persisted at most twice a second.
    pub fn progress(&self, fraction: f64, text: impl Into<String>) {
        let text = cut(text.into(), MAX_TEXT);
        self.progress.send_replace(JobProgress { permille: (fraction.clamp(0.0, 1.0) * 1000.0) as u16, text });
    }

    /// Whether the job must stop: it was cancelled, it timed out, or its peer lost the leadership.
    pub fn is_ending(&self) -> bool {
        self.ending.is_cancelled()
    }

    /// Waits until the job must stop. Use it in `select!` with calls to external systems.
    pub async fn ending(&self) {
        self.ending.cancelled().await;
    }

    /// # Errors
    /// `TaskCancelled` if the job must stop.
    pub fn check(&self) -> Result<()> {
        match self.is_ending() {
            true => Err(Error::new(Code::TaskCancelled, format!("job {} was asked to end", self.id()))),
            false => Ok(()),
        }
    }

    /// Executes a command: an atomic operation on one entry or on several of one partition, or a task.
    ///
    /// # Errors
    /// `TaskCancelled` if the job must stop; any error from the grid.
    pub async fn execute(&self, op: Op) -> Result<Reply> {
        self.check()?;
        self.grid.execute(op).await
    }

    /// An entry of any key, linearizably.
    ///
    /// # Errors
    /// As [`JobContext::execute`].
    pub async fn get_stored(&self, map: &str, key: &[u8]) -> Result<Option<StoredValue>> {
        let reply = self.execute(Op::Get { map: map.to_owned(), key: Bytes::copy_from_slice(key) }).await?;
        match reply.body {
            ReplyBody::Entry(entry) => Ok(entry),
            _ => Err(Error::internal("unexpected reply type for a read")),
        }
    }

    /// The value of any key, linearizably, decoded by its own codec.
    ///
    /// # Errors
    /// As [`JobContext::execute`]; `ValueMismatch` when it is not a `T`; `WrongCodec` for raw bytes.
    pub async fn get<T: DeserializeOwned>(&self, map: &str, key: &[u8]) -> Result<Option<T>> {
        let stored = self.get_stored(map, key).await?;
        let read = |stored: StoredValue| read_value(Schema::default(), &stored.value);
        stored.map(|stored| read(stored).map_err(|error| error.at(place(map, key)))).transpose()
    }

    /// Writes a value.
    ///
    /// # Errors
    /// As [`JobContext::execute`].
    pub async fn put_value(&self, map: &str, key: &[u8], value: Value) -> Result<()> {
        let (map, key, condition) = (map.to_owned(), Bytes::copy_from_slice(key), Condition::Always);
        self.execute(Op::Put { map, key, value, condition, previous: false, ttl_ms: None }).await.map(drop)
    }

    /// Overwrites an entry using the map's codec and schema version. Fields known only to another version of the
    /// program are lost; [`JobContext::update`] preserves them.
    ///
    /// # Errors
    /// As [`JobContext::execute`]; `ValueMismatch` if the value cannot be encoded; `WrongCodec` for a map of raw bytes.
    pub async fn put<T: Serialize + Sync + ?Sized>(&self, map: &str, key: &[u8], value: &T) -> Result<()> {
        let schema = Schema::of(self.grid.descriptor(map).map_or(0, |map| map.schema));
        self.put_value(map, key, self.written(schema, map, key, value)?).await
    }

    fn written<T: Serialize + ?Sized>(&self, schema: Schema, map: &str, key: &[u8], value: &T) -> Result<Value> {
        let codec = self.grid.descriptor(map).map_or(ValueCodec::Msgpack, |map| map.typed_codec());
        write_value(schema, codec, value).map_err(|error| error.at(place(map, key)))
    }

    /// Reads, modifies and writes an entry, retrying on conflict, and returns the new value. `change` receives `None`
    /// for a missing entry and returns `None` to delete it. As with `TypedMap::update`, fields unknown to `T` are
    /// preserved and the newer of the two schema versions is kept.
    ///
    /// # Errors
    /// As [`JobContext::get`] and [`JobContext::put`]; `NewerSchema`; `Overloaded` if every attempt conflicts.
    pub async fn update<T: Serialize + DeserializeOwned>(
        &self,
        schema: Schema,
        map: &str,
        key: &[u8],
        change: impl Fn(Option<T>) -> Option<T>,
    ) -> Result<Option<T>> {
        let at = |error: Error| error.at(place(map, key));
        for _ in 0..UPDATE_ATTEMPTS {
            let stored = self.get_stored(map, key).await?;
            let read = stored.as_ref().map(|stored| read_value(schema, &stored.value)).transpose().map_err(at)?;
            let new = change(read);
            let condition = stored.as_ref().map_or(Condition::Absent, |stored| Condition::Revision(stored.revision));
            let value = match (&new, &stored) {
                (None, None) => return Ok(None),
                (None, Some(_)) => None,
                (Some(value), None) => Some(self.written(schema, map, key, value)?),
                (Some(value), Some(before)) => Some(rewrite_value(schema, value, &before.value).map_err(at)?),
            };
            let (map, key) = (map.to_owned(), Bytes::copy_from_slice(key));
            let op = match value {
                Some(value) => Op::Put { map, key, value, condition, previous: false, ttl_ms: None },
                None => Op::Delete { map, key, condition, previous: false },
            };
            if !matches!(self.execute(op).await?.body, ReplyBody::ConditionFailed(_)) {
                return Ok(new);
            }
        }
        Err(at(Error::new(Code::Overloaded, "every update attempt conflicted with a concurrent write")))
    }

    /// Runs a task on the leader of its key's partition.
    ///
    /// # Errors
    /// As [`JobContext::execute`]; the task's own errors.
    pub async fn submit<In: Serialize + Sync, Out: DeserializeOwned>(
        &self,
        name: &str,
        key: &[u8],
        input: &In,
    ) -> Result<Out> {
        let payload = payload::encode(ValueCodec::Msgpack, input)?;
        let op = Op::Task { name: name.to_owned(), key: Bytes::copy_from_slice(key), payload, id: 0 };
        match self.execute(op).await?.body {
            ReplyBody::Task(answer) => payload::decode(name, "", &answer),
            _ => Err(Error::internal("unexpected reply type for a task")),
        }
    }

    /// Returns the next entries of the job's own partition, at most `limit` and about 256 KiB, ordered by slot and key.
    /// Reads are local, except for one round trip before the first page, which ensures that all previously acknowledged
    /// writes are visible. The scan is not a snapshot.
    ///
    /// # Errors
    /// `TaskCancelled` if the job must stop; `NoSuchMap`, `NotLeader`; `ConditionFailed` if the partition has been split.
    pub async fn page(&self, map: &str, cursor: &mut Cursor, limit: usize) -> Result<Entries> {
        self.check()?;
        if cursor.ended {
            return Ok(Entries::new());
        }
        if cursor.after.is_none() {
            self.grid.confirm().await?;
        }
        let page = self.grid.page(self.slots(), map, cursor.after.as_ref(), limit.max(1))?;
        let end = page.entries.last().map(|(place, _)| place.clone()).filter(|_| page.more);
        cursor.advance(end);
        Ok(page.entries.into_iter().map(|((_, key), stored)| (key, stored.value)).collect())
    }

    /// Whether a key lives in the job's own partition.
    pub fn is_local(&self, key: &[u8]) -> bool {
        let (first, last) = self.slots();
        (first..=last).contains(&slot_of(affinity_of(key)))
    }
}
