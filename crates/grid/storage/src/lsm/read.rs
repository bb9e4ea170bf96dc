//! Reads that may need the disk. Each sees its tree as it was when the read was taken from it.

use crate::lsm::filter;
use crate::lsm::gaps::{Gap, MemtableId};
use crate::lsm::memtable::Memtable;
use crate::lsm::merged::{self, Layer};
use crate::lsm::run::{Caching, Cursor, Place};
use crate::lsm::store::Family;
use crate::lsm::version::{Files, Version};
use bytes::Bytes;
use keystead_base::error::Result;
use std::ops::ControlFlow;
use std::sync::Arc;

/// A scan reports a gap once it has passed this many tombstones before its first row.
const MANY_TOMBSTONES: usize = 16;

/// Finds the keys that [`crate::lsm::Tree::peek`] did not know, under the same lock as this was taken.
pub struct Reader {
    pub(crate) files: Arc<Files>,
    pub(crate) version: Version,
    /// For each run.
    pub(crate) places: Vec<Option<Place>>,
}

impl Reader {
    /// A key's value. Keys in order are cheapest. Blocks.
    ///
    /// # Errors
    /// `CorruptRow`, `DiskFailed`.
    pub fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>> {
        let hash = filter::hash(key);
        self.places.resize_with(self.version.runs.len(), || None);
        for (run, place) in self.version.runs.iter().zip(&mut self.places) {
            if let Some(value) = run.get(key, hash, place)? {
                return Ok(value);
            }
        }
        Ok(None)
    }

    /// As [`Reader::get`], and leaves the answer in the row cache.
    ///
    /// # Errors
    /// As [`Reader::get`].
    pub fn get_and_cache(&mut self, key: &[u8]) -> Result<Option<Bytes>> {
        let value = self.get(key)?;
        // Held during the insertion: a flush first changes the version, and then the cached rows.
        let current = self.files.version.read();
        if current.flushes == self.version.flushes {
            self.files.store.rows.insert((self.files.id, key.into()), value.clone());
        }
        Ok(value)
    }
}

/// The keys from one up to, but without, another.
#[derive(Clone, Debug)]
pub struct Range {
    /// The least key.
    pub from: Vec<u8>,
    /// Above the greatest key.
    pub to: Vec<u8>,
    /// Whether a scan begins with the greatest.
    pub is_descending: bool,
}

/// What a scan may still take. It ends with the row that uses up either number.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    /// Rows.
    pub rows: usize,
    /// Bytes of keys and values.
    pub bytes: usize,
}

impl Limit {
    /// A limit on the number of rows alone.
    pub fn rows(rows: usize) -> Self {
        Limit { rows, bytes: usize::MAX }
    }

    /// Whether no further row may be taken.
    pub fn is_reached(self) -> bool {
        self.rows == 0 || self.bytes == 0
    }

    /// Counts a row of this size, unless the limit has been reached.
    pub fn admit(&mut self, bytes: usize) -> bool {
        let has_room = !self.is_reached();
        *self = Limit { rows: self.rows.saturating_sub(1), bytes: self.bytes.saturating_sub(bytes) };
        has_room
    }
}

/// Rows with their values, and the empty range before them if that is worth remembering.
type Scanned = (Vec<(Bytes, Bytes)>, Option<Gap>);

/// A scan of a range.
pub struct Scan {
    pub(crate) range: Range,
    pub(crate) limit: Limit,
    /// A copy of the active memtable, as far as the scan can get.
    pub(crate) active: Vec<(Bytes, Option<Bytes>)>,
    pub(crate) frozen: Vec<Arc<Memtable>>,
    pub(crate) version: Version,
    pub(crate) memtable: MemtableId,
    pub(crate) family: Family,
    pub(crate) reports_any_gap: bool,
}

/// Whether a range that begins with a prefix and ends before `to` has only keys with that prefix.
fn ends_within(to: &[u8], prefix: &[u8]) -> bool {
    // The least key above all of those ends at the prefix's last byte that can be raised.
    let last = prefix.iter().rposition(|byte| *byte != u8::MAX);
    to.starts_with(prefix) || last.is_some_and(|last| to.split_last() == Some((&(prefix[last] + 1), &prefix[..last])))
}

impl Scan {
    /// Reports the range before the first row even if it has few tombstones, for [`crate::lsm::Tree::lower_bound`].
    #[must_use]
    pub fn reporting_any_gap(self) -> Self {
        Scan { reports_any_gap: true, ..self }
    }

    /// Blocks.
    ///
    /// # Errors
    /// `CorruptRow`, `DiskFailed`.
    pub fn run(self) -> Result<Scanned> {
        let (Range { from, to, is_descending }, mut limit) = (self.range, self.limit);
        if from >= to || limit.is_reached() {
            return Ok((Vec::new(), None));
        }
        let mut layers = vec![Layer::of(self.active.iter().map(|(key, value)| (&key[..], value.as_deref())))];
        layers.extend(self.frozen.iter().rev().map(|frozen| Layer::of(frozen.range(&from, &to, is_descending))));
        let family = (self.family)(&from).filter(|family| !is_descending && ends_within(&to, family)).map(filter::hash);
        for run in self.version.runs.iter() {
            if !family.map_or(Ok(true), |hash| run.may_have_family(&from, hash))? {
                continue;
            }
            let start = if is_descending { &to } else { &from };
            layers.push(Layer::Run(Cursor::seek(run, start, is_descending, Caching::Keep)?));
        }
        let (mut rows, mut tombstones) = (Vec::new(), 0);
        merged::visit(layers, is_descending, |(key, value)| {
            match value {
                _ if key < &from[..] || key >= &to[..] => return Ok(ControlFlow::Break(())),
                Some(value) => {
                    limit.admit(key.len() + value.len());
                    rows.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
                }
                None => tombstones += usize::from(rows.is_empty()),
            }
            Ok(if limit.is_reached() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        let is_worthwhile = !is_descending && (self.reports_any_gap || tombstones >= MANY_TOMBSTONES);
        let gap = is_worthwhile.then(|| {
            let to = rows.first().map_or(to, |(key, _)| key.to_vec());
            Gap { from, to, memtable: self.memtable }
        });
        Ok((rows, gap))
    }
}
