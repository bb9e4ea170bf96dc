//! One replica's view of the log: entries by index, readable as soon as they are appended, plus its vote, committed
//! mark and purge mark. Requests are enqueued under the replica's lock, so they are written in the order in which they
//! took effect in memory.

use super::ReplicaKey;
use super::queue::Op;
use super::read::{self, PlannedRead};
use super::rebuild::Location;
use super::shared::{Handle, Shared};
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::oneshot;

/// An entry in the index: in RAM, on disk, or both.
#[derive(Clone, Debug)]
pub(super) struct Slot {
    pub(super) bytes: Option<Bytes>,
    pub(super) place: Option<Location>,
    /// The group's epoch at the append; distinguishes entries with the same index.
    pub(super) epoch: u32,
}

impl Slot {
    fn length(&self) -> usize {
        self.bytes.as_ref().map_or(self.place.map_or(0, |place| place.length as usize), Bytes::len)
    }
}

#[derive(Debug, Default)]
pub(super) struct GroupState {
    /// Index of the first slot.
    pub(super) first: u64,
    pub(super) slots: VecDeque<Slot>,
    pub(super) purged: Option<(u64, Bytes)>,
    pub(super) vote: Option<Bytes>,
    pub(super) committed: Option<Bytes>,
    /// Incremented by each truncation.
    pub(super) epoch: u32,
    /// The replica id is retired.
    pub(super) retired: bool,
    /// An append was not written.
    pub(super) refused: bool,
}

/// The extent of a group's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogExtent {
    /// The last purged index and the caller's log id for it.
    pub purged: Option<(u64, Bytes)>,
    /// The indexes of the entries that are present.
    pub entries: Range<u64>,
}

impl LogExtent {
    /// The last index, present or purged.
    pub fn last(&self) -> Option<u64> {
        if self.entries.is_empty() {
            return self.purged.as_ref().map(|(index, _)| *index);
        }
        Some(self.entries.end - 1)
    }
}

impl GroupState {
    /// The index after the last slot.
    pub(super) fn end(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    /// The slot of an index.
    pub(super) fn slot(&mut self, index: u64) -> Option<&mut Slot> {
        self.slots.get_mut(usize::try_from(index.checked_sub(self.first)?).ok()?)
    }

    fn expects(&self, index: u64) -> bool {
        match (&self.purged, self.slots.is_empty()) {
            (_, false) => index == self.end(),
            (Some((purged, _)), true) => index == purged + 1,
            (None, true) => true,
        }
    }

    fn append(&mut self, entries: &[(u64, Bytes)]) {
        if self.slots.is_empty() {
            self.first = entries.first().map_or(self.first, |(index, _)| *index);
        }
        let epoch = self.epoch;
        let slots = entries.iter().map(|(_, bytes)| Slot { bytes: Some(bytes.clone()), place: None, epoch });
        self.slots.extend(slots);
    }

    fn truncate_after(&mut self, after: Option<u64>) {
        let keep = after.map_or(0, |after| (after + 1).saturating_sub(self.first));
        self.slots.truncate(usize::try_from(keep).unwrap_or(usize::MAX));
        self.epoch = self.epoch.wrapping_add(1);
    }

    fn purge(&mut self, index: u64, id: Bytes) -> bool {
        if self.purged.as_ref().is_some_and(|(purged, _)| *purged >= index) {
            return false;
        }
        let dead = (index + 1).saturating_sub(self.first).min(self.slots.len() as u64);
        drop(self.slots.drain(..dead as usize));
        self.first = if self.slots.is_empty() { index + 1 } else { self.first.max(index + 1) };
        self.purged = Some((index, id));
        true
    }

    /// Rolls back an unwritten append and all later ones.
    pub(super) fn roll_back(&mut self, from: u64, epoch: u32) {
        self.refused = true;
        let from = from.max(self.first);
        if self.slot(from).is_some_and(|slot| slot.epoch == epoch && slot.place.is_none()) {
            self.slots.truncate((from - self.first) as usize);
        }
    }
}

/// A replica's state, shared by its handles and the log thread.
pub(super) struct GroupCell {
    pub(super) key: ReplicaKey,
    state: Mutex<GroupState>,
}

impl GroupCell {
    pub(super) fn new(key: ReplicaKey, state: GroupState) -> GroupCell {
        GroupCell { key, state: Mutex::new(state) }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, GroupState> {
        self.state.lock()
    }
}

/// A cheap handle to the log of one replica. Writes of one replica must be sequential, as Raft issues them; reads may
/// be concurrent.
#[derive(Clone)]
pub struct GroupLog {
    cell: Arc<GroupCell>,
    handle: Arc<Handle>,
}

impl GroupLog {
    pub(super) fn new(cell: Arc<GroupCell>, handle: Arc<Handle>) -> GroupLog {
        GroupLog { cell, handle }
    }

