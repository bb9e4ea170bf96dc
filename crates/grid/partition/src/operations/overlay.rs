//! The overlay holds rows that an executor has computed but that are not applied yet, each with its batch number. A
//! view shows entries at the executor's time. The overlay is copy-on-write, so it is cheap to share with user code.

use super::user_code::{EntryPosition, PAGE_BYTES, Page, SlotView};
use crate::repartition::Courier;
use crate::rows;
use crate::state::expiry::is_expired;
use crate::state::indexes::Indexes;
use crate::state::read::Scanned;
use crate::state::replica::ReplicaState;
use crate::watch::replicated_map::MapCopy;
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, MapDescriptor, MapId, SLOTS, Slot, StoredValue};
use keystead_storage::lsm::Limit;
use keystead_transactions::Links;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;
use tokio::sync::watch;

/// Finds maps by name: the local copy of the meta group.
pub trait MapDirectory: Send + Sync + 'static {
    /// The map of that name.
    fn map(&self, name: &str) -> Option<MapDescriptor>;

    /// This peer's copy of a replicated map, if it has one.
    fn copy(&self, _name: &str) -> Option<Arc<MapCopy>> {
        None
    }

    /// How many partitions share a map's limits.
    fn partitions(&self) -> u32;

    /// Changes with the metadata.
    fn metadata_version(&self) -> u64 {
        0
    }

    /// The indexes that should exist, and the version of the metadata that says so.
    fn indexes(&self) -> (u64, Vec<(MapId, Vec<keystead_index::Column>)>) {
        (0, Vec::new())
    }

    /// The slots of a group's partition, if they are known.
    fn slots_of(&self, _group: GroupId) -> Option<RangeInclusive<u16>> {
        Some(0..=SLOTS - 1)
    }

    /// The way to the other partitions of a transaction.
    fn links(&self) -> Option<Arc<dyn Links>> {
        None
    }

    /// How many partitions of this one's size would make up the grid. It gets that share of each map's limits.
    fn count_of(&self, _group: GroupId) -> u32 {
        self.partitions()
    }

    /// Whether a split or merge has made the partition.
    fn is_child(&self, _group: GroupId) -> bool {
        false
    }

    /// Whether a partition may serve. `seal` is the last change that has sealed it.
    fn standing(&self, _group: GroupId, _seal: Option<u64>) -> Standing {
        Standing::Open
    }

    /// Subscribes to changes of the metadata.
    fn changes(&self) -> Option<watch::Receiver<()>> {
        None
    }

    /// The way to the children of a split or merge.
    fn courier(&self) -> Option<Arc<dyn Courier>> {
        None
    }
}

/// A partition's part in splits and merges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It serves its slots.
    Open,
    /// It is a child of a change that has not been committed.
    Filling,
    /// It is a parent, and waits for the outcome of this change.
    Sealed(u64),
    /// It will never serve again.
    Retired,
}

/// Rows read per step when filling a page, which bounds the overshoot.
const PAGE_STEP: usize = 16;

type Pending = BTreeMap<Bytes, (u64, Option<Bytes>)>;

/// The most hidden expired rows that a view records; the expiry timer finds the rest.
const HIDDEN_ROWS: usize = 1_024;

/// The rows of a replica as its executor sees them: the overlay above the applied state, without
/// the entries that have expired at the view's time.
#[derive(Clone)]
pub struct View {
    pub(crate) replica: Arc<ReplicaState>,
    pub(crate) pending: Arc<Pending>,
    maps: Arc<dyn MapDirectory>,
    now_ms: u64,
    /// Expired rows that were hidden from a read. The executor must commit their deletion.
    hidden: Arc<Mutex<BTreeSet<Bytes>>>,
}

impl View {
    /// The applied state at its own time, with an empty overlay.
    pub fn new(replica: Arc<ReplicaState>, maps: Arc<dyn MapDirectory>) -> Self {
        let now_ms = replica.time_ms();
        View { replica, pending: Arc::default(), maps, now_ms, hidden: Arc::default() }
    }

    /// The time at which it shows entries, in Unix milliseconds of the partition's time.
    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// Sets the view's time.
    pub fn set_now(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        self.hidden.lock().clear();
    }

    /// A copy at another time, whose reads leave nothing for the executor to delete.
    pub(crate) fn at(&self, now_ms: u64) -> Self {
        View { now_ms, hidden: Arc::default(), ..self.clone() }
    }

    /// Takes the expired rows hidden since the last call.
    pub fn take_hidden(&self) -> BTreeSet<Bytes> {
        std::mem::take(&mut *self.hidden.lock())
    }

