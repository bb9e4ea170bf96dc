//! A replica's shared state: its lock, its sizes, and the apply path for committed entries. Checkpoints and snapshots run
//! concurrently and lock it for a few rows at a time.

use super::checkpoint::{Position, decode_meta, index_of};
use super::disk::{Prepared, Stored};
use super::feed::Feed;
use super::indexes::MapSize;
use super::memory::Memory;
use super::snapshot::Holds;
use super::{State, StateBuilder};
use crate::entry::PartitionEntry;
use crate::rows;
use crate::sessions::KeptAnswer;
use bytes::Bytes;
use keystead_base::clock::Threads;
use keystead_base::error::{Error, Result};
use keystead_base::failpoint;
use keystead_base::planted::{Bug, planted};
use keystead_base::types::{GroupId, MapId};
use keystead_raft::{Committed, LogId, Outcome, StoredMembership};
use keystead_storage::backend::{ReplicaKey, StateBackend};
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;

/// Other tasks get their turn after an entry with this many rows of pipelines.
const MANY_ROWS: u32 = 256;

/// One replica's state.
pub struct ReplicaState {
    pub(crate) key: ReplicaKey,
    pub(crate) backend: Arc<dyn StateBackend>,
    pub(crate) threads: Arc<dyn Threads>,
    state: RwLock<State>,
    /// The position of the last durable checkpoint.
    checkpoint: Mutex<Option<Position>>,
    /// One checkpoint or installation at a time.
    pub(crate) writing: tokio::sync::Mutex<()>,
    /// Current and recent outgoing snapshots. The log is retained from their start.
    pub(crate) holds: Holds,
    pub(crate) applied: watch::Sender<u64>,
    pub(crate) memory: Arc<Memory>,
    /// Whether values can be evicted to the backend.
    pub(crate) evictable: bool,
    /// Held for reading while values are loaded, and for writing while a snapshot is installed.
    pub(crate) installing: RwLock<()>,
    /// The replica has stopped: nothing is written to the backend any more.
    pub(crate) closed: AtomicBool,
    /// The replica is stopping: background work is no longer throttled.
    pub(crate) ending: AtomicBool,
    /// The last entry had [`MANY_ROWS`].
    pub(crate) has_applied_steps: AtomicBool,
    /// The change feed; the meta group has none.
    feed: OnceLock<Arc<Feed>>,
    /// Set under the state's lock.
    pub(super) is_on_disk: AtomicBool,
    pub(crate) has_too_many_runs: AtomicBool,
    pub(super) prepared: Mutex<Option<Prepared>>,
    /// See [`ReplicaState::check`].
    pub(super) failure: OnceLock<Error>,
}

impl Drop for ReplicaState {
    fn drop(&mut self) {
        let state = self.state.get_mut();
        let (held, dirty) = std::mem::take(&mut state.reported);
        self.memory.account(held, 0);
        self.memory.account_dirty(dirty, 0);
    }
}

/// A state in RAM, its position, and whether the backend had a checkpoint.
fn load_checkpoint(
    key: ReplicaKey,
    backend: &dyn StateBackend,
    mut filling: StateBuilder<'_>,
) -> Result<(State, Position, bool)> {
    let meta = backend.load(key, &mut |row, value| filling.add(&row, &value))?;
    let mut position = meta.as_ref().map_or_else(|| Ok(Position::default()), |meta| decode_meta(meta))?;
    if let Some(ahead) = backend.ahead(key)? {
        position.serve_from = position.serve_from.max(decode_meta(&ahead)?.serve_from);
    }
    Ok((filling.finish(), position, meta.is_some()))
}

