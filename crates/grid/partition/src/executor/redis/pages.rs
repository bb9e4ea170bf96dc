//! The pages of large Redis collections: which entry owns them, and their deletion.
//!
//! Any write may replace or remove a collection's entry: a Redis command, a put, expiry, eviction or a dropped map.
//! All of them pass through [`Run::put`], which then only notes that the pages are orphans. Later turns delete those
//! in pieces.
//!
//! | table | row | value |
//! |---|---|---|
//! | 11 | slot, 11, map, collection id (8), page (8) | the page |
//! | 12 | partition-wide, 12, 0, the entry's row | the collection's id and bytes (8 each) |
//! | 13 | partition-wide, 13, 0, the prefix of the pages' rows | nothing |

use crate::entry::RowWrite;
use crate::executor::run::Run;
use crate::executor::turn::Turn;
use crate::redis_value;
use crate::{ReplicaState, rows};
use bytes::{Buf, Bytes};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{MapId, Slot, StoredValue};
use keystead_resp::stored::COLLECTION_SCHEMA;
use std::collections::{BTreeMap, VecDeque};

pub(in crate::executor) const PAGE_TABLE: u8 = 11;
pub(in crate::executor) const OWNERS: &[u8] = &[0xff, 0xff, 12, 0, 0, 0, 0];
pub(in crate::executor) const ORPHANS: &[u8] = &[0xff, 0xff, 13, 0, 0, 0, 0];
/// The most pages that one batch deletes.
const SWEEP_ROWS: usize = 512;

fn page_prefix(slot: Slot, map: MapId, id: u64) -> Vec<u8> {
    [&slot.0.to_be_bytes()[..], &[PAGE_TABLE], &map.0.to_be_bytes(), &id.to_be_bytes()].concat()
}

pub(super) fn page_row(slot: Slot, map: MapId, id: u64, page: u64) -> Bytes {
    [&page_prefix(slot, map, id)[..], &page.to_be_bytes()].concat().into()
}

pub(super) fn is_page(row: &[u8]) -> bool {
    row.len() == 23 && row[2] == PAGE_TABLE
}

/// The pages of one collection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Paged {
    pub(super) id: u64,
    bytes: u64,
}

impl Paged {
    /// The pages of the entry that a write puts, if it has any.
    pub(super) fn of(write: &RowWrite) -> Option<Self> {
        // Nearly every write is settled by the schema number in the value's header.
        let value = write.value().filter(|value| value.get(2..6) == Some(&COLLECTION_SCHEMA.to_le_bytes()[..]))?;
        let header = redis_value::paged_collection(&StoredValue::decode(value).ok()?.value)?;
        Some(Paged { id: header.id, bytes: header.bytes })
    }
}

/// A run's copy of tables 12 and 13.
pub(in crate::executor) struct Collections {
    owners: BTreeMap<Bytes, Paged>,
    /// The prefixes of orphaned pages, each with the last batch that wrote such a page.
    orphans: VecDeque<(Bytes, u64)>,
    /// The ids that the current command keeps, possibly under another key.
    pub(super) kept: Vec<u64>,
}

impl Collections {
    /// # Errors
    /// When a row cannot be read.
    pub(in crate::executor) fn rebuild(replica: &ReplicaState) -> Result<Self> {
        let owner = |(row, mut value): (Bytes, Bytes)| match value.len() {
            16 => Ok((row.slice(OWNERS.len()..), Paged { id: value.get_u64(), bytes: value.get_u64() })),
            _ => Err(Error::new(Code::CorruptRow, "the row of a Redis collection's owner cannot be read")),
        };
        let owners = replica.scan(OWNERS, None, usize::MAX)?.into_iter().map(owner).collect::<Result<_>>()?;
        let orphans = replica.scan(ORPHANS, None, usize::MAX)?.into_iter();
        let orphans = orphans.map(|(row, _)| (row.slice(ORPHANS.len()..), 0)).collect();
        Ok(Collections { owners, orphans, kept: Vec::new() })
    }

