//! What a source has emitted of a map: each entry's last value, each shard's last number, or each slot's last key.
//!
//! It gives a change its old value. Being keyed state, it also lets a savepoint continue at any later time and on any
//! number of shards: the scan emits the difference to the map.

use crate::errors::unavailable;
use crate::host::map_codec;
use bytes::Bytes;
use keystead_base::types::table::split_appended_key;
use keystead_base::types::{StoredValue, Value};
use keystead_partition::redis_value::collection_summary;
use keystead_partition::rows::{decode_number, encode_number, map_key, slot_of_row};
use keystead_stream::engine::rows::{self, RowKey, Table, Writes};
use keystead_stream::engine::{EntryChange, Follow, Scope, StepIo};
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use std::collections::BTreeMap;

/// The sub-key of a shard's number.
const NUMBER: &[u8] = b"n";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Scan,
    Journal,
}

/// One version of a map's entry.
pub(super) struct Entry {
    slot: u16,
    key: Bytes,
    /// An [`EntryChange::version`]; empty for a removal.
    version: Bytes,
    pub revision: u64,
    expires_ms: u64,
}

impl Entry {
    pub fn of(row: &[u8], value: Option<&Bytes>) -> Result<Self> {
        let damaged = || Error::new(ErrorKind::Fatal, "a map's row has no key");
        let (slot, key) = slot_of_row(row).zip(map_key(row)).ok_or_else(damaged)?;
        let mut entry = Entry { slot: slot.0, key, version: Bytes::new(), revision: 0, expires_ms: 0 };
        if let Some(stored) = value {
            let StoredValue { revision, value, expires_ms } = StoredValue::decode(stored).map_err(unavailable)?;
            let value = collection_summary(&value).map_or(value, |summary| Value::utf8(summary.to_string()));
            (entry.version, entry.revision) =
                (EntryChange::version(map_codec(value.codec), &value.data).into(), revision);
            entry.expires_ms = expires_ms;
        }
        Ok(entry)
    }

    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.expires_ms != 0 && self.expires_ms.cast_signed() <= now.0
    }
}

/// The state during one step.
pub(super) struct Emitted {
    pub id: u32,
    is_append_only: bool,
    is_bounded: bool,
    /// An empty value deletes the row.
    changed: BTreeMap<RowKey, Bytes>,
    /// What the step has read, which bounds what it writes.
    pub bytes: usize,
}

impl Emitted {
    pub fn new(id: u32, spec: &Follow) -> Self {
        Emitted {
            id,
            is_append_only: spec.shards.is_some(),
            is_bounded: spec.is_bounded,
            changed: BTreeMap::new(),
            bytes: 0,
        }
    }

    fn get(&self, row: &RowKey, io: &StepIo<'_>) -> Result<Bytes> {
        self.changed.get(row).map_or_else(|| Ok(io.host.get(row)?.unwrap_or_default()), |value| Ok(value.clone()))
    }

    /// Takes a version. Returns whether it is a change, which is then in `payload`.
    pub fn change(
        &mut self,
        entry: &Entry,
        origin: Origin,
        io: &mut StepIo<'_>,
        payload: &mut Vec<u8>,
    ) -> Result<bool> {
        self.bytes += entry.key.len() + entry.version.len();
        let old = match self.is_append_only {
            _ if self.is_bounded => self.pass(entry, io)?.then(Bytes::new),
            true => self.append(entry, origin, io)?.then(Bytes::new),
            false => self.replace(entry, origin, io)?,
        };
        payload.clear();
        Ok(old.map(|old| EntryChange::write(payload, &entry.key, &old, &entry.version)).is_some())
    }

    /// Returns whether a scan, which goes through a slot in the order of the keys, has not passed this entry before.
    fn pass(&mut self, entry: &Entry, io: &StepIo<'_>) -> Result<bool> {
        let row = rows::key(Table::State, self.id, Scope { slot: entry.slot, key: &[] }, &[]);
        // The first byte tells an empty key from none.
        let cursor = Bytes::from([&[1], &entry.key[..]].concat());
        let is_new = self.get(&row, io)? < cursor;
        if is_new {
            self.changed.insert(row, cursor);
        }
        Ok(is_new)
    }

    /// Returns the old version. A put of the same value is a change too, which a scan cannot tell.
    fn replace(&mut self, entry: &Entry, origin: Origin, io: &StepIo<'_>) -> Result<Option<Bytes>> {
        let row = rows::key(Table::State, self.id, Scope { slot: entry.slot, key: &entry.key }, &[]);
        let old = self.get(&row, io)?;
        if old == entry.version {
            return Ok(Some(old).filter(|old| origin == Origin::Journal && !old.is_empty()));
        }
        self.changed.insert(row, entry.version.clone());
        Ok(Some(old))
    }

    /// Returns whether the row is new. Jobs and other protocols write rows without a number, which are noted singly.
    fn append(&mut self, entry: &Entry, origin: Origin, io: &mut StepIo<'_>) -> Result<bool> {
        let is_overwritten = match split_appended_key(&entry.key) {
            Some(_) if entry.version.is_empty() => false,
            Some((shard, number)) => {
                let row = rows::key(Table::State, self.id, Scope { slot: entry.slot, key: shard }, NUMBER);
                let last = decode_number(&self.get(&row, io)?);
                if last < Some(number) {
                    self.changed.insert(row, encode_number(number));
                    return Ok(true);
                }
                origin == Origin::Journal
            }
            None => match self.replace(entry, Origin::Scan, io)? {
                Some(old) if old.is_empty() => return Ok(true),
                old => old.is_some() && !entry.version.is_empty(),
            },
        };
        if is_overwritten {
            let error = Error::new(ErrorKind::BadInput, "a row of an append-only table was overwritten")
                .at(format!("key {}", entry.key.escape_ascii()))
                .with_remedy("give each row a new key, or use a table with a primary key");
            io.out.reject(error, &String::from_utf8_lossy(&entry.version[1..]))?;
        }
        Ok(false)
    }

    pub fn store(self, writes: &mut Writes) {
        for (row, value) in &self.changed {
            if value.is_empty() { writes.delete(row) } else { writes.put(row, value) }
        }
    }
}
