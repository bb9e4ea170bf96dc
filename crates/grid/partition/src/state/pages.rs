//! The keyed rows of pipelines, packed into small sorted pages for each slot.
//!
//! A step writes thousands of rows in random slots. In one tree each write misses the CPU's caches at several levels
//! and again at its value; here it mostly touches one page. Values cannot be evicted from pages.

use super::cells::{ALLOCATION, Before, RowKey};
use crate::rows::slot_of_row;
use keystead_stream::engine::rows::{compare, id_of};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::{Bound, Range};

/// A larger page is split, unless it is one row.
const PAGE_BYTES: usize = 1_536;
/// A page's entry in its slot's tree, whose nodes are about half full.
const PAGE_OVERHEAD: usize = 2 * size_of::<(RowKey, Page)>();
/// Slots that are allocated together.
const GROUP: usize = 32;
/// A row is: key length (2) | generation (2) | value length (4) | key | value.
const HEADER: usize = 8;
const CACHE_LINE: usize = 64;

/// Rows in order.
#[derive(Debug, Default)]
struct Page(Vec<u8>);

struct Row<'a> {
    key: &'a [u8],
    value: &'a [u8],
    changed_in: u16,
    place: Range<usize>,
}

impl Row<'_> {
    fn before(&self) -> (Range<usize>, Before) {
        (self.place.clone(), Before { len: self.value.len(), expires_ms: 0, changed_in: self.changed_in })
    }
}

impl Page {
    #[inline]
    fn row_at(&self, start: usize) -> Option<Row<'_>> {
        let (header, rest) = self.0.get(start..)?.split_first_chunk()?;
        let header = u64::from_le_bytes(*header);
        let (key, rest) = rest.split_at_checked(usize::from(header as u16))?;
        let value = rest.get(..(header >> 32) as usize)?;
        Some(Row {
            key,
            value,
            changed_in: (header >> 16) as u16,
            place: start..start + HEADER + key.len() + value.len(),
        })
    }

    #[inline]
    fn rows(&self, mut start: usize) -> impl Iterator<Item = Row<'_>> {
        std::iter::from_fn(move || self.row_at(start).inspect(|row| start = row.place.end))
    }

    /// The row, or where it belongs.
    #[inline]
    fn find(&self, key: &[u8]) -> Result<Row<'_>, usize> {
        // These loads do not depend on each other, so their cache misses overlap.
        let lines = self.0[..self.0.len().min(PAGE_BYTES)].chunks(CACHE_LINE);
        std::hint::black_box(lines.fold(0, |all, line| all ^ line[0]));
        for row in self.rows(0) {
            match compare(row.key, key) {
                Ordering::Less => {}
                Ordering::Equal => return Ok(row),
                Ordering::Greater => return Err(row.place.start),
            }
        }
        Err(self.0.len())
    }

    /// Replaces some bytes with `length` others, which the caller fills.
    #[inline]
    fn resize(&mut self, place: Range<usize>, length: usize) -> &mut [u8] {
        let (before, after) = (self.0.len(), self.0.len() - place.len() + length);
        if after > self.0.capacity() {
            self.0.reserve_exact((after + before / 2).min(PAGE_BYTES).max(after) - before);
        }
        if after != before {
            self.0.resize(before.max(after), 0);
            self.0.copy_within(place.end..before, place.start + length);
            self.0.truncate(after);
            if after <= self.0.capacity() / 4 {
                self.0.shrink_to_fit();
            }
        }
        &mut self.0[place.start..][..length]
    }

    /// Moves rows from its end into new pages until it is small enough. Rows often come in order, so a new last row
    /// leaves a full page behind.
    fn split(&mut self, is_appended: bool, new: &mut impl FnMut(Page)) {
        while self.0.len() > PAGE_BYTES {
            let goal = if is_appended { self.0.len() } else { self.0.len() / 2 };
            let starts = self.rows(0).skip(1).map(|row| row.place.start);
            let Some(cut) = starts.min_by_key(|start| start.abs_diff(goal)) else { break };
            let mut upper = Page(self.0.split_off(cut));
            self.0.shrink_to_fit();
            upper.split(false, new);
            new(upper);
        }
    }

    fn held(&self) -> usize {
        if self.0.is_empty() { 0 } else { self.0.capacity() + ALLOCATION }
    }
}

#[derive(Debug, Default)]
struct Slot {
    first: Page,
    /// Each page has the rows from its key on, and at least one.
    more: BTreeMap<RowKey, Page>,
}

impl Slot {
    fn is_empty(&self) -> bool {
        self.first.0.is_empty() && self.more.is_empty()
    }

