//! The in-memory row table of a replica: compact ordered keys, each with a cell that holds the value. It tracks its own
//! memory use, does no I/O and is independent of logs, checkpoints and locks.
//!
//! Its keys stay in RAM, as in Bitcask; values can be evicted to the backend. A key takes 32 bytes in the tree and
//! needs no allocation up to 30 bytes. A value is one exactly sized allocation, so it never pins the network frame it
//! arrived in.

use super::pages::Pages;
use crate::rows::is_answer;
use bytes::Bytes;
use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::iter::Peekable;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Row keys up to this length live inside the tree's nodes.
const INLINE: usize = 30;
/// Bytes of a longer key that fit beside its pointer.
const HEAD: usize = 15;

/// Memory per row, excluding the value and any non-inline key: 32 bytes for the key and 32 for the cell, in nodes that
/// are typically two thirds full, plus node overhead. `cargo bench --bench memory -- entries` measures it.
pub(crate) const ROW_OVERHEAD: usize = 118;

/// Allocator overhead per allocation.
pub(super) const ALLOCATION: usize = 16;

/// A compact row key.
#[derive(Clone)]
pub(crate) enum RowKey {
    Inline(u8, [u8; INLINE]),
    /// The key's first bytes, which decide most comparisons without a cache miss, and the whole key.
    Heap([u8; HEAD], Box<[u8]>),
}

impl RowKey {
    pub(crate) fn new(row: &[u8]) -> Self {
        if row.len() > INLINE {
            let mut head = [0; HEAD];
            head.copy_from_slice(&row[..HEAD]);
            return RowKey::Heap(head, row.into());
        }
        let mut inline = [0; INLINE];
        inline[..row.len()].copy_from_slice(row);
        RowKey::Inline(row.len() as u8, inline)
    }

    pub(crate) fn as_slice(&self) -> &[u8] {
        match self {
            RowKey::Inline(length, bytes) => &bytes[..usize::from(*length)],
            RowKey::Heap(_, bytes) => bytes,
        }
    }

    /// The first [`HEAD`] bytes, padded with zeros, as numbers in the same order.
    fn head(&self) -> (u64, u64) {
        match self {
            RowKey::Inline(_, bytes) => (number_at(bytes, 0), number_at(bytes, HEAD - 8)),
            RowKey::Heap(head, _) => (number_at(head, 0), number_at(head, HEAD - 8)),
        }
    }

    pub(crate) fn to_bytes(&self) -> Bytes {
        Bytes::copy_from_slice(self.as_slice())
    }

    /// Bytes outside of the tree's node.
    pub(crate) fn held(&self) -> usize {
        match self {
            RowKey::Inline(..) => 0,
            RowKey::Heap(_, bytes) => bytes.len() + ALLOCATION,
        }
    }
}

impl Borrow<[u8]> for RowKey {
    fn borrow(&self) -> &[u8] {
        self.as_slice()
    }
}

impl PartialEq for RowKey {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for RowKey {}

impl Hash for RowKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_slice().hash(state);
    }
}

impl PartialOrd for RowKey {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for RowKey {
    /// Lexicographic order. Inline keys are compared eight bytes at a time; they are zero-padded, so length only breaks
    /// ties.
    #[inline]
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        let (RowKey::Inline(length, bytes), RowKey::Inline(other_length, other_bytes)) = (self, other) else {
            return self.head().cmp(&other.head()).then_with(|| self.as_slice().cmp(other.as_slice()));
        };
        for at in [0, 8, 16, 22] {
            let (own, others) = (number_at(bytes, at), number_at(other_bytes, at));
            if own != others {
                return own.cmp(&others);
            }
        }
        length.cmp(other_length)
    }
}

fn number_at<const N: usize>(bytes: &[u8; N], at: usize) -> u64 {
    bytes[at..].first_chunk().map_or(0, |eight| u64::from_be_bytes(*eight))
}

impl fmt::Debug for RowKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_bytes().fmt(f)
    }
}

