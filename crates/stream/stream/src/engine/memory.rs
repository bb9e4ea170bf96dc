//! A [`Host`] in memory, for driving operators without a grid.

use super::context::{Host, MapValue, StoredRow};
use super::rows::{Table, Writes, prefix};
use crate::error::Result;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Bound;

/// Committed rows and map entries in memory.
#[derive(Clone, Debug, Default)]
pub struct MemoryHost {
    /// The rows.
    pub rows: BTreeMap<Bytes, Bytes>,
    /// What lookups find, by map name and key.
    pub maps: BTreeMap<(String, Vec<u8>), MapValue>,
}

impl MemoryHost {
    /// Commits the writes of a step.
    pub fn apply(&mut self, writes: &Writes) {
        for (row, value) in writes.iter() {
            match value {
                Some(value) => self.rows.insert(Bytes::copy_from_slice(row), Bytes::copy_from_slice(value)),
                None => self.rows.remove(row),
            };
        }
    }

    fn rows_from(&self, from: Bound<&[u8]>) -> impl Iterator<Item = StoredRow> {
        self.rows.range::<[u8], _>((from, Bound::Unbounded)).map(|(row, value)| (row.clone(), value.clone()))
    }
}

impl Host for MemoryHost {
    fn get(&self, row: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.rows.get(row).cloned())
    }

    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<StoredRow>> {
        let rows = self.rows_from(Bound::Included(from.max(prefix)));
        Ok(rows.take_while(|(row, _)| row.starts_with(prefix)).take(limit).collect())
    }

    fn scan_slots(&self, table: Table, id: u32, after: Option<&[u8]>, limit: usize) -> Result<Vec<StoredRow>> {
        let wanted = prefix(0, table, id);
        let rows = self.rows_from(after.map_or(Bound::Unbounded, Bound::Excluded));
        Ok(rows.filter(|(row, _)| row.get(2..wanted.len()) == Some(&wanted[2..])).take(limit).collect())
    }

    fn lookup(&self, map: &str, key: &[u8]) -> Result<Option<MapValue>> {
        Ok(self.maps.get(&(map.to_owned(), key.to_vec())).cloned())
    }
}