    /// Whether a row with this expiry time must be hidden; records it if so.
    pub(crate) fn hides(&self, row: &[u8], expires_ms: u64) -> bool {
        let expired = is_expired(expires_ms, self.now_ms);
        if expired {
            let mut hidden = self.hidden.lock();
            if hidden.len() < HIDDEN_ROWS {
                hidden.insert(Bytes::copy_from_slice(row));
            }
        }
        expired
    }

    /// An existing row's expiry time (0: never), even if it is hidden.
    pub fn expiry(&self, row: &[u8]) -> Option<u64> {
        match self.pending.get(row) {
            Some((_, value)) => value.as_ref().map(|value| Indexes::expiry_of(row, value)),
            None => self.replica.expiry(row),
        }
    }

    /// Whether any row may have expired. If not, callers can skip the check.
    pub(crate) fn may_hide(&self) -> bool {
        !self.pending.is_empty() || self.replica.next_expiry().is_some_and(|at| is_expired(at, self.now_ms))
    }

    /// The length of a row's value, whether it is shown or not.
    pub fn row_len(&self, row: &[u8]) -> Option<usize> {
        match self.pending.get(row) {
            Some((_, value)) => value.as_ref().map(Bytes::len),
            None => self.replica.row_len(row),
        }
    }

    /// A row's value.
    ///
    /// # Errors
    /// When the value is not in RAM and cannot be read from the backend.
    pub fn get(&self, row: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.get_even_expired(row)?.filter(|value| !self.hides(row, Indexes::expiry_of(row, value))))
    }

    pub(crate) fn get_even_expired(&self, row: &[u8]) -> Result<Option<Bytes>> {
        self.pending.get(row).map_or_else(|| self.replica.get(row), |(_, value)| Ok(value.clone()))
    }

    /// Whether a row exists.
    pub fn contains(&self, row: &[u8]) -> bool {
        self.expiry(row).is_some_and(|expires_ms| !self.hides(row, expires_ms))
    }

    /// The number of the batch that a row's value waits for; `None` if it is applied.
    pub fn pending_number(&self, row: &[u8]) -> Option<u64> {
        self.pending.get(row).map(|(number, _)| *number)
    }

    /// Adds a batch's write to the overlay.
    pub fn write(&mut self, number: u64, row: Bytes, value: Option<Bytes>) {
        Arc::make_mut(&mut self.pending).insert(row, (number, value));
    }

    /// Removes the writes of batch `number`, which has been applied.
    pub fn settle(&mut self, number: u64, rows: &[Bytes]) {
        let pending = Arc::make_mut(&mut self.pending);
        for row in rows {
            if pending.get(row).is_some_and(|(by, _)| *by == number) {
                pending.remove(row);
            }
        }
    }

    /// The entry of a key.
    ///
    /// # Errors
    /// `CorruptRow`.
    pub fn entry(&self, slot: Slot, map: MapId, key: &[u8]) -> Result<Option<StoredValue>> {
        self.stored(&rows::map_row(slot, map, key))
    }

    /// The entry of a map's row.
    ///
    /// # Errors
    /// `CorruptRow`.
    pub(crate) fn stored(&self, row: &[u8]) -> Result<Option<StoredValue>> {
        self.get(row)?.map(|row| StoredValue::decode(&row)).transpose()
    }

    pub(crate) fn named(&self, name: &str) -> Result<MapDescriptor> {
        let map = self.maps.map(name);
        let map = map.ok_or_else(|| Error::new(Code::NoSuchMap, format!("there is no map {name:?}")))?;
        if map.options.replicated {
            let what = format!("the map {name:?} is replicated and is not in any task's slot");
            return Err(Error::new(Code::TaskOutsideSlot, what)
                .remedy("read its copy with the context's `replicated`; write it from outside of tasks"));
        }
        Ok(map)
    }

    /// Up to `limit` unexpired rows that start with `prefix` and follow `after`, in order, from both layers.
    pub(crate) fn scan_rows(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
        let mut shown = Vec::new();
        let mut after = after.map(Bytes::copy_from_slice);
        loop {
            let wanted = limit - shown.len();
            let chunk = self.scan_layers(prefix, after.as_deref(), wanted)?;
            let is_last = chunk.len() < wanted;
            after = chunk.last().filter(|_| !is_last).map(|(row, _)| row.clone());
            shown.extend(chunk.into_iter().filter(|(row, value)| !self.hides(row, Indexes::expiry_of(row, value))));
            if is_last || shown.len() >= limit {
                return Ok(shown);
            }
        }
    }

    /// The next unexpired rows for a page, and the row after which to go on if there may be more.
    fn page_step(&self, prefix: &[u8], after: Option<&[u8]>, room: Limit) -> Result<Scanned> {
        let overlaid = self.pending.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded)).next();
        // On disk each step searches every file, so one takes all that fits.
        if self.replica.is_on_disk() && !overlaid.is_some_and(|(row, _)| row.starts_with(prefix)) {
            let (mut rows, last) = self.replica.page_with_prefix(prefix, after, room)?;
            rows.retain(|(row, value)| !self.hides(row, Indexes::expiry_of(row, value)));
            return Ok((rows, last));
        }
        let wanted = PAGE_STEP.min(room.rows);
        let rows = self.scan_rows(prefix, after, wanted)?;
        let last = rows.last().filter(|_| rows.len() == wanted).map(|(row, _)| row.clone());
        Ok((rows, last))
    }

    fn scan_layers(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
        let from = after.map_or(Bound::Included(prefix), Bound::Excluded);
        let overlaid = || {
            let range = self.pending.range::<[u8], _>((from, Bound::Unbounded));
            range.take_while(|(row, _)| row.starts_with(prefix))
        };
        // Each deletion in the overlay may hide one applied row.
        let hidden = overlaid().filter(|(_, (_, value))| value.is_none()).count();
        let applied = self.replica.scan(prefix, after, limit.saturating_add(hidden))?;
        if overlaid().next().is_none() {
            return Ok(applied);
        }
        let mut merged: BTreeMap<Bytes, Option<Bytes>> =
            applied.into_iter().map(|(row, value)| (row, Some(value))).collect();
        merged.extend(overlaid().map(|(row, (_, value))| (row.clone(), value.clone())));
        Ok(merged.into_iter().filter_map(|(row, value)| Some((row, value?))).take(limit).collect())
    }
}