/// A row's metadata and, unless it is cold, its value.
#[derive(Debug)]
pub(crate) struct Cell {
    /// `None` if cold: the backend holds the current value.
    value: Option<Box<[u8]>>,
    /// When the row expires by the partition's time; 0: never. Known without the value.
    pub(crate) expires_ms: u64,
    len: u32,
    /// The generation of changes ([`super::changed`]) in which it was last written; 0: none.
    changed_in: u16,
    /// Changed since the start of the last completed checkpoint.
    dirty: bool,
    /// Read since the last sweep passed: gets a second chance.
    used: AtomicBool,
}

impl Cell {
    fn new(value: &[u8], expires_ms: u64, resident: bool, dirty: bool, changed_in: u16) -> Self {
        let value_len = value.len() as u32;
        let value = resident.then(|| value.into());
        Cell { value, expires_ms, len: value_len, changed_in, dirty, used: AtomicBool::new(true) }
    }

    /// Whether only the backend has the value.
    pub(crate) fn is_cold(&self) -> bool {
        self.value.is_none()
    }

    /// The value's length.
    pub(crate) fn len(&self) -> usize {
        self.len as usize
    }

    /// Bytes outside of the tree's node.
    fn held(&self) -> usize {
        match &self.value {
            Some(value) if !value.is_empty() => value.len() + ALLOCATION,
            _ => 0,
        }
    }
}

/// A row as it is read.
#[derive(Clone, Copy)]
pub(crate) enum Found<'a> {
    Cell(&'a Cell),
    Paged(&'a [u8]),
}

impl<'a> Found<'a> {
    /// The value; `None` when it is cold.
    pub(crate) fn value(self) -> Option<Bytes> {
        if let Found::Cell(cell) = self {
            cell.used.store(true, Relaxed);
        }
        self.peek()
    }

    /// Like [`Found::value`], but for full scans: does not mark the value as used.
    pub(crate) fn peek(self) -> Option<Bytes> {
        self.resident().map(Bytes::copy_from_slice)
    }

    /// Borrows the value without marking it as used; `None` if it is cold.
    pub(crate) fn resident(self) -> Option<&'a [u8]> {
        match self {
            Found::Cell(cell) => cell.value.as_deref(),
            Found::Paged(value) => Some(value),
        }
    }

    pub(crate) fn is_cold(self) -> bool {
        self.resident().is_none()
    }

    /// Whether it waits for a checkpoint before it can be evicted.
    #[cfg(test)]
    pub(crate) fn is_dirty(self) -> bool {
        matches!(self, Found::Cell(cell) if cell.dirty)
    }

    /// The value's length.
    pub(crate) fn len(self) -> usize {
        match self {
            Found::Cell(cell) => cell.len(),
            Found::Paged(value) => value.len(),
        }
    }

    /// When it expires by the partition's time; 0: never.
    pub(crate) fn expires_ms(self) -> u64 {
        if let Found::Cell(cell) = self { cell.expires_ms } else { 0 }
    }
}

/// Metadata of a row's previous value, for updating indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Before {
    /// The value's length.
    pub(crate) len: usize,
    /// When it would have expired; 0: never.
    pub(crate) expires_ms: u64,
    /// The generation of changes in which it was written.
    pub(crate) changed_in: u16,
}

/// A cell's contribution to its table's counters.
struct Footprint {
    before: Before,
    held: usize,
    dirty: bool,
    cold: bool,
}

impl Footprint {
    fn of(cell: &Cell) -> Self {
        let before = Before { len: cell.len(), expires_ms: cell.expires_ms, changed_in: cell.changed_in };
        Footprint { before, held: cell.held(), dirty: cell.dirty, cold: cell.is_cold() }
    }
}

/// All rows of a replica.
///
/// Deduplication records are few but change with every write, so they have their own small tree. Range reads merge both
/// trees and the pages.
#[derive(Debug, Default)]
pub(crate) struct Table {
    rows: Tree,
    answers: Tree,
    /// `None` if values must be evictable.
    pages: Option<Pages>,
    bytes: usize,
    held: usize,
    /// The part of `held` that stays when values are evicted.
    keys: usize,
    dirty: usize,
    cold: usize,
}

type Tree = BTreeMap<RowKey, Cell>;

/// Merges two disjoint sequences in row order.
struct Merged<A: Iterator, B: Iterator> {
    a: Peekable<A>,
    b: Peekable<B>,
}