    fn shared(&self) -> &Shared {
        self.handle.shared()
    }

    fn lock(&self) -> Result<MutexGuard<'_, GroupState>> {
        let state = self.cell.lock();
        match state.retired {
            true => Err(Error::new(Code::CorruptLog, "the replica is retired").at(place(self.cell.key))),
            false => Ok(state),
        }
    }

    /// Appends entries after the last one; waits while the queue is full. The entries are readable on return.
    /// `on_durable` runs on the log thread after the sync that covers them, or with the write error. After an error,
    /// these and all later entries are rolled back, and [`is_disk_full`](super::is_disk_full) indicates whether a retry
    /// may succeed.
    ///
    /// # Errors
    /// A gap after the last entry, or a closed log. `on_durable` is then dropped without being run.
    pub async fn append(
        &self,
        entries: Vec<(u64, Bytes)>,
        on_durable: impl FnOnce(io::Result<()>) + Send + 'static,
    ) -> Result<()> {
        let Some((first, _)) = entries.first() else {
            on_durable(Ok(()));
            return Ok(());
        };
        let first = *first;
        let bytes = entries.iter().map(|(_, bytes)| bytes.len() + super::format::RECORD_HEAD).sum();
        if bytes > MAX_APPEND {
            return Err(Error::new(Code::TooLarge, "too many bytes for one append").at(place(self.cell.key)));
        }
        let room = self.shared().reserve(bytes).await?;
        let mut state = match self.lock() {
            Ok(state) => state,
            Err(error) => return self.release_and_fail(room, error),
        };
        let consecutive = entries.iter().zip(first..).all(|((index, _), expected)| *index == expected);
        if !consecutive || !state.expects(first) {
            let what = format!("an append at index {first} leaves a hole or overlaps");
            drop(state);
            return self.release_and_fail(room, Error::internal(what).at(place(self.cell.key)));
        }
        state.append(&entries);
        let epoch = state.epoch;
        let op = Op::Append { cell: self.cell.clone(), epoch, entries, done: Box::new(on_durable) };
        self.shared().push(op, room).inspect_err(|_| state.roll_back(first, epoch))
    }

    fn release_and_fail<T>(&self, room: super::queue::Reservation, error: Error) -> Result<T> {
        self.shared().queue.release(room);
        Err(error)
    }

    /// Saves a vote. On return it is durable and visible through [`GroupLog::vote`].
    ///
    /// # Errors
    /// `DiskFull`: the old vote remains. Otherwise the log is closed, and either vote may be on disk.
    pub async fn save_vote(&self, vote: Bytes) -> Result<()> {
        let room = self.shared().reserve(vote.len()).await?;
        let (sender, receiver) = oneshot::channel();
        let done = Box::new(move |result| drop(sender.send(result)));
        if let Err(error) = self.lock().map(drop) {
            return self.release_and_fail(room, error);
        }
        let op = Op::Vote { cell: self.cell.clone(), vote, done };
        self.shared().push(op, room)?;
        self.shared().settled(receiver).await
    }

