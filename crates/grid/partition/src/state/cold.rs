//! Evicts values to the backend and loads these cold values back, verified by the backend's checksum.
//!
//! Loading never changes a row's content. A loaded value is used only if the row is still cold, and the row is pinned
//! during the load, so it cannot change and become cold again meanwhile.

#[cfg(test)]
mod tests;

use super::State;
use super::cells::{RowKey, Swept};
use super::replica::ReplicaState;
use crate::rows;
use bytes::Bytes;
use keystead_base::clock::{ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result};
use parking_lot::{RwLockReadGuard, RwLockWriteGuard};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Rows whose values are in RAM, and stay there until this is dropped.
pub struct Pinned {
    state: Arc<ReplicaState>,
    rows: Vec<RowKey>,
}

impl Drop for Pinned {
    fn drop(&mut self) {
        self.state.write().unpin(&self.rows);
    }
}

/// The position of a sweep over a replica's rows.
#[derive(Clone, Debug, Default)]
pub struct SweepCursor(Option<RowKey>);

impl SweepCursor {
    /// Whether the sweep has wrapped around.
    pub fn is_at_the_start(&self) -> bool {
        self.0.is_none()
    }
}

impl State {
    fn pin(&mut self, row: RowKey) {
        *self.pins.entry(row).or_default() += 1;
    }

    fn unpin(&mut self, rows: &[RowKey]) {
        for row in rows {
            if let Some(count) = self.pins.get_mut(row.as_slice()) {
                *count -= 1;
                if *count == 0 {
                    self.pins.remove(row.as_slice());
                }
            }
        }
    }

    /// Whether any value is in RAM besides those that stay there.
    fn has_values_to_evict(&self) -> bool {
        let staying = self.rows.range(Bound::Included(&rows::RESIDENT)).count();
        self.rows.len() > self.rows.cold() + staying
    }

    fn has_cold(&self) -> bool {
        self.disk.is_some() || self.rows.cold() > 0
    }

    fn is_cold(&self, row: &[u8]) -> bool {
        self.rows.get(row).is_some_and(super::cells::Found::is_cold)
    }
}

