//! The rows of one stage in one partition, beside the maps that all stages of a harness share.

use crate::engine::rows::Table;
use crate::engine::{Host, MapValue, MemoryHost, Scope, StoredRow, partition_of};
use crate::error::{Error, Result};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Maps {
    pub(super) entries: BTreeMap<String, BTreeMap<Vec<u8>, MapValue>>,
    pub(super) replicated: BTreeSet<String>,
}

pub(super) struct TestHost<'a> {
    pub(super) rows: &'a MemoryHost,
    pub(super) maps: &'a Maps,
    pub(super) partition: u32,
    pub(super) partitions: u32,
}

impl Host for TestHost<'_> {
    fn get(&self, row: &[u8]) -> Result<Option<Bytes>> {
        self.rows.get(row)
    }

    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<StoredRow>> {
        self.rows.scan(prefix, from, limit)
    }

    fn scan_slots(&self, table: Table, id: u32, after: Option<&[u8]>, limit: usize) -> Result<Vec<StoredRow>> {
        self.rows.scan_slots(table, id, after, limit)
    }

    fn lookup(&self, map: &str, key: &[u8]) -> Result<Option<MapValue>> {
        let is_local = partition_of(Scope::of(key).slot, self.partitions) == self.partition;
        if !is_local && !self.maps.replicated.contains(map) {
            return Err(Error::failed(format!("the key of a lookup in the map {map:?} is in another partition"))
                .with_remedy("key the stream by the map's key, or use a replicated map"));
        }
        Ok(self.maps.entries.get(map).and_then(|entries| entries.get(key)).cloned())
    }
}
