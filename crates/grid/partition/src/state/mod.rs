//! A replica's rows, indexes, fence and applied index, which change together. `apply` only puts and deletes rows.

pub(crate) mod capture;
pub(crate) mod cells;
pub(crate) mod changed;
pub(crate) mod checkpoint;
pub(crate) mod cold;
pub(crate) mod disk;
pub(crate) mod expiry;
pub(crate) mod feed;
pub(crate) mod force_recovery;
pub(crate) mod indexes;
pub(crate) mod memory;
mod migrate;
mod pages;
pub(crate) mod read;
pub(crate) mod replica;
pub(crate) mod snapshot;

use super::entry::{Change, PartitionEntry, Steps};
use super::rows;
use cells::{Cell, Found, RowKey, Table};
use changed::Changed;
use checkpoint::Position;
use feed::Feed;
use indexes::Indexes;
use keystead_raft::{LogId, term_of};
use memory::Memory;
use pages::Pages;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct State {
    pub(super) position: Position,
    /// All rows, or the kept ones of a replica on disk.
    pub(super) rows: Table,
    pub(super) disk: Option<Box<disk::OnDisk>>,
    pub(super) indexes: Indexes,
    /// Rows that changed since the last checkpoint, for backends that take changes.
    pub(super) changed: Changed,
    /// Log bytes applied since the group last asked for a checkpoint.
    pub(super) log_bytes: u64,
    /// Pin counts of rows that are being loaded or used. Pinned rows are not evicted.
    pub(super) pins: BTreeMap<RowKey, u32>,
    pub(super) captures: capture::Captures,
    /// The memory use last reported: (total, dirty).
    pub(super) reported: (usize, usize),
}

impl State {
    pub(super) fn advance(&mut self, log_id: LogId) -> bool {
        self.position.applied = Some(log_id);
        true
    }

    /// Passes an entry through the fence, and on to the feed. Returns whether it takes effect.
    fn admit(&mut self, log_id: &LogId, entry: &PartitionEntry, feed: Option<&Feed>) -> bool {
        let batch = match entry {
            PartitionEntry::Marker(marker) => return self.position.fence.admit_marker(term_of(log_id), marker),
            PartitionEntry::Batch(batch) => batch,
        };
        let is_admitted = self.position.fence.admit_batch(term_of(log_id), batch);
        if let Some(feed) = feed.filter(|_| is_admitted) {
            feed.append(batch);
        }
        is_admitted
    }

    pub(super) fn apply(
        &mut self,
        log_id: &LogId,
        (steps, entry): (Steps<'_>, PartitionEntry),
        track: bool,
        feed: Option<&Feed>,
    ) -> bool {
        if !self.admit(log_id, &entry, feed) {
            return false;
        }
        let PartitionEntry::Batch(batch) = entry else { return true };
        for (row, value) in steps {
            match value {
                Some(value) => self.put(row, value, track),
                None => self.delete(row, track),
            }
        }
        for write in batch.writes {
            match write.change {
                Change::Put(value) => self.put(&write.row, &value, track),
                Change::Drop | Change::Remove { .. } => self.delete(&write.row, track),
            }
        }
        true
    }

    /// The newest revision recorded in the rows.
    pub(super) fn revision(&self) -> u64 {
        let row = self.rows.get(&rows::partition_row(rows::PartitionRow::Revision)).and_then(Found::value);
        row.and_then(|row| rows::decode_number(&row)).unwrap_or(0)
    }

    fn put(&mut self, row: &[u8], value: &[u8], track: bool) {
        self.captures.note(row, Some(value));
        let expires_ms = Indexes::expiry_of(row, value);
        let before = self.rows.put(row, value, expires_ms, if track { self.changed.generation() } else { 0 });
        if track && self.lists(row) {
            self.changed.put(row, before.map(|before| before.changed_in));
        }
        self.indexes.on_put(row, value, expires_ms, before);
    }

    /// A cell is always listed, because the checkpoint marks it clean.
    fn lists(&mut self, row: &[u8]) -> bool {
        !self.rows.is_paged(row) || self.changed.has_room(self.rows.bytes())
    }

    /// The rows that changed since this was last called, for a checkpoint that begins.
    pub(super) fn take_changed(&mut self) -> Changed {
        let (taken, next) = self.changed.take();
        if next.is_none() {
            self.rows.forget_generations();
        }
        taken
    }

    /// Bytes of RAM: (total, not evictable before a checkpoint).
    pub(super) fn held(&self) -> (usize, usize) {
        let changed = self.changed.held();
        let (tree, unflushed) = self.disk.as_ref().map_or((0, 0), |disk| disk.tree.held());
        (self.rows.held() + changed + self.indexes.held() + tree, self.rows.dirty() + changed + unflushed)
    }

    fn delete(&mut self, row: &[u8], track: bool) {
        if let Some(before) = self.rows.delete(row) {
            self.captures.note(row, None);
            if track && self.lists(row) {
                self.changed.delete(row);
            }
            self.indexes.on_delete(row, before);
        }
    }
}

/// Builds a state in row order from a checkpoint or snapshot. Values stay in RAM while the memory limit allows; the
/// rest start cold. Several states load concurrently, so each reports its memory use as it grows.
pub(super) struct StateBuilder<'a> {
    memory: &'a Memory,
    evictable: bool,
    rows: Vec<(RowKey, Cell)>,
    pages: Option<Pages>,
    indexes: Indexes,
    held: usize,
    /// The part of `held` that has been reported.
    accounted: usize,
}