impl<K: Ord, C, A, B> Iterator for Merged<A, B>
where
    A: Iterator<Item = (K, C)>,
    B: Iterator<Item = (K, C)>,
{
    type Item = (K, C);

    fn next(&mut self) -> Option<Self::Item> {
        match (self.a.peek(), self.b.peek()) {
            (Some((a, _)), Some((b, _))) if b < a => self.b.next(),
            (Some(_), _) => self.a.next(),
            (None, _) => self.b.next(),
        }
    }
}

fn merged<K: Ord, C, A, B>(a: A, b: B) -> Merged<A, B>
where
    A: Iterator<Item = (K, C)>,
    B: Iterator<Item = (K, C)>,
{
    Merged { a: a.peekable(), b: b.peekable() }
}

/// The result of one sweep step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Swept {
    /// Where the next step resumes; `None` at the end.
    pub(crate) next: Option<RowKey>,
    /// Values made cold.
    pub(crate) evicted: usize,
    /// Bytes of RAM freed.
    pub(crate) freed: usize,
}

impl Table {
    /// Bulk-loads sorted rows. This fills the tree's nodes completely, unlike individual puts.
    pub(crate) fn from_sorted(mut rows: Vec<(RowKey, Cell)>) -> Self {
        let mut table = Table::default();
        for (key, cell) in &rows {
            table.held += ROW_OVERHEAD + key.held();
            table.keys += ROW_OVERHEAD + key.held();
            table.count(key.as_slice().len(), &Footprint::of(cell));
        }
        table.answers = rows.extract_if(.., |(key, _)| is_answer(key.as_slice())).collect();
        table.rows = rows.into_iter().collect();
        table
    }

    /// Adds the pages, which then take all rows of their kind.
    pub(super) fn with(self, pages: Option<Pages>) -> Self {
        Table { pages, ..self }
    }

    pub(super) fn is_paged(&self, row: &[u8]) -> bool {
        self.pages.is_some() && Pages::takes(row)
    }

    fn tree(&self, row: &[u8]) -> &Tree {
        if is_answer(row) { &self.answers } else { &self.rows }
    }

    fn tree_mut(&mut self, row: &[u8]) -> &mut Tree {
        if is_answer(row) { &mut self.answers } else { &mut self.rows }
    }

    /// A clean cell from a checkpoint, for [`Table::from_sorted`].
    pub(crate) fn clean_cell(value: &[u8], expires_ms: u64, resident: bool) -> Cell {
        Cell::new(value, expires_ms, resident, false, 0)
    }

    /// What a row costs in RAM, with its value or without.
    pub(crate) fn cost(row: &[u8], value: &[u8], resident: bool) -> usize {
        let key = if row.len() > INLINE { row.len() + ALLOCATION } else { 0 };
        ROW_OVERHEAD + key + if resident { value.len() + ALLOCATION } else { 0 }
    }

    /// Number of rows.
    pub(crate) fn len(&self) -> usize {
        self.rows.len() + self.answers.len() + self.pages.as_ref().map_or(0, |pages| pages.len)
    }

    /// The deduplication records, in row order.
    pub(crate) fn answers(&self) -> impl Iterator<Item = (&RowKey, Found<'_>)> {
        self.answers.iter().map(|(row, cell)| (row, Found::Cell(cell)))
    }