    #[inline]
    fn page(&self, key: &[u8]) -> &Page {
        let later = (!self.more.is_empty()).then(|| self.more.range(..=RowKey::new(key)).next_back());
        later.flatten().map_or(&self.first, |(_, page)| page)
    }

    #[inline]
    fn page_mut(&mut self, key: &[u8]) -> (Option<&RowKey>, &mut Page) {
        let later = if self.more.is_empty() { None } else { self.more.range_mut(..=RowKey::new(key)).next_back() };
        later.map_or((None, &mut self.first), |(first, page)| (Some(first), page))
    }

    fn rows_from(&self, from: &[u8]) -> impl Iterator<Item = Row<'_>> + use<'_> {
        let (page, key) = (self.page(from), RowKey::new(from));
        let later = std::iter::once_with(move || self.more.range((Bound::Excluded(key), Bound::Unbounded))).flatten();
        let start = page.find(from).map_or_else(|at| at, |row| row.place.start);
        page.rows(start).chain(later.flat_map(|(_, page)| page.rows(0)))
    }
}

#[derive(Debug, Default)]
pub(super) struct Pages {
    groups: BTreeMap<u16, Box<[Slot; GROUP]>>,
    pub(super) len: usize,
    /// Bytes of keys and values.
    pub(super) bytes: usize,
    /// Bytes of RAM in pages.
    held: usize,
}

/// A row's group, and its slot in that.
#[inline]
fn place_of(key: &[u8]) -> (u16, usize) {
    let slot = u16::from_be_bytes([0, 1].map(|at| key.get(at).copied().unwrap_or(0)));
    (slot / GROUP as u16, usize::from(slot) % GROUP)
}

impl Pages {
    /// Whether a row is of the kind that pages hold.
    #[inline]
    pub(super) fn takes(key: &[u8]) -> bool {
        id_of(key).is_some() && slot_of_row(key).is_some() && key.len() <= u16::MAX.into()
    }

