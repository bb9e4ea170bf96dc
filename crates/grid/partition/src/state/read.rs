//! Reads a replica's rows, wherever they are.
//!
//! The methods that return no error need only keys and lengths. A replica in RAM always has those. One on disk may
//! block, and reports no row if the disk fails: see [`ReplicaState::check`].

use super::cells::{Found, RowKey};
use super::disk::with_prefix;
use super::indexes::MapSize;
use super::replica::ReplicaState;
use crate::rows;
use bytes::Bytes;
use keystead_base::error::Result;
use keystead_base::types::MapId;
use keystead_storage::lsm::{Limit, Range};
use std::ops::Bound;

/// Rows with their values, and where to resume.
pub(crate) type Scanned = (Vec<(Bytes, Bytes)>, Option<Bytes>);

/// A scan of a replica on disk that is only for keys and lengths takes this many bytes of rows at a time.
const PAGE_BYTES: usize = 1 << 20;

impl ReplicaState {
    /// A row's value. Blocks when it is cold: see [`ReplicaState::warm`].
    ///
    /// # Errors
    /// When the value is not in RAM and cannot be read from the disk.
    pub fn get(&self, row: &[u8]) -> Result<Option<Bytes>> {
        self.either(|| self.get_in_ram(row), || self.get_on_disk(row))
    }

    #[inline]
    fn get_in_ram(&self, row: &[u8]) -> Result<Option<Bytes>> {
        match self.read().rows.get(row).map(Found::value) {
            None => return Ok(None),
            Some(Some(value)) => return Ok(Some(value)),
            Some(None) => {}
        }
        self.get_cold(row)
    }

    /// An existing row's expiry time (0: never).
    pub fn expiry(&self, row: &[u8]) -> Option<u64> {
        let in_ram = || self.read().rows.get(row).map(Found::expires_ms);
        self.either(in_ram, || self.describe_on_disk(row).map(|found| found.expires_ms))
    }

    /// The length of a row's value.
    pub fn row_len(&self, row: &[u8]) -> Option<usize> {
        self.either(|| self.read().rows.get(row).map(Found::len), || self.describe_on_disk(row).map(|found| found.len))
    }