impl ReplicaState {
    /// Loads the last checkpoint, or an empty state if there is none. Blocks on the disk.
    ///
    /// # Errors
    /// A corrupt checkpoint.
    pub fn load(
        key: ReplicaKey,
        backend: Arc<dyn StateBackend>,
        threads: Arc<dyn Threads>,
        memory: Arc<Memory>,
    ) -> Result<Arc<Self>> {
        // The meta group's rows are all read at every change, so they stay in RAM.
        let evictable = backend.serves_rows() && memory.limit().is_some() && key.group != GroupId::META;
        let (mut state, position, whole) = match Stored::open(key, &*backend, &memory)? {
            Some(Stored { state, position }) => (state, position, true),
            None => load_checkpoint(key, &*backend, StateBuilder::new(&memory, evictable))?,
        };
        let (checkpoint, is_on_disk) = (whole.then(|| position.clone()), state.disk.is_some());
        state.position = position.at_start();
        let applied = watch::Sender::new(index_of(&state.position.applied));
        let loaded = Arc::new(ReplicaState {
            key,
            backend,
            threads,
            state: RwLock::new(state),
            checkpoint: Mutex::new(checkpoint),
            writing: tokio::sync::Mutex::new(()),
            holds: Holds::default(),
            applied,
            memory,
            evictable,
            installing: RwLock::new(()),
            closed: AtomicBool::new(false),
            ending: AtomicBool::new(false),
            has_applied_steps: AtomicBool::new(false),
            feed: OnceLock::new(),
            is_on_disk: AtomicBool::new(is_on_disk),
            has_too_many_runs: AtomicBool::new(false),
            prepared: Mutex::default(),
            failure: OnceLock::new(),
        });
        if is_on_disk && !evictable {
            let (backend, threads, memory) = (loaded.backend.clone(), loaded.threads.clone(), loaded.memory.clone());
            loaded.leave_disk()?;
            return ReplicaState::load(key, backend, threads, memory);
        }
        loaded.report(&mut loaded.write());
        loaded.memory.register(key, &loaded);
        Ok(loaded)
    }

    /// Reports the state's current memory use.
    pub(crate) fn report(&self, state: &mut State) {
        let now = state.held();
        let before = std::mem::replace(&mut state.reported, now);
        self.memory.account(before.0, now.0);
        self.memory.account_dirty(before.1, now.1);
    }

    /// Stops throttling background writes, because shutdown is about to wait for them.
    pub fn end_soon(&self) {
        self.ending.store(true, Relaxed);
    }

    /// Waits for a running checkpoint and prevents further ones.
    pub async fn close(&self) {
        self.end_soon();
        let _one = self.writing.lock().await;
        self.closed.store(true, Relaxed);
        self.close_tree();
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read()
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write()
    }

