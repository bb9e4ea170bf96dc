//! What a run has written since each of its marks, for the transactions that scan tables or search indexes.

use bytes::Bytes;
use keystead_base::types::MapId;
use std::collections::{BTreeMap, VecDeque};

/// The rows of a map's indexes that are remembered. A search that is older conflicts with any write.
const INDEX_ROWS: usize = 2_048;

#[derive(Default)]
struct OfMap {
    /// The number of its last write.
    last: u64,
    /// The rows of its indexes before and after its last writes, with the numbers of those.
    indexed: VecDeque<(u64, Bytes)>,
    /// The highest number that `indexed` may lack.
    forgotten: u64,
}

#[derive(Default)]
pub(in crate::executor) struct Marks {
    /// The last mark. Nothing is noted before the first, so that other partitions pay nothing.
    count: u64,
    maps: BTreeMap<MapId, OfMap>,
    /// Set while the writes belong to a snapshot, although they follow its mark.
    pub(super) backdated: Option<u64>,
}

impl Marks {
    /// The number that later writes exceed.
    pub(super) fn mark(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    #[inline]
    pub(in crate::executor) fn is_used(&self) -> bool {
        self.count > 0
    }

    fn of(&mut self, map: MapId) -> (u64, &mut OfMap) {
        (self.backdated.unwrap_or(self.count + 1), self.maps.entry(map).or_default())
    }

    pub(super) fn note_entry(&mut self, map: MapId) {
        let (number, of) = self.of(map);
        of.last = of.last.max(number);
    }

    pub(in crate::executor) fn note_indexed(&mut self, map: MapId, row: Bytes) {
        let (number, of) = self.of(map);
        of.indexed.push_back((number, row));
        if of.indexed.len() > INDEX_ROWS {
            of.forgotten = of.indexed.pop_front().map_or(0, |(number, _)| number).max(of.forgotten);
        }
    }

    /// For a change of the indexes themselves.
    pub(in crate::executor) fn forget_indexed(&mut self, map: MapId) {
        let of = self.maps.entry(map).or_default();
        (of.indexed, of.forgotten) = (VecDeque::new(), self.count + 1);
    }

    pub(super) fn has_changed(&self, map: MapId, mark: u64) -> bool {
        self.maps.get(&map).is_some_and(|of| of.last > mark)
    }

    /// Whether a write since the mark may have touched one of these rows of an index.
    pub(super) fn has_changed_in(&self, map: MapId, mark: u64, is_searched: impl Fn(&[u8]) -> bool) -> bool {
        let touches = |(number, row): &(u64, Bytes)| *number > mark && is_searched(row);
        self.maps.get(&map).is_some_and(|of| of.forgotten > mark || of.indexed.iter().any(touches))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAP: MapId = MapId(1);

    #[test]
    fn a_backdated_write_follows_only_the_older_marks() {
        let mut marks = Marks::default();
        let (older, snapshot) = (marks.mark(), marks.mark());
        marks.backdated = Some(snapshot);
        marks.note_entry(MAP);
        assert!(marks.has_changed(MAP, older) && !marks.has_changed(MAP, snapshot));
        marks.backdated = None;
        marks.note_entry(MAP);
        assert!(marks.has_changed(MAP, snapshot) && !marks.has_changed(MapId(2), older));
    }

    #[test]
    fn a_search_conflicts_with_its_own_rows_and_with_those_that_are_forgotten() {
        let mut marks = Marks::default();
        let mark = marks.mark();
        (0..INDEX_ROWS).for_each(|_| marks.note_indexed(MAP, "a".into()));
        assert!(marks.has_changed_in(MAP, mark, |row| row == b"a"));
        assert!(!marks.has_changed_in(MAP, mark, |row| row == b"b"));
        let newer = marks.mark();
        marks.note_indexed(MAP, "a".into());
        assert!(marks.has_changed_in(MAP, mark, |row| row == b"b"));
        assert!(!marks.has_changed_in(MAP, newer, |row| row == b"b"));
    }
}