    /// A map's size with these rows overlaid, computed atomically.
    pub(crate) fn map_size_with<'a>(
        &self,
        map: MapId,
        over: impl Iterator<Item = (&'a Bytes, Option<&'a Bytes>)>,
    ) -> MapSize {
        let over = Vec::from_iter(over.filter(|(row, _)| rows::map_of(row) == Some(map)));
        let (size, lookup) = {
            let state = self.read();
            (state.indexes.map_size(map), state.look_up(over.iter().map(|(row, _)| &row[..])))
        };
        over.iter().zip(self.finish(lookup).unwrap_or_default()).fold(size, |size, ((row, value), before)| {
            size.with(row.len(), before.map(|before| before.len), value.map(Bytes::len))
        })
    }

    /// Up to `limit` rows of a map that follow `after`. Fewer mean that the partition has no more.
    pub(crate) fn rows_after(&self, map: MapId, after: &[u8], limit: usize) -> Vec<Bytes> {
        let slot_from = |from: &[u8]| self.first_from(from).and_then(|row| rows::slot_of_row(&row));
        let (mut found, mut slot) = (Vec::new(), slot_from(after));
        while let Some(at) = slot {
            let prefix = rows::map_prefix(at, map, b"");
            let of_slot = self.lengths(&prefix, Some(after).filter(|after| **after >= *prefix), limit - found.len());
            found.extend(of_slot.into_iter().map(|(row, _)| row));
            slot = (found.len() < limit).then(|| slot_from(&(at.0 + 1).to_be_bytes())).flatten();
        }
        found
    }

    /// The first or the last `limit` rows from one key up to, but without, a greater one. It is not for deduplication
    /// records or the rows of pipelines.
    pub(crate) fn between(&self, from: &[u8], to: &[u8], is_descending: bool, limit: usize) -> Vec<Bytes> {
        let in_ram = || {
            let state = self.read();
            let mut range = state.rows.between(from, to);
            let ordered = std::iter::from_fn(|| if is_descending { range.next_back() } else { range.next() });
            ordered.take(limit).map(RowKey::to_bytes).collect()
        };
        self.either(in_ram, || {
            let range = Range { from: from.to_vec(), to: to.to_vec(), is_descending };
            self.scan_on_disk(range, Limit::rows(limit)).into_iter().flatten().map(|(row, _)| row).collect()
        })
    }

    /// When the next row expires, by the partition's time. For a replica on disk, it may be too early.
    pub fn next_expiry(&self) -> Option<u64> {
        let state = self.read();
        state.disk.as_ref().map_or_else(|| state.indexes.expiry.next(), |disk| disk.next_expiry())
    }

    /// Rows that have expired at a time, the oldest first, at most `limit`.
    pub(crate) fn expired(&self, now_ms: u64, limit: usize) -> Vec<Bytes> {
        let in_ram = || self.read().indexes.expiry.due(now_ms, limit);
        self.either(in_ram, || self.expired_on_disk(now_ms, limit).unwrap_or_default())
    }

    /// The rows that start with `prefix`, from `after` (exclusive) on, at most `limit`.
    ///
    /// # Errors
    /// As [`ReplicaState::get`].
    pub fn scan(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
        self.scan_bounded(prefix, after.map_or(Bound::Included(prefix), Bound::Excluded), limit)
    }

    /// As [`ReplicaState::scan`], from a bound that is not below `prefix`.
    pub fn scan_bounded(&self, prefix: &[u8], from: Bound<&[u8]>, limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
        let on_disk = || self.scan_on_disk(with_prefix(prefix, from), Limit::rows(limit));
        self.either(|| self.scan_in_ram(prefix, from, limit), on_disk)
    }

    fn scan_in_ram(&self, prefix: &[u8], from: Bound<&[u8]>, limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
        let mut found = Vec::new();
        let mut last: Option<RowKey> = None;
        loop {
            let wanted = limit - found.len();
            let taken = self.take(prefix, last.as_ref().map_or(from, |last| Bound::Excluded(last.as_slice())), wanted);
            let full = taken.len() == wanted;
            last = taken.last().map(|(row, _)| row.clone());
            found.extend(self.fill(taken)?);
            // Rows deleted during the load can leave the result short.
            if !full || found.len() == limit {
                return Ok(found);
            }
        }
    }

    fn take(&self, prefix: &[u8], from: Bound<&[u8]>, limit: usize) -> Vec<(RowKey, Option<Bytes>)> {
        let state = self.read();
        let range = state.rows.range(from);
        let range = range.take_while(|(row, _)| row.starts_with(prefix)).take(limit);
        range.map(|(row, cell)| (RowKey::new(row), cell.value())).collect()
    }

    /// The first row at or after `from`.
    pub fn first_from(&self, from: &[u8]) -> Option<Bytes> {
        let from = Bound::Included(from);
        let in_ram = || self.read().rows.range(from).next().map(|(row, _)| Bytes::copy_from_slice(row));
        self.either(in_ram, || Some(self.scan_on_disk(with_prefix(&[], from), Limit::rows(1)).ok()?.pop()?.0))
    }

    /// The rows that start with `prefix`, from `after` (exclusive) on, at most `limit`, with the lengths of their
    /// values.
    pub fn lengths(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Vec<(Bytes, usize)> {
        let from = after.map_or(Bound::Included(prefix), Bound::Excluded);
        let in_ram = || {
            let state = self.read();
            let range = state.rows.range(from).take_while(|(row, _)| row.starts_with(prefix));
            range.take(limit).map(|(row, cell)| (Bytes::copy_from_slice(row), cell.len())).collect()
        };
        self.either(in_ram, || self.lengths_on_disk(prefix, from, limit).unwrap_or_default())
    }

    fn lengths_on_disk(&self, prefix: &[u8], from: Bound<&[u8]>, limit: usize) -> Result<Vec<(Bytes, usize)>> {
        let mut found: Vec<(Bytes, usize)> = Vec::new();
        loop {
            let range = with_prefix(prefix, found.last().map_or(from, |(row, _)| Bound::Excluded(row)));
            let (page, has_more) = self.page_on_disk(range, Limit { rows: limit - found.len(), bytes: PAGE_BYTES })?;
            found.extend(page.into_iter().map(|(row, value)| (row, value.len())));
            if !has_more || found.len() == limit {
                return Ok(found);
            }
        }
    }

    /// Rows, and whether the limit has ended them.
    fn page_on_disk(&self, range: Range, mut limit: Limit) -> Result<(Vec<(Bytes, Bytes)>, bool)> {
        let page = self.scan_on_disk(range, limit)?;
        page.iter().for_each(|(row, value)| _ = limit.admit(row.len() + value.len()));
        Ok((page, limit.is_reached()))
    }

    /// The rows of a replica on disk that have a prefix and follow `after`, and where to resume if the limit has ended them.
    pub(crate) fn page_with_prefix(&self, prefix: &[u8], after: Option<&[u8]>, limit: Limit) -> Result<Scanned> {
        let from = after.map_or(Bound::Included(prefix), Bound::Excluded);
        let (page, has_more) = self.page_on_disk(with_prefix(prefix, from), limit)?;
        let next = page.last().filter(|_| has_more).map(|(row, _)| row.clone());
        Ok((page, next))
    }

    /// The rows after `cursor`, and where to resume; `None` at the end. Blocks for cold rows and does not cache them.
    pub fn scan_from(&self, cursor: Option<&[u8]>, max_rows: usize, max_bytes: usize) -> Result<Scanned> {
        let from = cursor.map_or(Bound::Unbounded, Bound::Excluded);
        let limit = Limit { rows: max_rows, bytes: max_bytes };
        self.either(|| self.page_in_ram(from, limit), || self.page_with_prefix(&[], cursor, limit))
    }

    fn page_in_ram(&self, from: Bound<&[u8]>, mut limit: Limit) -> Result<Scanned> {
        let (mut taken, mut next) = (Vec::<(RowKey, _)>::new(), None);
        for (row, cell) in self.read().rows.range(from) {
            if !limit.admit(row.len() + cell.len()) {
                next = taken.last().map(|(row, _)| row.to_bytes());
                break;
            }
            taken.push((RowKey::new(row), cell.peek()));
        }
        Ok((self.fill(taken)?, next))
    }
}
