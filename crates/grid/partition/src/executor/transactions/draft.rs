//! One run of a transaction over the rows that its attempt has fetched: what it writes, and which rows it misses.

use crate::entry::RowWrite;
use crate::executor::redis::weight_of;
use crate::rows;
use crate::state::expiry::is_expired;
use crate::state::indexes::Indexes;
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{MapId, Slot, StoredValue};
use keystead_transactions::{Fetched, Room, Writes, stored};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The revision of an entry that the draft has written. It equals none that a client has read.
const UNCOMMITTED: u64 = u64::MAX >> 1;
/// What one command may write where the writes are stored twice. The copies must fit into the same log entry.
const MAX_COPIED_BYTES: usize = 1 << 20;

pub(in crate::executor) struct Draft<'a> {
    fetched: &'a Fetched,
    pub written: HashMap<Bytes, Option<Bytes>>,
    /// By how many entries and bytes each map has grown in each partition.
    grown: BTreeMap<(Slot, MapId), (i64, i64)>,
    /// The rows that were needed and are not fetched. With any, the results are only a guess.
    pub missing: RefCell<BTreeSet<Bytes>>,
    pub writes: Vec<Writes>,
    /// About what `writes` take in a log entry.
    pub bytes: usize,
}

impl<'a> Draft<'a> {
    pub(in crate::executor) fn new(fetched: &'a Fetched) -> Self {
        let (written, grown, missing, writes) = Default::default();
        Draft { fetched, written, grown, missing, writes, bytes: 0 }
    }

    pub(in crate::executor) fn now_ms(&self) -> u64 {
        self.fetched.time.ms()
    }

    /// `None` if the row is missing.
    fn even_expired(&self, row: &Bytes) -> Option<Option<Bytes>> {
        let known = self.written.get(row).or_else(|| self.fetched.rows.get(row)).cloned();
        if known.is_none() {
            self.missing.borrow_mut().insert(row.clone());
        }
        known
    }

    /// A row's value, unless it has expired; `None` if the row is missing.
    pub(in crate::executor) fn get(&self, row: &Bytes) -> Option<Option<Bytes>> {
        Some(self.even_expired(row)?.filter(|value| !is_expired(Indexes::expiry_of(row, value), self.now_ms())))
    }

    /// The entry of a row that is fetched.
    pub(super) fn entry(&self, row: &Bytes) -> Result<Option<StoredValue>> {
        let value = self.get(row).ok_or_else(|| Error::internal("a transaction has not fetched one of its rows"))?;
        value.map(|value| StoredValue::decode(&value)).transpose()
    }

    fn room(&self, slot: Slot, map: MapId) -> Option<(Slot, &'a Room)> {
        let partition = *self.fetched.partitions.get(&slot)?;
        Some((partition, self.fetched.rooms.get(&partition)?.iter().find(|room| room.map == map)?))
    }

    /// Adds one command's writes.
    ///
    /// # Errors
    /// Why a partition has no room for them. The draft then stays as it was.
    pub(in crate::executor) fn add(&mut self, mut writes: Writes) -> Result<()> {
        if writes.entries.is_empty() {
            return Ok(());
        }
        let (mut grown, mut copied, mut rows) = (BTreeMap::new(), 0, Vec::with_capacity(writes.entries.len()));
        for (row, entry) in &writes.entries {
            // This also has the slot locked, if the command has not read the entry.
            let old = self.even_expired(row).flatten();
            let new = entry.clone().map(|entry| StoredValue { revision: UNCOMMITTED, ..entry }.encode());
            if let Some((partition, room)) = rows::map_of(row).and_then(|map| self.room(stored::slot_of(row), map)) {
                room.refusal.clone().map_or(Ok(()), Err)?;
                let before = self.grown.get(&(partition, room.map)).copied().unwrap_or_default();
                let (after, ..) = grown.entry((partition, room.map)).or_insert((before, before, room));
                for (sign, value) in [(-1, old), (1, new.clone())] {
                    if let Some(weight) = value.and_then(|value| weight_of(&RowWrite::put(row.clone(), value))) {
                        *after = (after.0 + sign, after.1 + sign * (row.len() + weight) as i64);
                    }
                }
                copied += if room.is_followed { row.len() + new.as_ref().map_or(0, Bytes::len) } else { 0 };
            }
            rows.push((row.clone(), new));
        }
        for (after, before, room) in grown.values() {
            if let Some((entries, bytes, error)) = &room.growth
                && (after.0 > before.0.max(*entries) || after.1 > before.1.max(*bytes))
            {
                return Err(error.clone());
            }
        }
        // Until its slot is locked, it is unknown whether a table wants an entry.
        writes.appended.retain(|each| self.is_mirrored(each.slot) != Some(false));
        let mirrored = writes.appended.iter().filter(|each| self.is_mirrored(each.slot) == Some(true));
        let as_rows = mirrored.map(|each| keystead_resp::Appended::new(each.key.clone(), each.id, each.fields.clone()));
        // The decision, the table and its journal each have them.
        copied += as_rows.map(|each| each.key.len() + 3 * each.to_json().len()).sum::<usize>();
        if copied > MAX_COPIED_BYTES {
            let what =
                "the writes exceed the limit of 1 MiB, which applies while a pipeline or a table follows the keys";
            return Err(Error::new(Code::TooLarge, what));
        }
        self.grown.extend(grown.into_iter().map(|(at, (after, ..))| (at, after)));
        // Only the last value of a page is committed.
        let replaced = writes
            .pages
            .iter()
            .filter_map(|(row, _)| Some(row.len() + self.written.get(row)?.as_ref().map_or(0, Bytes::len)));
        let replaced: usize = replaced.sum();
        rows.extend(writes.pages.iter().cloned());
        self.bytes = self.bytes.saturating_sub(replaced) + copied;
        self.bytes += rows.iter().map(|(row, value)| row.len() + value.as_ref().map_or(0, Bytes::len)).sum::<usize>();
        self.written.extend(rows);
        self.writes.push(writes);
        Ok(())
    }

    /// `None` if the slot is not locked.
    fn is_mirrored(&self, slot: Slot) -> Option<bool> {
        let rooms = self.fetched.rooms.get(self.fetched.partitions.get(&slot)?)?;
        Some(rooms.iter().any(|room| room.is_mirrored))
    }
}