impl ReplicaState {
    /// Held while values are loaded, to exclude a snapshot install.
    fn loading(&self) -> RwLockReadGuard<'_, ()> {
        self.installing.read()
    }

    pub(crate) fn replacing(&self) -> RwLockWriteGuard<'_, ()> {
        self.installing.write()
    }

    /// Whether any of the rows is cold and must be loaded before a non-blocking thread reads it.
    pub fn any_cold<'a>(&self, rows: impl IntoIterator<Item = &'a [u8]>) -> bool {
        let state = self.read();
        state.has_cold() && rows.into_iter().any(|row| state.is_cold(row) || state.misses(row))
    }

    /// The length of a row's value if the row is cold. On disk, where only a read tells, it is the mean length.
    pub(crate) fn cold_len(&self, row: &[u8]) -> Option<usize> {
        let state = self.read();
        match &state.disk {
            Some(disk) => state.misses(row).then(|| (disk.bytes / disk.rows.max(1)) as usize),
            None => state.rows.get(row).filter(|cell| cell.is_cold()).map(super::cells::Found::len),
        }
    }

    pub(crate) fn has_cold(&self) -> bool {
        self.read().has_cold()
    }

    /// Loads cold rows on a blocking thread and keeps them in RAM until the pins are dropped. A replica on disk loads
    /// them into the row cache instead.
    ///
    /// # Errors
    /// Backend corruption or disk errors.
    pub async fn warm(self: &Arc<Self>, wanted: Vec<Bytes>) -> Result<Option<Pinned>> {
        if self.is_on_disk() {
            let (state, lookup) = (self.clone(), self.read().look_up(wanted.iter().map(|row| &row[..])));
            return run_on(&self.threads, ThreadKind::Backend, move || state.finish(lookup)).await?.map(|_| None);
        }
        let Some(pinned) = self.pin_cold(&wanted) else { return Ok(None) };
        let load = move || {
            pinned.state.load_pinned(&pinned.rows)?;
            Ok(Some(pinned))
        };
        run_on(&self.threads, ThreadKind::Backend, load).await?
    }

    fn pin_cold(self: &Arc<Self>, wanted: &[Bytes]) -> Option<Pinned> {
        let mut state = self.write();
        let cold = wanted.iter().filter(|row| state.is_cold(row));
        let rows: Vec<RowKey> = cold.map(|row| RowKey::new(row)).collect();
        rows.iter().for_each(|row| state.pin(row.clone()));
        drop(state);
        (!rows.is_empty()).then(|| Pinned { state: self.clone(), rows })
    }

    /// Reads pinned rows from the backend; `None` for a missing one.
    fn fetch(&self, rows: &[RowKey]) -> Result<Vec<Option<Bytes>>> {
        let wanted: Vec<Bytes> = rows.iter().map(RowKey::to_bytes).collect();
        self.memory.stats.cold_reads.fetch_add(wanted.len() as u64, Relaxed);
        self.backend.get_many(self.key, &wanted)
    }

    /// Loads pinned rows into their cells. Blocks.
    fn load_pinned(&self, pinned: &[RowKey]) -> Result<()> {
        let _whole = self.loading();
        let cold: Vec<RowKey> = {
            let state = self.read();
            pinned.iter().filter(|row| state.is_cold(row.as_slice())).cloned().collect()
        };
        let found = self.fetch(&cold)?;
        let mut state = self.write();
        for (row, value) in cold.iter().zip(found) {
            // Changed or deleted meanwhile: the current state is newer.
            let Some(len) = state.rows.get(row.as_slice()).filter(|cell| cell.is_cold()).map(|cell| cell.len()) else {
                continue;
            };
            let value = value.filter(|value| value.len() == len).ok_or_else(|| self.missing(row))?;
            state.rows.warm(row.as_slice(), &value);
        }
        self.report(&mut state);
        Ok(())
    }

    fn missing(&self, row: &RowKey) -> Error {
        let what = format!("the {} backend has lost the value of row {row:?}", self.backend.name());
        Error::new(Code::CorruptRow, what).at(format!("replica {}", self.key))
    }

    /// A row's value. Blocks to load it if it is cold.
    pub(crate) fn get_cold(&self, row: &[u8]) -> Result<Option<Bytes>> {
        let pinned = [RowKey::new(row)];
        self.write().pin(pinned[0].clone());
        self.memory.stats.cold_reads_inline.fetch_add(1, Relaxed);
        let loaded = self.load_pinned(&pinned);
        let mut state = self.write();
        let value = state.rows.get(row).map(|cell| cell.value());
        state.unpin(&pinned);
        drop(state);
        loaded?;
        match value {
            Some(None) => Err(self.missing(&pinned[0])),
            Some(value) => Ok(value),
            None => Ok(None),
        }
    }

    /// Fills in the values of cold rows without caching them, and omits rows deleted meanwhile. Blocks if any row is
    /// cold.
    pub(crate) fn fill(&self, taken: Vec<(RowKey, Option<Bytes>)>) -> Result<Vec<(Bytes, Bytes)>> {
        let cold: Vec<RowKey> = taken.iter().filter(|(_, value)| value.is_none()).map(|(row, _)| row.clone()).collect();
        let mut filled = Vec::with_capacity(taken.len());
        if cold.is_empty() {
            filled.extend(taken.into_iter().filter_map(|(row, value)| Some((row.to_bytes(), value?))));
            return Ok(filled);
        }
        {
            let mut state = self.write();
            cold.iter().for_each(|row| state.pin(row.clone()));
        }
        let whole = self.loading();
        let found = self.fetch(&cold);
        let mut state = self.write();
        state.unpin(&cold);
        drop(whole);
        let mut found = found?.into_iter();
        for (row, value) in taken {
            if let Some(value) = value {
                filled.push((row.to_bytes(), value));
                continue;
            }
            let loaded = found.next().flatten();
            let Some(cell) = state.rows.get(row.as_slice()) else { continue };
            let value = match cell.peek() {
                Some(value) => value,
                None => loaded.filter(|value| value.len() == cell.len()).ok_or_else(|| self.missing(&row))?,
            };
            filled.push((row.to_bytes(), value));
        }
        Ok(filled)
    }

    /// One sweep step: evicts clean values that were unused since the last pass. Returns the next position and the
    /// bytes freed.
    pub fn sweep(&self, hand: SweepCursor, most_rows: usize) -> (SweepCursor, usize) {
        // While keys alone exceed the eviction target, sweeps repeat without end, even on an idle peer.
        if !self.evictable || self.is_on_disk() || hand.is_at_the_start() && !self.read().has_values_to_evict() {
            return (SweepCursor(None), 0);
        }
        let mut state = self.write();
        let State { rows, pins, disk: None, .. } = &mut *state else { return (SweepCursor(None), 0) };
        let keep = |row: &RowKey| rows::is_resident(row.as_slice()) || pins.contains_key(row.as_slice());
        let Swept { next, evicted, freed } = rows.sweep(hand.0.as_ref(), most_rows, keep);
        self.memory.stats.evicted.fetch_add(evicted as u64, Relaxed);
        self.report(&mut state);
        (SweepCursor(next), freed)
    }

    /// Bytes of RAM that a checkpoint would make evictable.
    pub fn evictable_bytes(&self) -> usize {
        if self.evictable { self.read().held().1 } else { 0 }
    }

    /// The number of cold rows. On disk, that is all rows except those that never leave RAM.
    pub fn cold_rows(&self) -> usize {
        let state = self.read();
        state.disk.as_ref().map_or(state.rows.cold(), |disk| disk.rows as usize)
    }
}