fn decode_entry(row: &Bytes, value: &Bytes) -> Result<(Bytes, StoredValue)> {
    let key = rows::map_key(row).ok_or_else(|| Error::new(Code::CorruptRow, "a map's row has no key"))?;
    Ok((key, StoredValue::decode(value)?))
}

impl SlotView for View {
    fn replicated(&self, map: &str, key: &[u8]) -> Result<(Option<StoredValue>, u64)> {
        match self.maps.copy(map) {
            Some(copy) => copy.get(key),
            None => Err(self.maps.map(map).map_or_else(
                || Error::new(Code::NoSuchMap, format!("there is no map {map:?}")),
                |_| Error::new(Code::NoLocalCopy, format!("this peer has no copy of the map {map:?}")),
            )),
        }
    }

    fn descriptor(&self, map: &str) -> Option<MapDescriptor> {
        self.maps.map(map)
    }

    fn get(&self, slot: Slot, map: &str, key: &[u8]) -> Result<Option<StoredValue>> {
        self.entry(slot, self.named(map)?.id, key)
    }

    fn scan(&self, slot: Slot, map: &str, prefix: &[u8], limit: usize) -> Result<Vec<(Bytes, StoredValue)>> {
        let map = self.named(map)?;
        let rows = self.scan_rows(&rows::map_prefix(slot, map.id, prefix), None, limit)?;
        rows.into_iter().map(|(row, value)| decode_entry(&row, &value)).collect()
    }

    fn page(&self, slots: (Slot, Slot), map: &str, after: Option<&EntryPosition>, limit: usize) -> Result<Page> {
        let map = self.named(map)?;
        let (mut entries, mut bytes) = (Vec::new(), 0);
        let first = after.map_or(slots.0, |(slot, _)| *slot);
        for slot in (first.0..=slots.1.0).map(Slot) {
            let prefix = rows::map_prefix(slot, map.id, b"");
            let mut from = after.filter(|(at, _)| *at == slot).map(|(_, key)| rows::map_row(slot, map.id, key));
            loop {
                if entries.len() == limit || bytes >= PAGE_BYTES {
                    return Ok(Page { entries, more: true });
                }
                let room = Limit { rows: limit - entries.len(), bytes: PAGE_BYTES - bytes };
                let (rows, last) = self.page_step(&prefix, from.as_deref(), room)?;
                for (row, value) in &rows {
                    bytes += row.len() + value.len();
                    let (key, stored) = decode_entry(row, value)?;
                    entries.push(((slot, key), stored));
                }
                from = last;
                if from.is_none() {
                    break;
                }
            }
        }
        Ok(Page { entries, more: false })
    }
}
