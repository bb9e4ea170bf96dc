//! Gives operators the applied rows of their shard, and the maps beside them. Nothing here uses the network.

use super::errors::unavailable;
use super::shard::ShardRows;
use bytes::Bytes;
use keystead_base::types::{MapDescriptor, Slot, SlotRange, StoredValue, ValueCodec, affinity_of, slot_of};
use keystead_partition::{MapDirectory, rows as map_rows};
use keystead_stream::engine::rows::{self, Table};
use keystead_stream::engine::{Host, MapCodec, MapValue, Scope, StoredRow, TimerIndex};
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

#[derive(Clone)]
pub(super) struct ShardHost {
    pub rows: ShardRows,
    pub slots: RangeInclusive<u16>,
    /// The slots of the maps that it may read. After a split they are the old shard's for a while.
    pub readable: SlotRange,
    maps: Arc<dyn MapDirectory>,
    /// The step's processing time, by which map entries expire.
    pub now: Timestamp,
}

impl ShardHost {
    pub fn new(rows: ShardRows, maps: Arc<dyn MapDirectory>) -> Self {
        let slots = rows.slots.numbers();
        ShardHost { readable: rows.slots, now: Timestamp(rows.replica.time_ms().cast_signed()), rows, slots, maps }
    }

    /// Advances the processing time to the clock. It never goes back behind a committed step.
    pub fn tick(&mut self, unix_ms: u64) {
        self.now = self.now.max(Timestamp(unix_ms.max(self.rows.replica.time_ms()).cast_signed()));
    }

    /// The shard's slots from one on, followed by that of operator state.
    pub fn slots_from(&self, first: u16) -> impl Iterator<Item = u16> + use<> {
        (first.max(*self.slots.start())..=*self.slots.end()).chain([Scope::OPERATOR.slot])
    }

    /// At most `limit` rows of one table and id, from a row key (inclusive) on.
    pub fn scan_from(&self, table: Table, id: u32, from: &[u8], limit: usize) -> Result<Vec<StoredRow>> {
        let mut found = Vec::new();
        if !self.rows.may_have_rows(id) {
            return Ok(found);
        }
        for slot in self.slots_from(from.first_chunk().map_or(0, |slot| u16::from_be_bytes(*slot))) {
            found.extend(self.scan(&rows::prefix(slot, table, id), from, limit - found.len())?);
            if found.len() == limit {
                break;
            }
        }
        Ok(found)
    }

    fn entry(&self, map: &MapDescriptor, key: &[u8]) -> Result<Option<StoredValue>> {
        if map.options.replicated {
            let missing = || Error::new(ErrorKind::Unavailable, format!("map {:?} is not copied here yet", map.name));
            return Ok(self.maps.copy(&map.name).ok_or_else(missing)?.get(key).map_err(unavailable)?.0);
        }
        let slot = slot_in(map, key);
        if !self.readable.contains(slot) {
            let cause = format!("a key of map {:?} is in another partition", map.name);
            return Err(Error::failed(cause).with_remedy("key the stream by the map's key, or use a replicated map"));
        }
        let row = self.get(&map_rows::map_row(slot, map.id, key))?;
        row.map(|row| StoredValue::decode(&row).map_err(unavailable)).transpose()
    }
}

impl Host for ShardHost {
    fn get(&self, row: &[u8]) -> Result<Option<Bytes>> {
        self.rows.get(row).map_err(unavailable)
    }

    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<StoredRow>> {
        self.rows.scan_bounded(prefix, Bound::Included(from.max(prefix)), limit).map_err(unavailable)
    }

    fn scan_slots(&self, table: Table, id: u32, after: Option<&[u8]>, limit: usize) -> Result<Vec<StoredRow>> {
        self.scan_from(table, id, &after.map(|after| [after, &[0]].concat()).unwrap_or_default(), limit)
    }

    fn lookup(&self, map: &str, key: &[u8]) -> Result<Option<MapValue>> {
        // This peer may not have heard of the map yet, so a missing one is waited for.
        let missing =
            || Error::new(ErrorKind::Unavailable, format!("there is no map {map:?}")).with_remedy("create it");
        let entry = self.entry(&self.maps.map(map).ok_or_else(missing)?, key)?;
        let is_live = |entry: &StoredValue| entry.expires_ms == 0 || entry.expires_ms.cast_signed() > self.now.0;
        Ok(entry.filter(is_live).map(|entry| MapValue { codec: map_codec(entry.value.codec), data: entry.value.data }))
    }

    fn timer_index(&self) -> Option<&dyn TimerIndex> {
        self.rows.replica.is_on_disk().then_some(self)
    }
}

impl TimerIndex for ShardHost {
    fn window(&self) -> usize {
        self.rows.memory().timer_window()
    }

    fn slots(&self) -> RangeInclusive<u16> {
        self.slots.clone()
    }

    fn timers_from(&self, position: &[u8], limit: usize) -> Result<Vec<Bytes>> {
        self.rows.replica.timers_from(position, limit).map_err(unavailable)
    }
}

/// The slot of a map's entry.
pub(super) fn slot_in(map: &MapDescriptor, key: &[u8]) -> Slot {
    map.affinity().map_or_else(|| slot_of(affinity_of(key)), |affinity| slot_of(&affinity))
}

/// The codec under which a map stores such values.
pub fn value_codec(codec: MapCodec) -> ValueCodec {
    let mut known = (0..=u8::MAX).map_while(ValueCodec::from_number);
    known.find(|known| map_codec(*known) == codec).unwrap_or(ValueCodec::Bytes)
}

pub(super) fn map_codec(codec: ValueCodec) -> MapCodec {
    match codec {
        ValueCodec::Bytes => MapCodec::Bytes,
        ValueCodec::Utf8 => MapCodec::Utf8,
        ValueCodec::Json => MapCodec::Json,
        ValueCodec::Msgpack => MapCodec::Msgpack,
        ValueCodec::I64 => MapCodec::I64,
    }
}