    pub(crate) fn last_checkpoint(&self) -> MutexGuard<'_, Option<Position>> {
        self.checkpoint.lock()
    }

    /// Attaches the change feed. Call it once, before the group starts.
    pub fn keep_feed(&self, feed: Arc<Feed>) {
        feed.reset(self.read().revision());
        // Set once; a second one would be a bug and is ignored.
        let _ = self.feed.set(feed);
    }

    /// The change feed.
    pub fn feed(&self) -> Option<&Arc<Feed>> {
        self.feed.get()
    }

    /// Whether reads may wait for the backend.
    pub fn may_block(&self) -> bool {
        self.evictable
    }

    /// The partition's time, as far as it is applied here; Unix milliseconds.
    pub fn time_ms(&self) -> u64 {
        self.read().indexes.time_ms
    }

    /// The deduplication records.
    ///
    /// # Errors
    /// As [`ReplicaState::get`].
    pub fn answers(&self) -> Result<Vec<KeptAnswer>> {
        let found: Vec<(Bytes, usize, Option<Bytes>)> = {
            let state = self.read();
            let found = state.rows.answers().map(|(row, cell)| {
                // Only packed reply rows need their value.
                let value = rows::is_partition_wide(row.as_slice()).then(|| cell.value()).flatten();
                (row.to_bytes(), cell.len(), value)
            });
            found.collect()
        };
        let mut answers = Vec::with_capacity(found.len());
        for (row, len, value) in found {
            let value = match value {
                None if rows::is_partition_wide(&row) => self.get(&row)?,
                value => value,
            };
            answers.extend(KeptAnswer::of_row(&row, len, || value));
        }
        Ok(answers)
    }

    /// A map's size in this replica; expired entries count until they are deleted.
    pub fn map_size(&self, map: MapId) -> MapSize {
        self.read().indexes.map_size(map)
    }

    /// The number and size of a pipeline's rows with this id: a shard's own under this slot number, or else the keyed
    /// rows of all shards.
    pub fn pipeline_size(&self, id: u32, own: Option<u16>) -> MapSize {
        self.read().indexes.pipelines.get(&(id, own)).copied().unwrap_or_default()
    }

    /// The arguments for which [`ReplicaState::pipeline_size`] finds rows.
    pub fn pipeline_ids(&self) -> Vec<(u32, Option<u16>)> {
        self.read().indexes.pipelines.keys().copied().collect()
    }

    /// The maps that have entries here, with their sizes.
    pub fn map_sizes(&self) -> Vec<(MapId, MapSize)> {
        self.read().indexes.map_sizes().collect()
    }

    /// Subscribes to the applied index.
    pub fn applied_index(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    /// The applied index at this moment.
    pub fn applied_now(&self) -> u64 {
        *self.applied.borrow()
    }

    /// Whether the applied index has passed the end of the scan that the rows came from, and they can be read.
    pub fn may_serve(&self) -> bool {
        let position = &self.read().position;
        index_of(&position.applied) >= position.serve_from && self.failure.get().is_none() || planted(Bug::ServeEarly)
    }

    /// Whether a child has applied all rows of its parents. The batches before that carry no revision.
    pub fn is_filled(&self) -> bool {
        self.row_len(&rows::partition_row(rows::PartitionRow::Revision)).is_some()
    }

    /// The applied log id and the membership in force there.
    pub(crate) fn position(&self) -> (Option<LogId>, StoredMembership) {
        let state = self.read();
        (state.position.applied, state.position.membership.clone())
    }

    /// Applies a committed entry, which only puts and deletes rows.
    ///
    /// # Errors
    /// The entry cannot be decoded, or the replica has failed its [`ReplicaState::check`].
    pub(crate) fn apply(&self, log_id: LogId, entry: Committed<'_>) -> Result<Outcome> {
        let took_effect = match entry {
            Committed::Blank => self.write().advance(log_id),
            Committed::Membership(membership) => {
                match membership.membership().get_joint_config().len() {
                    1 => failpoint::reach("apply-uniform"),
                    _ => failpoint::reach("apply-joint"),
                }
                let mut state = self.write();
                state.position.membership = membership;
                state.advance(log_id)
            }
            Committed::Payload(payload) => {
                failpoint::reach("apply-before");
                let entry = PartitionEntry::decode_to_apply(payload)?;
                self.has_applied_steps.store(entry.0.count >= MANY_ROWS, Relaxed);
                match Some(self.write()).filter(|state| state.disk.is_none()) {
                    Some(mut state) => {
                        let feed = self.feed().map(|feed| &**feed);
                        let took_effect = state.apply(&log_id, entry, self.backend.takes_changes(), feed);
                        self.note_applied(&mut state, log_id, payload.len());
                        took_effect
                    }
                    None => self.apply_on_disk(log_id, &entry, payload.len())?,
                }
            }
        };
        self.applied.send_if_modified(|applied| {
            *applied = log_id.index;
            // Notifying is costly even without receivers. A later subscriber still sees the new index.
            self.applied.receiver_count() > 0
        });
        failpoint::reach("apply-after");
        Ok(Outcome { took_effect, answer: Bytes::new() })
    }

    pub(super) fn note_applied(&self, state: &mut State, log_id: LogId, log_bytes: usize) {
        state.log_bytes += log_bytes as u64;
        self.report(state);
        state.advance(log_id);
    }

    /// Number of rows, their bytes, and the log bytes applied since the last checkpoint.
    pub fn size(&self) -> (usize, usize, u64) {
        let state = self.read();
        let (rows, bytes) = state.disk.as_ref().map_or((0, 0), |disk| (disk.rows as usize, disk.bytes as usize));
        (state.rows.len() + rows, state.rows.bytes() + bytes, state.log_bytes)
    }

    /// Bytes of RAM that the state takes, overheads included.
    pub fn held_bytes(&self) -> usize {
        self.read().held().0
    }

    /// The node's memory accounting.
    pub fn memory(&self) -> &Arc<Memory> {
        &self.memory
    }

    /// The lowest log index retained for replicas that are receiving a snapshot.
    pub fn held_from(&self) -> Option<u64> {
        self.holds.lowest()
    }

    /// The index up to which the last checkpoint makes the log unnecessary.
    pub fn checkpoint_index(&self) -> Option<u64> {
        self.last_checkpoint().as_ref().map(|position| index_of(&position.applied))
    }
}
