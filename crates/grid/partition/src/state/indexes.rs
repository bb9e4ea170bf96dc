//! In-memory indexes over a replica's rows: expiry times, and entries and bytes per map. They are rebuilt from the rows
//! at startup and updated on every apply, so all replicas agree and a new leader has them immediately. Only a replica
//! on disk persists them.

use super::cells::Before;
use super::expiry::ExpiryIndex;
use crate::rows;
use keystead_base::types::{HybridTime, MapId, StoredValue};
use keystead_stream::engine::rows::id_of;
use std::collections::BTreeMap;

/// The size of a map in one replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MapSize {
    /// Entries, including expired ones that are not deleted yet.
    pub entries: u64,
    /// Bytes of their row keys and stored values.
    pub bytes: u64,
}

impl MapSize {
    /// The size when a row changes: value lengths before and after, `None` where there is no row.
    #[must_use]
    pub fn with(mut self, row: usize, before: Option<usize>, after: Option<usize>) -> Self {
        if let Some(len) = before {
            self.entries = self.entries.saturating_sub(1);
            self.bytes = self.bytes.saturating_sub((row + len) as u64);
        }
        if let Some(len) = after {
            self.entries += 1;
            self.bytes += (row + len) as u64;
        }
        self
    }
}

/// The indexes of a replica.
#[derive(Debug, Default)]
pub(crate) struct Indexes {
    pub(super) maps: BTreeMap<MapId, MapSize>,
    /// The rows of pipelines, by their id and, for a shard's own rows, their slot number.
    pub(crate) pipelines: BTreeMap<(u32, Option<u16>), MapSize>,
    /// Rows that expire, by their time.
    pub(crate) expiry: ExpiryIndex,
    /// The partition's time, in Unix milliseconds.
    pub(crate) time_ms: u64,
}

fn pipeline_of(row: &[u8]) -> Option<(u32, Option<u16>)> {
    Some((id_of(row)?, rows::is_resident(row).then(|| u16::from_be_bytes([row[0], row[1]]))))
}

impl Indexes {
    /// When a row with this value expires, by the partition's time; 0: never.
    pub(crate) fn expiry_of(row: &[u8], value: &[u8]) -> u64 {
        if rows::is_map_row(row) { StoredValue::expiry_of(value) } else { 0 }
    }

    /// Records a put; `before` describes the previous value.
    pub(crate) fn on_put(&mut self, row: &[u8], value: &[u8], expires_ms: u64, before: Option<Before>) {
        self.expiry.moved(row, before.map_or(0, |before| before.expires_ms), expires_ms);
        self.resize(row, before.map(|before| before.len), Some(value.len()));
        if rows::is_time_row(row) {
            self.time_ms = rows::decode_number(value).map_or(0, |time| HybridTime(time).ms());
        }
    }

    /// Records a delete; `before` describes the previous value.
    pub(crate) fn on_delete(&mut self, row: &[u8], before: Before) {
        self.expiry.moved(row, before.expires_ms, 0);
        self.resize(row, Some(before.len), None);
    }

    /// Updates the size of a row's map or pipeline, given the lengths of its values.
    #[inline]
    pub(super) fn resize(&mut self, row: &[u8], before: Option<usize>, after: Option<usize>) {
        fn update<K: Ord + Copy>(sizes: &mut BTreeMap<K, MapSize>, key: K, change: impl FnOnce(MapSize) -> MapSize) {
            let size = sizes.entry(key).or_default();
            *size = change(*size);
            if size.entries == 0 {
                sizes.remove(&key);
            }
        }
        let change = |size: MapSize| size.with(row.len(), before, after);
        if let Some(map) = rows::map_of(row) {
            update(&mut self.maps, map, change);
        } else if let Some(id) = pipeline_of(row) {
            update(&mut self.pipelines, id, change);
        }
    }

    /// Bytes of RAM that the indexes take.
    pub(crate) fn held(&self) -> usize {
        self.expiry.held()
    }

    /// The size of a map.
    pub(crate) fn map_size(&self, map: MapId) -> MapSize {
        self.maps.get(&map).copied().unwrap_or_default()
    }

    /// The maps that have entries here.
    pub(crate) fn map_sizes(&self) -> impl Iterator<Item = (MapId, MapSize)> {
        self.maps.iter().map(|(map, size)| (*map, *size))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_base::types::Slot;

    #[test]
    fn a_maps_entries_and_bytes_are_counted() {
        let mut indexes = Indexes::default();
        let row = rows::map_row(Slot(3), MapId(7), b"key");
        let other = rows::map_row(Slot(3), MapId(8), b"key");
        let before = |len| Before { len, expires_ms: 0, changed_in: 0 };
        indexes.on_put(&row, b"value", 0, None);
        indexes.on_put(&other, b"", 0, None);
        indexes.on_put(&row, b"longer value", 0, Some(before(5)));
        let size = |entries, bytes| MapSize { entries, bytes };
        assert_eq!(indexes.map_size(MapId(7)), size(1, row.len() as u64 + 12));
        indexes.on_delete(&row, before(12));
        assert_eq!(indexes.map_sizes().collect::<Vec<_>>(), [(MapId(8), size(1, other.len() as u64))]);
        assert_eq!(indexes.map_size(MapId(7)), size(0, 0));
    }
}