    /// Records the committed mark; it piggybacks on the next write of any group.
    pub fn save_committed(&self, committed: Bytes) {
        self.cell.lock().committed = Some(committed.clone());
        self.shared().queue.committed(self.cell.key, committed);
    }

    /// Drops the entries after an index, or all. Durable before any later append is.
    ///
    /// # Errors
    /// The log is closed.
    pub async fn truncate_after(&self, after: Option<u64>) -> Result<()> {
        let room = self.shared().reserve(0).await?;
        let mut state = self.cell.lock();
        state.truncate_after(after);
        let op = Op::Truncate { key: self.cell.key, after };
        self.shared().push(op, room)
    }

    /// Drops the entries up to an index, which may be past the last entry; `id` is the caller's log id for that index.
    /// Durable before any later append is.
    ///
    /// # Errors
    /// The log is closed.
    pub async fn purge(&self, index: u64, id: Bytes) -> Result<()> {
        let room = self.shared().reserve(id.len()).await?;
        let mut state = self.cell.lock();
        if !state.purge(index, id.clone()) {
            drop(state);
            self.shared().queue.release(room);
            return Ok(());
        }
        let op = Op::Purge { key: self.cell.key, index, id };
        self.shared().push(op, room)
    }

    /// The entries in a range that are present: at least one if there is one, then as many as
    /// stay within `max_bytes`.
    ///
    /// # Errors
    /// `CorruptLog` names the segment and offset of an entry whose bytes are damaged.
    pub async fn read(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<(u64, Bytes)>> {
        let wanted = {
            let mut state = self.lock()?;
            let range = range.start.max(state.first)..range.end.min(state.end());
            let mut wanted = Vec::with_capacity(range.end.saturating_sub(range.start).min(1024) as usize);
            let mut total = 0usize;
            for index in range {
                let Some(slot) = state.slot(index) else { break };
                total = total.saturating_add(slot.length());
                if total > max_bytes && !wanted.is_empty() {
                    break;
                }
                wanted.push(PlannedRead::of(index, slot, &self.shared().files));
            }
            wanted
        };
        read::fetch(self.cell.key, wanted, &self.shared().threads).await
    }

    /// The highest index that can be purged while retaining the newest entries, up to `entries` in number and `bytes`
    /// in size.
    pub fn before_last(&self, entries: u64, bytes: usize) -> u64 {
        let state = self.cell.lock();
        let most = usize::try_from(entries).unwrap_or(usize::MAX);
        let mut total = 0usize;
        let fits = |slot: &&Slot| {
            total = total.saturating_add(slot.length());
            total <= bytes
        };
        let stay = state.slots.iter().rev().take(most).take_while(fits).count();
        (state.end() - stay as u64).saturating_sub(1)
    }

    /// The purge mark and the range of present entries.
    pub fn extent(&self) -> LogExtent {
        let state = self.cell.lock();
        LogExtent { purged: state.purged.clone(), entries: state.first..state.end() }
    }

    /// The last vote that was saved.
    pub fn vote(&self) -> Option<Bytes> {
        self.cell.lock().vote.clone()
    }

    /// The last committed mark that was saved.
    pub fn committed(&self) -> Option<Bytes> {
        self.cell.lock().committed.clone()
    }

    /// Whether an append has failed since the replica was last registered. If so, entries that the caller considers
    /// appended may be missing.
    pub fn refused(&self) -> bool {
        self.cell.lock().refused
    }

    /// The replica that owns this log.
    pub fn key(&self) -> ReplicaKey {
        self.cell.key
    }
}

/// Maximum bytes per append: a batch must stay below 4 GiB and segment offsets within 32 bits.
const MAX_APPEND: usize = 1 << 30;

/// Formats a replica for error messages.
pub(super) fn place(key: ReplicaKey) -> String {
    format!("group {}, replica {}", key.0, key.1)
}