    /// Bytes in the pages of a map's entries.
    pub(in crate::executor) fn bytes_in(&self, map: MapId) -> u64 {
        self.owners.iter().filter(|(row, _)| rows::map_of(row) == Some(map)).map(|(_, paged)| paged.bytes).sum()
    }

    /// Whether pages can be deleted, now that batches up to `effective` are applied.
    pub(in crate::executor) fn has_garbage(&self, effective: u64) -> bool {
        self.orphans.front().is_some_and(|(_, written_in)| *written_in <= effective)
    }
}

/// What a written entry counts towards its map's limit: its value and its pages.
pub(in crate::executor) fn weight_of(write: &RowWrite) -> Option<usize> {
    Some(write.value()?.len() + Paged::of(write).map_or(0, |paged| paged.bytes as usize))
}

impl Run {
    /// Like [`weight_of`], for an existing entry.
    pub(in crate::executor) fn weight(&self, row: &[u8]) -> Option<usize> {
        Some(self.view.row_len(row)? + self.collections.owners.get(row).map_or(0, |paged| paged.bytes as usize))
    }

    /// Keeps tables 12 and 13 in step with a write to an entry.
    pub(in crate::executor) fn track_pages(&mut self, turn: &mut Turn, write: &RowWrite) {
        let new = Paged::of(write);
        let old = match new {
            Some(new) => self.collections.owners.insert(write.row.clone(), new),
            None => self.collections.owners.remove(&write.row),
        };
        if old == new {
            return;
        }
        let row = Bytes::from([OWNERS, &write.row].concat());
        let encoded = new.map(|new| [new.id.to_be_bytes(), new.bytes.to_be_bytes()].concat());
        self.put(
            turn,
            encoded.map_or_else(|| RowWrite::drop(row.clone()), |value| RowWrite::put(row.clone(), value.into())),
        );
        let is_kept = |id: &u64| new.is_some_and(|new| new.id == *id) || self.collections.kept.contains(id);
        if let Some(id) = old.map(|old| old.id).filter(|id| !is_kept(id))
            && let Some((slot, map)) = rows::slot_of_row(&write.row).zip(rows::map_of(&write.row))
        {
            self.orphan_pages(turn, page_prefix(slot, map, id).into());
        }
    }

    /// Notes that the pages with this prefix are to be deleted.
    pub(in crate::executor) fn orphan_pages(&mut self, turn: &mut Turn, prefix: Bytes) {
        self.put(turn, RowWrite::put([ORPHANS, &prefix].concat().into(), Bytes::new()));
        self.collections.orphans.push_back((prefix, self.next));
    }

    /// Writes an entry of a backup. The pages of the entry before it stay, since a rename may have passed them on.
    pub(in crate::executor) fn put_keeping_pages(&mut self, turn: &mut Turn, write: RowWrite) {
        self.collections.kept.extend(self.collections.owners.get(&write.row).map(|paged| paged.id));
        self.put(turn, write);
        self.collections.kept.clear();
    }

    /// Deletes some orphaned pages. It reads the applied rows, so it waits for the batches that changed them.
    pub(in crate::executor) fn sweep_pages(&mut self, turn: &mut Turn) {
        let mut room = SWEEP_ROWS;
        while room > 0
            && self.collections.has_garbage(self.effective)
            && let Some((prefix, _)) = self.collections.orphans.pop_front()
        {
            let pages = self.replica.lengths(&prefix, None, room);
            match pages.len() < room {
                true => self.put(turn, RowWrite::drop([ORPHANS, &prefix].concat().into())),
                false => self.collections.orphans.push_front((prefix, self.next)),
            }
            room = room.saturating_sub(pages.len() + 1);
            pages.into_iter().for_each(|(row, _)| self.put(turn, RowWrite::drop(row)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_row_has_golden_bytes() {
        let row = page_row(Slot(0x1234), MapId(5), 0x0102_0304_0506_0708, 9);
        assert_eq!(&row[..], b"\x12\x34\x0b\0\0\0\x05\x01\x02\x03\x04\x05\x06\x07\x08\0\0\0\0\0\0\0\x09");
        assert!(!rows::is_answer(&row) && !rows::is_map_row(&row));
    }
}
