//! The rows that belong in a backup, and how a run takes them back.
//!
//! They are the entries and sequences of maps, the pages of Redis collections, and the notes of orphaned pages.

use super::redis::{ORPHANS, PAGE_TABLE};
use super::run::Run;
use super::turn::Turn;
use crate::entry::{RemovalCause, RowWrite};
use crate::rows;
use bytes::Bytes;
use keystead_base::error::Result;
use keystead_base::types::{MapId, StoredValue};
use std::ops::Range;

/// Where an entry's or a page's row has its map's id.
const MAP_ID: Range<usize> = 3..7;

/// The part of a row that begins with a slot: all of it, except in a note of orphaned pages.
fn slotted(row: &[u8]) -> &[u8] {
    row.strip_prefix(ORPHANS).unwrap_or(row)
}

pub fn is_saved(row: &[u8]) -> bool {
    rows::is_map_row(row)
        || (!rows::is_partition_wide(slotted(row))
            && matches!(slotted(row).get(2), Some(&(PAGE_TABLE | rows::SEQUENCE_TABLE))))
}

pub fn slot_of(row: &[u8]) -> u16 {
    slotted(row).first_chunk().map_or(rows::PARTITION_WIDE, |slot| u16::from_be_bytes(*slot))
}

/// The map of a row that [`is_saved`].
pub fn map_of(row: &[u8]) -> Option<MapId> {
    let id = slotted(row).get(MAP_ID).filter(|_| is_saved(row))?;
    Some(MapId(u32::from_be_bytes(id.try_into().ok()?)))
}

/// A row that has a [`map_of`], moved to another map.
pub fn in_map(row: &[u8], map: MapId) -> Bytes {
    let (mut moved, head) = (row.to_vec(), row.len() - slotted(row).len());
    moved[head..][MAP_ID].copy_from_slice(&map.0.to_be_bytes());
    moved.into()
}

impl Run {
    /// Writes rows of a backup. Entries get new revisions. No limit refuses them, so that a restore is whole.
    pub(super) fn restore_rows(
        &mut self,
        turn: &mut Turn,
        restored: Vec<(Bytes, Option<Bytes>)>,
        has_more: bool,
    ) -> Result<()> {
        // Expiry waits for the last rows: they may extend an entry's life, or be the pages of an expired one.
        if !restored.is_empty() {
            self.expiry_after = if has_more { u64::MAX } else { self.next };
        }
        let decode = |(row, value): (Bytes, Option<Bytes>)| {
            let entry = value.as_ref().filter(|_| rows::is_map_row(&row)).map(StoredValue::decode).transpose()?;
            Ok((row, value, entry))
        };
        // An error must come before the first write.
        for (row, value, entry) in restored.into_iter().map(decode).collect::<Result<Vec<_>>>()? {
            match (value, entry) {
                (_, Some(entry)) => {
                    self.revision += 1;
                    let value = StoredValue { revision: self.revision, ..entry }.encode();
                    self.put_keeping_pages(turn, RowWrite::put(row, value));
                }
                (Some(_), _) if row.starts_with(ORPHANS) => self.orphan_pages(turn, row.slice(ORPHANS.len()..)),
                (Some(page), _) => self.put(turn, RowWrite::put(row, page)),
                // This grid deletes a note when it has deleted the pages itself.
                (None, _) if row.starts_with(ORPHANS) || self.view.row_len(&row).is_none() => {}
                (None, _) if rows::is_map_row(&row) => {
                    self.revision += 1;
                    self.put_keeping_pages(turn, RowWrite::remove(row, self.revision, RemovalCause::Deleted));
                }
                (None, _) => self.put(turn, RowWrite::drop(row)),
            }
        }
        Ok(())
    }
}