    pub(super) fn held(&self) -> usize {
        self.held + self.groups.len() * size_of::<[Slot; GROUP]>()
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&[u8]> {
        let (group, slot) = place_of(key);
        self.groups.get(&group)?[slot].page(key).find(key).ok().map(|row| row.value)
    }

    /// Keys and values from a bound on.
    pub(super) fn range<'a>(&'a self, from: Bound<&[u8]>) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        let key = if let Bound::Included(key) | Bound::Excluded(key) = from { key } else { &[] };
        let (group, slot) = place_of(key);
        let mut own = self.groups.get(&group).map(|slots| slots[slot].rows_from(key).peekable());
        if let (Bound::Excluded(_), Some(own)) = (from, &mut own) {
            own.next_if(|row| row.key == key);
        }
        let groups = std::iter::once_with(move || self.groups.range(group..)).flatten();
        let later = groups.flat_map(move |(number, slots)| &slots[if *number == group { slot + 1 } else { 0 }..]);
        let pages = later.flat_map(|slot| std::iter::once(&slot.first).chain(slot.more.values()));
        let mut later = pages.flat_map(|page| page.rows(0));
        std::iter::from_fn(move || {
            own.as_mut().and_then(Iterator::next).or_else(|| later.next()).map(|row| (row.key, row.value))
        })
    }

    pub(super) fn put(&mut self, key: &[u8], value: &[u8], changed_in: u16) -> Option<Before> {
        let (group, slot) = place_of(key);
        let slot = &mut self.groups.entry(group).or_default()[slot];
        let (_, page) = slot.page_mut(key);
        let (place, before) = match page.find(key).map(|row| row.before()) {
            Ok((place, before)) => (place, Some(before)),
            Err(at) => (at..at, None),
        };
        let (is_appended, mut new) = (place.start == page.0.len(), Vec::new());
        self.held -= page.held();
        let (header, row) = page.resize(place, HEADER + key.len() + value.len()).split_at_mut(HEADER);
        header.copy_from_slice(
            &(key.len() as u64 | u64::from(changed_in) << 16 | (value.len() as u64) << 32).to_le_bytes(),
        );
        row[..key.len()].copy_from_slice(key);
        row[key.len()..].copy_from_slice(value);
        if page.0.len() > PAGE_BYTES {
            page.split(is_appended, &mut |page| new.push(page));
        }
        self.held += page.held();
        for page in new {
            let first = RowKey::new(page.row_at(0).map_or(&[], |row| row.key));
            self.held += PAGE_OVERHEAD + first.held() + page.held();
            slot.more.insert(first, page);
        }
        self.len += usize::from(before.is_none());
        self.bytes = self.bytes + key.len() + value.len() - before.map_or(0, |before| key.len() + before.len);
        before
    }

    pub(super) fn delete(&mut self, key: &[u8]) -> Option<Before> {
        let (group, at) = place_of(key);
        let slots = self.groups.get_mut(&group)?;
        let (first, page) = slots[at].page_mut(key);
        let (place, before) = page.find(key).ok()?.before();
        self.held -= page.held();
        page.resize(place, 0);
        self.held += page.held();
        if let Some(first) = first.filter(|_| page.0.is_empty()).cloned() {
            self.held -= PAGE_OVERHEAD + first.held();
            slots[at].more.remove(&first);
        }
        if slots[at].is_empty() && slots.iter().all(Slot::is_empty) {
            self.groups.remove(&group);
        }
        (self.len, self.bytes) = (self.len - 1, self.bytes - key.len() - before.len);
        Some(before)
    }

    pub(super) fn forget_generations(&mut self) {
        let slots = self.groups.values_mut().flat_map(|slots| slots.iter_mut());
        for page in slots.flat_map(|slot| std::iter::once(&mut slot.first).chain(slot.more.values_mut())) {
            let mut start = 0;
            while let Some(end) = page.row_at(start).map(|row| row.place.end) {
                page.0[start + 2..start + 4].fill(0);
                start = end;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::cells::Table;
    use super::*;
    use proptest::prelude::{Rng, prop::test_runner};

    #[test]
    fn a_table_with_pages_agrees_with_one_sorted_map() {
        let mut random = test_runner::TestRng::deterministic_rng(test_runner::RngAlgorithm::XorShift);
        let mut below = |end: usize| random.next_u32() as usize % end;
        for round in 0..12 {
            let (mut table, mut model) = (Table::default().with(Some(Pages::default())), BTreeMap::new());
            for step in 1..3_000_u16 {
                let slot: u16 = [0, 1, 31, 32, 700, 16_383, 0xFFFF][below(1 + round % 7)];
                let mut key = [&slot.to_be_bytes()[..], &[[1, 6, 6, 7, 9][below(5)]], &vec![0; 4 + round * 3]].concat();
                key.extend((0..below(6)).map(|_| below(3) as u8));
                let most = [1, 20, 20, 20, 300, 4_000][below(6 - round % 3)];
                let value = vec![step as u8; below(most)];
                let (found, expected) = match below(10) < if step < 2_000 { 7 } else { 2 } {
                    true => (table.put(&key, &value, 0, step), model.insert(key.clone(), (value, step))),
                    false => (table.delete(&key), model.remove(&key)),
                };
                assert_eq!(found.map(|it| (it.len, it.changed_in)), expected.map(|it| (it.0.len(), it.1)));
                if step == 1_000 {
                    table.forget_generations();
                    model.values_mut().for_each(|(_, generation)| *generation = 0);
                }
                key.truncate(below(2 * key.len()));
                assert_eq!(table.get(&key).and_then(|it| it.resident()), model.get(&key).map(|it| &it.0[..]));
                let (from, count) = ([Bound::Included, Bound::Excluded][below(2)](&key[..]), below(40));
                let expected =
                    model.range::<[u8], _>((from, Bound::Unbounded)).map(|(key, it)| (&key[..], Some(&it.0[..])));
                assert!(table.range(from).map(|(key, it)| (key, it.resident())).take(count).eq(expected.take(count)));
            }
            let bytes = model.iter().map(|(key, it)| key.len() + it.0.len()).sum();
            assert_eq!(
                (table.len(), table.range(Bound::Unbounded).count(), table.bytes()),
                (model.len(), model.len(), bytes)
            );
            assert!(model.keys().all(|key| table.delete(key).is_some()));
            assert_eq!((table.len(), table.bytes(), table.held()), (0, 0, 0));
        }
    }

    #[test]
    fn small_rows_take_little_more_than_their_bytes() {
        let mut pages = Pages::default();
        let allocated = allocation_counter::measure(|| {
            for hash in (0..20_000_u64).map(|number| number.wrapping_mul(0x9E37_79B9_7F4A_7C15)) {
                pages.put(&[&[0, hash as u8 % 16, 6, 0, 0, 0, 1][..], &hash.to_be_bytes()].concat(), &[0; 17], 1);
            }
        });
        let taken = allocated.bytes_current as usize;
        assert!(taken < 2 * pages.bytes && taken.abs_diff(pages.held()) < taken / 10, "{taken} {}", pages.held());
    }
}
