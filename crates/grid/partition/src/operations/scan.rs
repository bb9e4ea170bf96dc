//! Iterates over a map's unexpired rows in one partition, merging both layers of a view. It yields keys and lengths but
//! no values, so nothing is loaded that does not fit in a page.

use super::overlay::View;
use crate::rows;
use crate::state::indexes::MapSize;
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{MapId, Slot};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// Rows that a walk takes from the layers at a time.
const WALK_ROWS: usize = 256;
/// On disk, where a length is read with its value, it takes only about this many bytes of them.
const WALK_BYTES: u64 = 256 << 10;

/// An entry visited by a walk.
pub(crate) struct Found {
    /// Its slot.
    pub(crate) slot: Slot,
    /// Its key.
    pub(crate) key: Bytes,
    /// Its row.
    pub(crate) row: Bytes,
    /// Bytes of its stored value.
    pub(crate) len: usize,
}

/// A walk's visitor; returning false ends the walk.
pub(crate) type Visit<'a> = dyn FnMut(Found) -> bool + 'a;

impl View {
    /// Visits this partition's entries of a map whose keys start with `prefix`, ordered by slot and key. It starts in
    /// the given slot, after the given key, and ends with slot `until` or when `visit` returns false.
    ///
    /// # Errors
    /// `CorruptRow`.
    pub(crate) fn walk(
        &self,
        map: MapId,
        (mut slot, after): (Slot, Option<&Bytes>),
        until: Slot,
        prefix: &[u8],
        visit: &mut Visit<'_>,
    ) -> Result<()> {
        let mut after = after.map(|key| rows::map_row(slot, map, key));
        let may_hide = self.may_hide();
        let size = self.replica.map_size(map);
        let most = match self.replica.is_on_disk() {
            true => (WALK_BYTES * size.entries / size.bytes.max(1)).clamp(1, WALK_ROWS as u64) as usize,
            false => WALK_ROWS,
        };
        while slot <= until {
            let of_slot = rows::map_prefix(slot, map, prefix);
            // A caller's key may sort before the prefix.
            after = after.filter(|after| **after >= *of_slot);
            loop {
                let chunk = self.lengths(&of_slot, after.as_deref(), most);
                let is_last = chunk.len() < most;
                for (row, len) in chunk {
                    // Skip expired entries; the reader's batch deletes them.
                    if may_hide && !self.contains(&row) {
                        after = Some(row);
                        continue;
                    }
                    let key = rows::map_key(&row);
                    let key = key.ok_or_else(|| Error::new(Code::CorruptRow, "a map's row has no key"))?;
                    if !visit(Found { slot, key, row: row.clone(), len }) {
                        return Ok(());
                    }
                    after = Some(row);
                }
                if is_last {
                    break;
                }
            }
            after = None;
            match self.next_slot(slot) {
                Some(next) => slot = next,
                None => break,
            }
        }
        Ok(())
    }

    /// Rows that start with `prefix`, after `after`, in order, at most `limit`, with their lengths.
    fn lengths(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Vec<(Bytes, usize)> {
        let from = after.map_or(Bound::Included(prefix), Bound::Excluded);
        let overlaid = || {
            let range = self.pending.range::<[u8], _>((from, Bound::Unbounded));
            range.take_while(|(row, _)| row.starts_with(prefix))
        };
        // Each deletion in the overlay may hide one applied row.
        let hidden = overlaid().filter(|(_, (_, value))| value.is_none()).count();
        let applied = self.replica.lengths(prefix, after, limit.saturating_add(hidden));
        if overlaid().next().is_none() {
            return applied;
        }
        let mut merged: BTreeMap<Bytes, Option<usize>> =
            applied.into_iter().map(|(row, len)| (row, Some(len))).collect();
        merged.extend(overlaid().map(|(row, (_, value))| (row.clone(), value.as_ref().map(Bytes::len))));
        merged.into_iter().filter_map(|(row, len)| Some((row, len?))).take(limit).collect()
    }

    /// The first or the last `limit` rows from one key up to, but without, another; the last ones in descending order.
    pub(crate) fn rows_between(&self, from: &[u8], to: &[u8], is_descending: bool, limit: usize) -> Vec<Bytes> {
        if from >= to {
            return Vec::new();
        }
        let overlaid = self.pending.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to)));
        // Each row of the overlay may stand for one applied row.
        let applied = self.replica.between(from, to, is_descending, limit.saturating_add(overlaid.clone().count()));
        let mut found = Vec::from_iter(overlaid.filter(|(_, (_, value))| value.is_some()).map(|(row, _)| row.clone()));
        found.extend(applied.into_iter().filter(|row| !self.pending.contains_key(row)));
        found.sort_by(|a, b| if is_descending { b.cmp(a) } else { a.cmp(b) });
        found.truncate(limit);
        found
    }

    /// The next slot that has rows of any kind.
    fn next_slot(&self, slot: Slot) -> Option<Slot> {
        let from = slot.0.checked_add(1)?.to_be_bytes();
        let mut pending = self.pending.range::<[u8], _>((Bound::Included(&from[..]), Bound::Unbounded));
        let pending = pending.next().and_then(|(row, _)| rows::slot_of_row(row));
        let applied = self.replica.first_from(&from).and_then(|row| rows::slot_of_row(&row));
        pending.into_iter().chain(applied).min()
    }

    /// A map's size without expired entries.
    pub(crate) fn live_size(&self, map: MapId) -> MapSize {
        let mut size = self.map_size(map);
        let mut due: BTreeSet<Bytes> = self.replica.expired(self.now_ms(), usize::MAX).into_iter().collect();
        due.extend(self.pending.keys().cloned());
        for row in due.into_iter().filter(|row| rows::map_of(row) == Some(map)) {
            if self.expiry(&row).is_some_and(|at| self.hides(&row, at)) {
                size = size.with(row.len(), self.row_len(&row), None);
            }
        }
        size
    }

    /// A map's size including expired entries, from the replica's index and the overlay.
    pub(crate) fn map_size(&self, map: MapId) -> MapSize {
        self.replica.map_size_with(map, self.pending.iter().map(|(row, (_, value))| (row, value.as_ref())))
    }
}
