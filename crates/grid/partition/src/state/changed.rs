//! Tracks the rows that changed since the last checkpoint began.
//!
//! Each checkpoint starts a new *generation*. A cell records the generation of its last write, so rewriting a row
//! within one generation costs only a comparison. Deleted rows have no cell and go into a hash set with a deterministic
//! hasher. The rows are sorted once, when a checkpoint takes them.

use super::cells::RowKey;
use std::collections::HashSet;
use std::hash::{BuildHasherDefault, Hasher};
use xxhash_rust::xxh3::xxh3_64;

/// Memory per row in the set: 32 bytes for its key in a table that is about 60 % full.
const DELETED_COST: usize = 56;

/// Listing, sorting and finding a changed row takes longer than writing this many bytes in a scan.
const BYTES_PER_CHANGE: usize = 128;
/// A list this short is always kept.
const FEW: usize = 16_384;

/// xxh3 of the row's bytes. Ignores the slice's length prefix, which is redundant.
#[derive(Default)]
struct RowHasher(u64);

impl Hasher for RowHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        self.0 ^= xxh3_64(bytes);
    }

    fn write_usize(&mut self, _length: usize) {}
}

/// Rows that changed in one generation.
#[derive(Debug)]
pub(crate) struct Changed {
    generation: u16,
    /// Free of duplicates, unless a failed checkpoint returned its rows.
    written: Vec<RowKey>,
    deleted: HashSet<RowKey, BuildHasherDefault<RowHasher>>,
    /// Bytes of keys that are not inline.
    long_keys: usize,
    /// Set once changes go unlisted, so that the next checkpoint must write all rows.
    pub(crate) is_incomplete: bool,
}

impl Default for Changed {
    fn default() -> Self {
        Changed::of(1)
    }
}

impl Changed {
    /// An empty set for a nonzero generation.
    fn of(generation: u16) -> Self {
        Changed { generation, written: Vec::new(), deleted: HashSet::default(), long_keys: 0, is_incomplete: false }
    }

    /// The generation that changes belong to now.
    pub(crate) fn generation(&self) -> u16 {
        self.generation
    }

    /// Takes all rows and starts the next generation. Returns `None` for it if the counter wrapped; the caller must
    /// then clear the generation of every cell.
    pub(crate) fn take(&mut self) -> (Changed, Option<u16>) {
        let next = self.generation.checked_add(1);
        (std::mem::replace(self, Changed::of(next.unwrap_or(1))), next)
    }

    /// Whether listing a further change is cheaper than writing a state of this size whole. Otherwise the caller leaves
    /// it out.
    pub(crate) fn has_room(&mut self, state_bytes: usize) -> bool {
        self.is_incomplete |= self.written.len() + self.deleted.len() > FEW.max(state_bytes / BYTES_PER_CHANGE);
        !self.is_incomplete
    }

    /// Records a put. `before` is the generation of the previous value, if any.
    pub(crate) fn put(&mut self, row: &[u8], before: Option<u16>) {
        if before == Some(self.generation) {
            return;
        }
        let row = RowKey::new(row);
        if before.is_none() && self.deleted.contains(&row) {
            return;
        }
        self.long_keys += row.held();
        self.written.push(row);
    }

    /// A row was deleted.
    pub(crate) fn delete(&mut self, row: &[u8]) {
        let row = RowKey::new(row);
        let held = row.held();
        if self.deleted.insert(row) {
            self.long_keys += held;
        }
    }

    /// Restores the rows of a failed checkpoint.
    pub(crate) fn extend(&mut self, rows: Vec<RowKey>) {
        self.long_keys += rows.iter().map(RowKey::held).sum::<usize>();
        self.written.extend(rows);
    }

    /// Sorts and deduplicates the rows. Call this after releasing the state lock.
    pub(crate) fn into_sorted(self) -> Vec<RowKey> {
        let mut rows = self.written;
        rows.extend(self.deleted);
        rows.sort_unstable();
        rows.dedup();
        rows
    }

    /// Bytes of RAM.
    pub(crate) fn held(&self) -> usize {
        self.written.capacity() * size_of::<RowKey>() + self.deleted.len() * DELETED_COST + self.long_keys
    }
}

#[cfg(test)]
mod tests {
    use super::super::cells::Table;
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    #[test]
    fn take_empties_the_set_and_long_keys_are_counted() {
        let mut changed = Changed::default();
        changed.put(&[1; 100], None);
        changed.delete(&[2; 100]);
        changed.delete(&[2; 100]);
        assert!((200 + 32 + DELETED_COST..600).contains(&changed.held()), "{}", changed.held());
        let (taken, next) = changed.take();
        assert_eq!((taken.into_sorted().len(), next, changed.held()), (2, Some(2), 0));
    }

    #[test]
    fn generation_numbers_wrap() {
        let mut changed = Changed::of(u16::MAX);
        assert_eq!(changed.take().1, None);
        assert_eq!(changed.generation(), 1);
    }

    #[derive(Clone, Debug)]
    enum Step {
        Put(u8),
        Delete(u8),
        Take { fails: bool },
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            8 => (0u8..12).prop_map(Step::Put),
            4 => (0u8..12).prop_map(Step::Delete),
            1 => any::<bool>().prop_map(|fails| Step::Take { fails }),
        ]
    }

    proptest! {
        /// A checkpoint gets exactly the rows changed since the last successful one, and rows rewritten during it stay
        /// dirty.
        #[test]
        fn a_checkpoint_gets_what_changed(steps in prop::collection::vec(step(), 1..200), near_the_end: bool) {
            let mut changed = if near_the_end { Changed::of(u16::MAX - 2) } else { Changed::default() };
            let (mut table, mut expected) = (Table::default(), BTreeSet::new());
            let mut writing: Option<(Vec<RowKey>, BTreeSet<u8>, bool)> = None;
            for step in steps {
                match step {
                    Step::Put(row) => {
                        let before = table.put(&[row], b"", 0, changed.generation());
                        changed.put(&[row], before.map(|before| before.changed_in));
                        expected.insert(row);
                    }
                    Step::Delete(row) => {
                        if table.delete(&[row]).is_some() {
                            changed.delete(&[row]);
                            expected.insert(row);
                        }
                    }
                    Step::Take { fails } => {
                        if let Some((rows, took, fails)) = writing.take() {
                            if fails {
                                changed.extend(rows);
                                expected.extend(took);
                            } else {
                                rows.iter().for_each(|row| table.clean(row, changed.generation()));
                                for row in 0..12 {
                                    let dirty = table.get(&[row]).is_some_and(super::super::cells::Found::is_dirty);
                                    prop_assert!(!expected.contains(&row) || dirty || table.get(&[row]).is_none());
                                    prop_assert!(!dirty || expected.contains(&row), "{row} stays dirty");
                                }
                            }
                            continue;
                        }
                        let (taken, next) = changed.take();
                        if next.is_none() {
                            table.forget_generations();
                        }
                        let rows = taken.into_sorted();
                        let bytes: Vec<u8> = rows.iter().map(|row| row.as_slice()[0]).collect();
                        prop_assert_eq!(bytes, expected.iter().copied().collect::<Vec<_>>());
                        writing = Some((rows, std::mem::take(&mut expected), fails));
                    }
                }
            }
        }
    }
}
