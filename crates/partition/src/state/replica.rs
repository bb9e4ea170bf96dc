//! A replica's shared state: its lock, reads, and the apply path for committed entries. Checkpoints and snapshots run
//! concurrently and lock it for a few rows at a time.

use super::cells::{Found, RowKey};
use super::checkpoint::{Position, decode_meta, index_of};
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
use keystead_base::error::Result;
use keystead_base::failpoint;
use keystead_base::planted::{Bug, planted};
use keystead_base::types::{GroupId, MapId};
use keystead_raft::{Committed, LogId, Outcome, StoredMembership};
use keystead_storage::backend::{ReplicaKey, StateBackend};
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::sync::watch;

/// Other tasks get their turn after an entry with this many rows of pipelines.
const MANY_ROWS: u32 = 256;

/// Rows with their values, and where to resume.
type Scanned = (Vec<(Bytes, Bytes)>, Option<Bytes>);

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
}

impl Drop for ReplicaState {
    fn drop(&mut self) {
        let state = self.state.get_mut().unwrap_or_else(PoisonError::into_inner);
        let (held, dirty) = std::mem::take(&mut state.reported);
        self.memory.account(held, 0);
        self.memory.account_dirty(dirty, 0);
    }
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
        let mut filling = StateBuilder::new(&memory, evictable);
        let meta = backend.load(key, &mut |row, value| filling.add(&row, &value))?;
        let whole = meta.is_some();
        let mut position = meta.map_or_else(|| Ok(Position::default()), |meta| decode_meta(&meta))?;
        if let Some(ahead) = backend.ahead(key)? {
            position.serve_from = position.serve_from.max(decode_meta(&ahead)?.serve_from);
        }
        let checkpoint = whole.then(|| position.clone());
        let mut state = filling.finish();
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
        });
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
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn last_checkpoint(&self) -> MutexGuard<'_, Option<Position>> {
        self.checkpoint.lock().unwrap_or_else(PoisonError::into_inner)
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

    /// A row's value. Blocks when it is cold: see [`ReplicaState::warm`].
    ///
    /// # Errors
    /// When the value is not in RAM and cannot be read from the backend.
    pub fn get(&self, row: &[u8]) -> Result<Option<Bytes>> {
        match self.read().rows.get(row).map(Found::value) {
            None => return Ok(None),
            Some(Some(value)) => return Ok(Some(value)),
            Some(None) => {}
        }
        self.get_cold(row)
    }

    /// An existing row's expiry time (0: never); never reads the backend.
    pub fn expiry(&self, row: &[u8]) -> Option<u64> {
        self.read().rows.get(row).map(Found::expires_ms)
    }

    /// The length of a row's value; never reads the backend.
    pub fn row_len(&self, row: &[u8]) -> Option<usize> {
        self.read().rows.get(row).map(Found::len)
    }

    /// A map's size with these rows overlaid, computed atomically.
    pub(crate) fn map_size_with<'a>(
        &self,
        map: MapId,
        over: impl Iterator<Item = (&'a Bytes, Option<&'a Bytes>)>,
    ) -> MapSize {
        let state = self.read();
        let mut size = state.indexes.map_size(map);
        for (row, value) in over.filter(|(row, _)| rows::map_of(row) == Some(map)) {
            let before = state.rows.get(row).map(Found::len);
            size = size.with(row.len(), before, value.map(Bytes::len));
        }
        size
    }

    /// Up to `limit` rows of a map that follow `after`. Fewer mean that the partition has no more.
    pub(crate) fn rows_after(&self, map: MapId, after: &[u8], limit: usize) -> Vec<Bytes> {
        let state = self.read();
        let slot_from =
            |from: &[u8]| state.rows.range(Bound::Included(from)).next().and_then(|(row, _)| rows::slot_of_row(row));
        let (mut found, mut slot) = (Vec::new(), slot_from(after));
        while let Some(at) = slot {
            let prefix = rows::map_prefix(at, map, b"");
            let from = if after >= &prefix[..] { Bound::Excluded(after) } else { Bound::Included(&prefix[..]) };
            let of_slot = state.rows.range(from).map(|(row, _)| row);
            let of_slot = of_slot.take_while(|row| row.starts_with(&prefix)).take(limit - found.len());
            found.extend(of_slot.map(Bytes::copy_from_slice));
            slot = slot_from(&(at.0 + 1).to_be_bytes()).filter(|_| found.len() < limit);
        }
        found
    }

    /// When the next row expires, by the partition's time.
    pub fn next_expiry(&self) -> Option<u64> {
        self.read().indexes.expiry.next()
    }

    /// Rows that have expired at a time, the oldest first, at most `limit`.
    pub(crate) fn expired(&self, now_ms: u64, limit: usize) -> Vec<Bytes> {
        self.read().indexes.expiry.due(now_ms, limit)
    }

    /// The partition's time, as far as it is applied here; Unix milliseconds.
    pub fn time_ms(&self) -> u64 {
        self.read().indexes.time_ms
    }

    /// The rows that start with `prefix`, from `after` (exclusive) on, at most `limit`.
    ///
    /// # Errors
    /// As [`ReplicaState::get`].
    pub fn scan(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
        self.scan_bounded(prefix, after.map_or(Bound::Included(prefix), Bound::Excluded), limit)
    }

    /// As [`ReplicaState::scan`], from a bound that is not below `prefix`.
    pub fn scan_bounded(&self, prefix: &[u8], from: Bound<&[u8]>, limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
        let mut found = Vec::new();
        let mut last: Option<RowKey> = None;
        loop {
            let wanted = limit - found.len();
            let taken = self.take(prefix, last.as_ref().map_or(from, |last| Bound::Excluded(last.as_slice())), wanted);
            let full = taken.len() == wanted;
            last = taken.last().map(|(row, _)| row.clone());
            found.extend(self.fill(taken)?);
            // Rows deleted during the load can leave the result short.
            if !full || found.len() == limit {
                return Ok(found);
            }
        }
    }

    fn take(&self, prefix: &[u8], from: Bound<&[u8]>, limit: usize) -> Vec<(RowKey, Option<Bytes>)> {
        let state = self.read();
        let range = state.rows.range(from);
        let range = range.take_while(|(row, _)| row.starts_with(prefix)).take(limit);
        range.map(|(row, cell)| (RowKey::new(row), cell.value())).collect()
    }

    /// The first row at or after `from`.
    pub fn first_from(&self, from: &[u8]) -> Option<Bytes> {
        self.read().rows.range(Bound::Included(from)).next().map(|(row, _)| Bytes::copy_from_slice(row))
    }

    /// The rows that start with `prefix`, from `after` (exclusive) on, at most `limit`, with the
    /// lengths of their values; never reads the backend.
    pub fn lengths(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Vec<(Bytes, usize)> {
        let from = after.map_or(Bound::Included(prefix), Bound::Excluded);
        let state = self.read();
        let range = state.rows.range(from).take_while(|(row, _)| row.starts_with(prefix));
        range.take(limit).map(|(row, cell)| (Bytes::copy_from_slice(row), cell.len())).collect()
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

    /// Whether the applied index has passed the end of the scan that the rows came from.
    pub fn may_serve(&self) -> bool {
        let position = &self.read().position;
        index_of(&position.applied) >= position.serve_from || planted(Bug::ServeEarly)
    }

    /// Whether a child has applied all rows of its parents. The batches before that carry no revision.
    #[doc(hidden)]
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
    /// The entry cannot be decoded.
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
                let mut state = self.write();
                let took_effect =
                    state.apply(&log_id, entry, self.backend.takes_changes(), self.feed().map(|feed| &**feed));
                state.log_bytes += payload.len() as u64;
                self.report(&mut state);
                state.advance(log_id);
                took_effect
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

    /// Number of rows, their bytes, and the log bytes applied since the last checkpoint.
    pub fn size(&self) -> (usize, usize, u64) {
        let state = self.read();
        (state.rows.len(), state.rows.bytes(), state.log_bytes)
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

    /// The rows after `cursor`, and where to resume; `None` at the end. Blocks for cold rows and does not cache them.
    pub fn scan_from(&self, cursor: Option<&[u8]>, max_rows: usize, max_bytes: usize) -> Result<Scanned> {
        let from = cursor.map_or(Bound::Unbounded, Bound::Excluded);
        let (mut taken, mut bytes, mut next) = (Vec::<(RowKey, _)>::new(), 0, None);
        {
            let state = self.read();
            for (row, cell) in state.rows.range(from) {
                if taken.len() >= max_rows || bytes >= max_bytes {
                    next = taken.last().map(|(row, _)| row.to_bytes());
                    break;
                }
                bytes += row.len() + cell.len();
                taken.push((RowKey::new(row), cell.peek()));
            }
        }
        Ok((self.fill(taken)?, next))
    }
}