/// A loading state reports its memory use after growing by this many bytes.
const REPORT_EVERY_BYTES: usize = 64 << 10;

impl<'a> StateBuilder<'a> {
    pub(super) fn new(memory: &'a Memory, evictable: bool) -> Self {
        let pages = (!evictable).then(Pages::default);
        StateBuilder { memory, evictable, rows: Vec::new(), pages, indexes: Indexes::default(), held: 0, accounted: 0 }
    }

    /// For the kept rows of a replica on disk, none of which is cold.
    fn kept(memory: &'a Memory) -> Self {
        let mut builder = StateBuilder::new(memory, false);
        builder.pages = None;
        builder
    }

    pub(super) fn add(&mut self, row: &[u8], value: &[u8]) {
        let expires_ms = Indexes::expiry_of(row, value);
        self.indexes.on_put(row, value, expires_ms, None);
        let unaccounted = self.held - self.accounted;
        let resident = !self.evictable || self.memory.has_room_for(unaccounted) || rows::is_resident(row);
        if let Some(pages) = self.pages.as_mut().filter(|_| Pages::takes(row)) {
            self.held += row.len() + value.len();
            pages.put(row, value, 0);
        } else {
            self.held += Table::cost(row, value, resident);
            self.rows.push((RowKey::new(row), Table::clean_cell(value, expires_ms, resident)));
        }
        if self.held - self.accounted >= REPORT_EVERY_BYTES {
            self.memory.account(self.accounted, self.held);
            self.accounted = self.held;
        }
    }

    /// Returns the state, which takes over the reported memory.
    pub(super) fn finish(mut self) -> State {
        State {
            rows: Table::from_sorted(std::mem::take(&mut self.rows)).with(self.pages.take()),
            indexes: std::mem::take(&mut self.indexes),
            reported: (std::mem::take(&mut self.accounted), 0),
            ..State::default()
        }
    }
}

impl Drop for StateBuilder<'_> {
    fn drop(&mut self) {
        self.memory.account(self.accounted, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_that_are_filled_side_by_side_share_the_room() {
        let memory = Memory::new(Some(1 << 20));
        let mut fillings = [StateBuilder::new(&memory, true), StateBuilder::new(&memory, true)];
        for row in 0..1000u16 {
            fillings.iter_mut().for_each(|filling| filling.add(&rows_key(row), &[0; 1000]));
        }
        let [one, other] = fillings;
        let resident = |state: &State| state.rows.held();
        let (one, accounted) = (one.finish(), memory.used());
        // Keys always stay in RAM; values stop at half of the limit.
        let keys = 2 * 1000 * Table::cost(&rows_key(0), &[], false);
        assert!(
            (512 << 10..(512 << 10) + keys + 3 * REPORT_EVERY_BYTES).contains(&(accounted as usize)),
            "{accounted}"
        );
        assert!(resident(&one) - keys / 2 < 256 << 10, "the other took its part: {}", resident(&one));
        drop(other);
        assert_eq!(memory.used(), one.reported.0 as u64, "what is not finished gives back what it took");
    }

    fn rows_key(row: u16) -> [u8; 12] {
        let mut key = [0; 12];
        key[10..].copy_from_slice(&row.to_be_bytes());
        key
    }
}