    /// Bytes of keys and values.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes + self.pages.as_ref().map_or(0, |pages| pages.bytes)
    }

    /// Bytes of RAM used.
    pub(crate) fn held(&self) -> usize {
        self.held + self.pages.as_ref().map_or(0, Pages::held)
    }

    /// Bytes of RAM that the cells take without their values.
    pub(crate) fn key_bytes(&self) -> usize {
        self.keys
    }

    /// Bytes of RAM that cannot be evicted before a checkpoint.
    pub(crate) fn dirty(&self) -> usize {
        self.dirty
    }

    /// The number of cold rows.
    pub(crate) fn cold(&self) -> usize {
        self.cold
    }

    pub(crate) fn get(&self, row: &[u8]) -> Option<Found<'_>> {
        match &self.pages {
            Some(pages) if Pages::takes(row) => pages.get(row).map(Found::Paged),
            _ => self.tree(row).get(&RowKey::new(row)).map(Found::Cell),
        }
    }

    /// The rows from a bound on, in order.
    pub(crate) fn range(&self, from: Bound<&[u8]>) -> impl Iterator<Item = (&[u8], Found<'_>)> {
        let range = (from.map(RowKey::new), Bound::Unbounded);
        let cells = merged(self.rows.range::<RowKey, _>(range.clone()), self.answers.range::<RowKey, _>(range));
        // Boxed, because it is large and most tables have no pages.
        let mut paged = self.pages.as_ref().filter(|pages| pages.len > 0).map(|pages| Box::new(pages.range(from)));
        let paged = std::iter::from_fn(move || paged.as_mut()?.next().map(|(row, value)| (row, Found::Paged(value))));
        merged(cells.map(|(row, cell)| (row.as_slice(), Found::Cell(cell))), paged)
    }

    /// The rows from one key up to, but without, another. It is not for deduplication records or the rows of pipelines.
    pub(crate) fn between(&self, from: &[u8], to: &[u8]) -> impl DoubleEndedIterator<Item = &RowKey> {
        self.rows.range(RowKey::new(from)..RowKey::new(to)).map(|(row, _)| row)
    }

    fn count(&mut self, row_len: usize, cell: &Footprint) {
        self.bytes += row_len + cell.before.len;
        self.held += cell.held;
        self.dirty += if cell.dirty { cell.held } else { 0 };
        self.cold += usize::from(cell.cold);
    }

    fn forget(&mut self, row_len: usize, cell: &Footprint) -> Before {
        self.bytes -= row_len + cell.before.len;
        self.held -= cell.held;
        self.dirty -= if cell.dirty { cell.held } else { 0 };
        self.cold -= usize::from(cell.cold);
        cell.before
    }

    /// Puts a row and returns the previous value's metadata. `changed_in` is the current change generation, or 0 if the
    /// backend already has the row.
    pub(crate) fn put(&mut self, row: &[u8], value: &[u8], expires_ms: u64, changed_in: u16) -> Option<Before> {
        if let Some(pages) = self.pages.as_mut().filter(|_| Pages::takes(row)) {
            return pages.put(row, value, changed_in);
        }
        let key = RowKey::new(row);
        let key_held = key.held();
        let new = || Cell::new(value, expires_ms, true, changed_in > 0, changed_in);
        let (before, cell) = match self.tree_mut(row).entry(key) {
            Entry::Occupied(place) => {
                let cell = place.into_mut();
                let before = Footprint::of(cell);
                match &mut cell.value {
                    // Reuse the allocation if the length is unchanged.
                    Some(old) if old.len() == value.len() => {
                        old.copy_from_slice(value);
                        cell.expires_ms = expires_ms;
                        (cell.changed_in, cell.dirty) = (changed_in, changed_in > 0);
                        cell.used.store(true, Relaxed);
                    }
                    _ => *cell = new(),
                }
                (Some(before), Footprint::of(cell))
            }
            Entry::Vacant(place) => (None, Footprint::of(place.insert(new()))),
        };
        self.count(row.len(), &cell);
        match before {
            Some(before) => Some(self.forget(row.len(), &before)),
            None => {
                self.held += ROW_OVERHEAD + key_held;
                self.keys += ROW_OVERHEAD + key_held;
                None
            }
        }
    }

    /// Deletes a row and returns its metadata.
    pub(crate) fn delete(&mut self, row: &[u8]) -> Option<Before> {
        if let Some(pages) = self.pages.as_mut().filter(|_| Pages::takes(row)) {
            return pages.delete(row);
        }
        let (key, cell) = self.tree_mut(row).remove_entry(&RowKey::new(row))?;
        self.held -= ROW_OVERHEAD + key.held();
        self.keys -= ROW_OVERHEAD + key.held();
        Some(self.forget(row.len(), &Footprint::of(&cell)))
    }

    /// Clears every row's generation when the counter wraps.
    pub(crate) fn forget_generations(&mut self) {
        self.rows.values_mut().chain(self.answers.values_mut()).for_each(|cell| cell.changed_in = 0);
        self.pages.iter_mut().for_each(Pages::forget_generations);
    }

    /// Marks a checkpointed row clean, unless it has changed again in generation `now`.
    pub(crate) fn clean(&mut self, row: &RowKey, now: u16) {
        if let Some(cell) = self.tree_mut(row.as_slice()).get_mut(row)
            && cell.changed_in != now
            && std::mem::take(&mut cell.dirty)
        {
            let held = cell.held();
            self.dirty -= held;
        }
    }

    /// Restores a cold row's value. Returns false if the row is no longer cold.
    pub(crate) fn warm(&mut self, row: &[u8], value: &[u8]) -> bool {
        let Some(cell) = self.tree_mut(row).get_mut(&RowKey::new(row)).filter(|cell| cell.is_cold()) else {
            return false;
        };
        cell.value = Some(value.into());
        cell.used.store(true, Relaxed);
        let held = cell.held();
        self.held += held;
        self.cold -= 1;
        true
    }

    /// One step of the CLOCK algorithm over the next `most` rows after `after`: evicts values that are clean and unused
    /// since the last pass, unless `keep` protects them.
    pub(crate) fn sweep(&mut self, after: Option<&RowKey>, most: usize, keep: impl Fn(&RowKey) -> bool) -> Swept {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut swept = Swept::default();
        let range = (from, Bound::Unbounded);
        let all = merged(self.rows.range_mut::<RowKey, _>(range), self.answers.range_mut::<RowKey, _>(range));
        for (visited, (key, cell)) in all.enumerate() {
            if visited + 1 == most {
                swept.next = Some(key.clone());
            } else if visited == most {
                return swept;
            }
            if cell.is_cold() || cell.dirty || cell.used.swap(false, Relaxed) || keep(key) {
                continue;
            }
            swept.freed += cell.held();
            swept.evicted += 1;
            self.held -= cell.held();
            self.cold += 1;
            cell.value = None;
        }
        swept.next = None;
        swept
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn keys_and_cells_are_small() {
        assert_eq!(size_of::<RowKey>(), 32);
        assert!(size_of::<Cell>() <= 32, "{}", size_of::<Cell>());
    }

    #[test]
    fn deleting_everything_gives_all_memory_back() {
        let mut table = Table::default();
        for length in [0, 1, 30, 31, 500] {
            let row = vec![7; length];
            assert_eq!(table.put(&row, b"value", 0, 1), None);
            assert_eq!(table.put(&row, b"longer value", 9, 0), Some(Before { len: 5, expires_ms: 0, changed_in: 1 }));
            assert_eq!(table.get(&row).expect("there").value(), Some(Bytes::from_static(b"longer value")));
        }
        assert_eq!((table.len(), table.bytes()), (5, 5 * 12 + 562));
        for length in [0, 1, 30, 31, 500] {
            assert_eq!(table.delete(&vec![7; length]), Some(Before { len: 12, expires_ms: 9, changed_in: 0 }));
        }
        assert_eq!((table.len(), table.bytes(), table.held(), table.dirty()), (0, 0, 0, 0));
        assert_eq!(table.delete(b"never there"), None);
    }

    #[test]
    fn answers_and_other_rows_are_one_sequence() {
        use crate::rows::{answer_row, map_row, session_row};
        use keystead_base::types::{MapId, SessionId, Slot};
        let mut rows: Vec<Bytes> = vec![session_row(SessionId(1)), session_row(SessionId(2))];
        for slot in 0..4 {
            rows.extend((0..3).map(|number| answer_row(Slot(slot), SessionId(7), number)));
            rows.extend([&b"a"[..], b"b"].map(|key| map_row(Slot(slot), MapId(1), key)));
        }
        let mut table = Table::default();
        for row in &rows {
            table.put(row, b"value", 0, 0);
        }
        rows.sort();
        let read =
            |table: &Table, from| table.range(from).map(|(row, _)| Bytes::copy_from_slice(row)).collect::<Vec<_>>();
        assert_eq!(read(&table, Bound::Unbounded), rows);
        for at in 0..rows.len() {
            assert_eq!(read(&table, Bound::Excluded(&rows[at])), rows[at + 1..]);
        }
        assert_eq!(table.answers().count(), 12);
        let sorted = rows.iter().map(|row| (RowKey::new(row), Table::clean_cell(b"value", 0, true))).collect();
        let loaded = Table::from_sorted(sorted);
        assert_eq!((read(&loaded, Bound::Unbounded), loaded.held()), (rows.clone(), table.held()));
        assert_eq!((table.sweep(None, 100, |_| false).evicted, table.sweep(None, 100, |_| false).evicted), (0, 22));
        assert!(rows.iter().all(|row| table.delete(row).is_some()));
        assert_eq!((table.len(), table.held(), table.cold()), (0, 0, 0));
    }

    #[test]
    fn loading_allocates_the_tree_and_no_copy_of_the_rows() {
        let row = |number: u64| (RowKey::new(&number.to_be_bytes()), Table::clean_cell(b"v", 0, false));
        let rows = (0..10_000).map(row).collect();
        let allocated = allocation_counter::measure(|| drop(Table::from_sorted(rows)));
        assert!(allocated.bytes_max < 10_000 * 72, "{}", allocated.bytes_max);
    }

    #[test]
    fn only_clean_unused_rows_become_cold() {
        let mut table = Table::default();
        for row in [b"a", b"b", b"c", b"d"] {
            table.put(row, b"value", 0, 1);
        }
        let evicted = |table: &mut Table| table.sweep(None, 100, |key| key.as_slice() == b"d").evicted;
        assert_eq!((evicted(&mut table), evicted(&mut table)), (0, 0), "nothing is durable yet");
        for row in [b"a", b"b", b"d"] {
            table.clean(&RowKey::new(row), 2);
        }
        assert_eq!(evicted(&mut table), 0, "they were written a moment ago");
        assert!(table.get(b"b").is_some_and(|cell| cell.value().is_some()), "b is used");
        assert_eq!(evicted(&mut table), 1);
        assert!(table.get(b"a").is_some_and(Found::is_cold), "a was clean and unused");
        assert_eq!(evicted(&mut table), 1, "b had its second chance, c is dirty, d is kept");
        assert_eq!(table.cold(), 2);
        assert!(table.warm(b"a", b"value") && !table.warm(b"a", b"other") && !table.warm(b"z", b""));
        assert_eq!(table.get(b"a").and_then(Found::value), Some(Bytes::from_static(b"value")));
        table.put(b"b", b"new", 0, 1);
        assert!(!table.warm(b"b", b"value"), "what was loaded is older than what was put");
        for row in [b"a", b"b", b"c", b"d"] {
            table.delete(row);
        }
        assert_eq!((table.held(), table.dirty(), table.cold(), table.bytes()), (0, 0, 0, 0));
    }

    #[test]
    fn a_sweep_resumes_where_it_stopped() {
        let mut table =
            Table::from_sorted((0..10u8).map(|row| (RowKey::new(&[row]), Table::clean_cell(b"v", 0, true))).collect());
        let (mut at, mut steps) = (None, 0);
        loop {
            let swept = table.sweep(at.as_ref(), 4, |_| false);
            steps += 1;
            at = swept.next;
            if at.is_none() {
                break;
            }
        }
        assert_eq!((steps, table.cold()), (3, 0), "the first round takes the marks away");
        assert_eq!(table.sweep(Some(&RowKey::new(&[3])), 100, |_| false).evicted, 6);
    }

    proptest! {
        #[test]
        fn keys_that_differ_at_any_place_keep_their_order(
            common in proptest::collection::vec(0u8..2, 0..36),
            ends in proptest::array::uniform2(proptest::collection::vec(0u8..2, 0..24)),
        ) {
            let [a, b] = ends.map(|end| [&common[..], &end[..]].concat());
            prop_assert_eq!(RowKey::new(&a).cmp(&RowKey::new(&b)), a.cmp(&b));
        }

        #[test]
        fn keys_keep_their_bytes_and_their_order(a in proptest::collection::vec(0u8..3, 0..40), b in proptest::collection::vec(0u8..3, 0..40)) {
            let (key_a, key_b) = (RowKey::new(&a), RowKey::new(&b));
            prop_assert_eq!(key_a.as_slice(), &a[..]);
            prop_assert_eq!(key_a.cmp(&key_b), a.cmp(&b));
        }
    }
}
