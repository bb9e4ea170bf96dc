//! Key ranges that are known to hold no row.
//!
//! Queues, expiry and the clearing of a map delete from the front and then scan from the front again. Without these
//! ranges, each scan would pass all earlier tombstones.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

/// Enough for one in each slot of a partition of a default grid.
const MAX_GAPS: usize = 1024;
/// About the RAM of a gap with keys of ordinary length.
const GAP_BYTES: usize = 160;

/// The id of a tree, and how often it has been frozen.
pub(crate) type MemtableId = (u64, u64);

/// A range in which a scan found no row. Pass it to [`crate::lsm::Tree::remember`].
pub struct Gap {
    pub(crate) from: Vec<u8>,
    pub(crate) to: Vec<u8>,
    pub(crate) memtable: MemtableId,
}

/// Half-open ranges by their start. They neither overlap nor touch.
#[derive(Default)]
pub(crate) struct Gaps(BTreeMap<Vec<u8>, Vec<u8>>);

impl Gaps {
    fn at_or_before(&self, key: &[u8]) -> Option<(&Vec<u8>, &Vec<u8>)> {
        self.0.range::<[u8], _>((Unbounded, Included(key))).next_back()
    }

    /// The least key from this one on that may have a row.
    pub(crate) fn skip<'a>(&'a self, key: &'a [u8]) -> &'a [u8] {
        self.at_or_before(key).map_or(key, |(_, to)| key.max(to))
    }

    pub(crate) fn insert(&mut self, mut from: Vec<u8>, mut to: Vec<u8>) {
        while let Some(start) = self.at_or_before(&to).filter(|(_, end)| **end >= from).map(|(start, _)| start.clone())
        {
            to = to.max(self.0.remove(&start).unwrap_or_default());
            from = from.min(start);
        }
        if self.0.len() >= MAX_GAPS {
            self.0.pop_first();
        }
        self.0.insert(from, to);
    }

    /// Ends the gap in which a row is put.
    pub(crate) fn fill(&mut self, key: &[u8]) {
        if let Some((_, to)) = self.0.range_mut::<[u8], _>((Unbounded, Included(key))).next_back()
            && key < &to[..]
        {
            *to = key.to_vec();
        }
    }

    pub(crate) fn held(&self) -> usize {
        self.0.len() * GAP_BYTES
    }
}
