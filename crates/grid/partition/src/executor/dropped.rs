//! Dropped maps: the partition refuses access to them and deletes their entries incrementally.
//!
//! A peer's cluster metadata may be stale, so it cannot decide. The tombstone is a row of the partition, which every
//! later command sees.

use super::super::entry::{RemovalCause, RowWrite};
use super::super::rows;
use super::run::Run;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{Cursor, MapDescriptor, MapId, ReplyBody, SLOTS, Slot};
use std::collections::BTreeSet;

/// The maps that a replica's rows mark as dropped.
///
/// # Errors
/// When a mark cannot be read.
pub(super) fn rebuild(replica: &super::ReplicaState) -> Result<BTreeSet<MapId>> {
    let marks = replica.scan(&rows::dropped_prefix(), None, usize::MAX)?;
    Ok(marks.into_iter().filter_map(|(row, _)| rows::parse_dropped_row(&row)).collect())
}

impl Run {
    /// Whether commands may touch a map.
    ///
    /// # Errors
    /// `NoSuchMap`.
    pub(super) fn check_not_dropped(&self, map: &MapDescriptor) -> Result<()> {
        if self.dropped.contains(&map.id) {
            return Err(Error::new(Code::NoSuchMap, format!("map {:?} has been dropped", map.name)));
        }
        Ok(())
    }

    /// Marks a map as dropped and deletes some of its entries. The reply indicates whether more may remain.
    pub(super) fn forget(&mut self, map: MapId, limit: u32) -> (Result<ReplyBody>, Vec<RowWrite>) {
        if map == MapId(0) {
            return (Err(Error::new(Code::InvalidRequest, "the grid's own map cannot be dropped")), Vec::new());
        }
        let (mut entries, mut more) = (Vec::new(), false);
        let limit = limit.max(1) as usize;
        let walked = self.view.walk(map, (Slot(0), None), Slot(SLOTS - 1), b"", &mut |found| {
            more = entries.len() >= limit;
            if !more {
                entries.push(found.row);
            }
            !more
        });
        if let Err(error) = walked {
            return (Err(error), Vec::new());
        }
        let counters = match self.counters_of(map, if more { 0 } else { limit + 1 }) {
            Ok(counters) => counters,
            Err(error) => return (Err(error), Vec::new()),
        };
        let next = if more || counters.len() > limit { Cursor::at_slot(map, 0) } else { None };
        let body = ReplyBody::Cleared { deleted: entries.len() as u64, next };
        self.revision += u64::from(!entries.is_empty());
        let remove = |row| RowWrite::remove(row, self.revision, RemovalCause::Deleted);
        let mut writes: Vec<RowWrite> = entries.into_iter().map(remove).collect();
        writes.extend(counters.into_iter().map(RowWrite::drop));
        if self.dropped.insert(map) {
            self.direct.note_dropped();
            writes.push(RowWrite::put(rows::dropped_row(map), rows::encode_number(self.time.0)));
        }
        (Ok(body), writes)
    }

    /// Up to `limit` rows of a map's sequences and producers.
    fn counters_of(&self, map: MapId, limit: usize) -> Result<Vec<bytes::Bytes>> {
        let (mut found, mut from) = (Vec::new(), 0);
        while found.len() < limit
            && let Some(slot) = self.replica.first_from(&rows::slot_start(from)).and_then(|row| rows::slot_of_row(&row))
        {
            for prefix in [rows::sequence_row(slot, map, &[]), rows::producer_row(slot, map, &[])] {
                found.extend(self.view.scan_rows(&prefix, None, limit - found.len())?.into_iter().map(|(row, _)| row));
            }
            from = slot.0 + 1;
        }
        Ok(found)
    }
}
