//! The rows of a regular join, behind a cache of what is known about recent keys.
//!
//! Usually a row is new and has few partners. It then needs no read of the state, and no place in the step's ordered
//! changes until something reads its side.

use crate::operators::state::{Key, damaged, widen};
use bytes::Bytes;
use foldhash::HashMap;
use hashbrown::HashTable;
use keystead_stream::Result;
use keystead_stream::engine::join::{Buffer, Entry, Side};
use keystead_stream::engine::{Context, OrderedScan, Scope, StateId};
use std::ops::Range;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// The rows of one side that are kept.
const KEPT_ROWS: usize = 4;
/// A larger cache is emptied at the end of the step. At twice this size it keeps no further rows.
const CACHE_BYTES: usize = if cfg!(test) { 8 << 10 } else { 64 << 20 };
/// A sub-key's side and hash.
const SUB_BYTES: usize = 9;

/// Sub-keys with their values.
type Page = Arc<[(Bytes, Bytes)]>;

/// A sub-key keeps its whole row key in memory.
fn size_of_page(page: &Page, key: Open<'_>) -> usize {
    page.iter().map(|(sub, value)| 128 + key.scope.key.len() + sub.len() + value.len()).sum()
}

/// One side of one key.
#[derive(Default)]
struct Half {
    /// All its rows.
    rows: Option<Page>,
    /// Whether it has had too many to keep.
    is_large: bool,
    /// If known: a part of the hash of every row that it may have.
    hashes: Option<HashTable<u32>>,
    /// The index of its latest [`Added`].
    added: Option<u32>,
}

impl Half {
    /// Notes a sub-key, and says whether it is certain to be new.
    fn note(&mut self, sub: &[u8]) -> bool {
        let (Some(hashes), &[_, a, b, c, d, ..]) = (&mut self.hashes, sub) else { return false };
        insert(hashes, u32::from_le_bytes([a, b, c, d]))
    }
}

/// Returns whether the hash is new.
#[inline]
fn insert(hashes: &mut HashTable<u32>, hash: u32) -> bool {
    let count = hashes.len();
    hashes.entry(widen(hash), |other| *other == hash, |hash| widen(*hash)).or_insert(hash);
    hashes.len() > count
}

/// A new row of this step.
struct Added {
    /// Its key, sub-key and value, in [`Store::bytes`].
    bytes: Range<usize>,
    key_bytes: usize,
    slot: u16,
    /// The one before it in its half.
    previous: Option<u32>,
    /// Whether the buffer has taken it over.
    is_moved: bool,
}

impl Added {
    fn parts<'a>(&self, bytes: &'a [u8]) -> (Scope<'a>, &'a [u8], &'a [u8]) {
        let (key, rest) = bytes[self.bytes.clone()].split_at(self.key_bytes);
        (Scope { slot: self.slot, key }, &rest[..SUB_BYTES], &rest[SUB_BYTES..])
    }
}

/// Where a copy of a row is added.
pub(super) struct Place {
    pub(super) sub: Key,
    pub(super) value: Option<Bytes>,
    is_new: bool,
}

/// A key, until the end of the step.
#[derive(Clone, Copy)]
pub(super) struct Open<'a> {
    pub(super) scope: Scope<'a>,
    at: usize,
}

/// The rows of one side, in the order of their sub-keys. The caller may change those that it has been given.
pub(super) enum Partners {
    Kept(Page, usize),
    Scanned(Box<OrderedScan>, Option<(Bytes, Bytes)>),
}

impl Partners {
    #[inline]
    pub(super) fn next(&mut self, store: &Store, cx: &Context<'_>, key: Open<'_>) -> Result<Option<&(Bytes, Bytes)>> {
        Ok(match self {
            Partners::Kept(rows, next) => rows.get(std::mem::replace(next, *next + 1)),
            Partners::Scanned(scan, last) => {
                *last = scan.next(&store.buffer.rows, cx, key.scope)?;
                last.as_ref()
            }
        })
    }
}

pub(super) struct Store {
    state: StateId,
    buffer: Buffer,
    index: HashMap<Key, usize>,
    keys: Vec<[Half; 2]>,
    added: Vec<Added>,
    /// The slot, the index in `keys` and the index in `added` of each new row.
    order: Vec<(u16, u32, u32)>,
    bytes: Vec<u8>,
    /// The memory of `index` and `keys`.
    cached: usize,
    is_used: bool,
    /// Whether the last key that entered the cache is known to have had no rows.
    was_new: bool,
    /// If the state was empty at its first use: the hashes of the keys since, until they are too many.
    all_keys: Option<HashTable<u32>>,
}

impl Store {
    pub(super) fn new(state: StateId) -> Self {
        let (index, keys, added, order, bytes) = Default::default();
        Store {
            state,
            buffer: Buffer::new(state),
            index,
            keys,
            added,
            order,
            bytes,
            cached: 0,
            is_used: false,
            was_new: false,
            all_keys: None,
        }
    }

    #[inline]
    pub(super) fn open<'a>(&mut self, cx: &Context<'_>, scope: Scope<'a>) -> Result<Open<'a>> {
        let known = self.index.get(scope.key).copied();
        Ok(Open { scope, at: known.map_or_else(|| self.load(cx, scope), Ok)? })
    }

    /// This step has not changed a key that is not in the cache.
    fn load(&mut self, cx: &Context<'_>, scope: Scope<'_>) -> Result<usize> {
        let (prefix, mut halves) = (cx.row(self.state, scope, &[]), <[Half; 2]>::default());
        if !std::mem::replace(&mut self.is_used, true) {
            self.all_keys = cx.is_known_empty(self.state)?.then(HashTable::new);
        }
        self.was_new = match &mut self.all_keys {
            Some(all) => insert(all, xxh3_64(scope.key) as u32),
            // The read pays off only while keys turn out to be new.
            None => (self.was_new || self.keys.len().is_multiple_of(16)) && cx.scan(&prefix, &prefix, 1)?.is_empty(),
        };
        if self.was_new {
            halves.fill_with(|| Half {
                rows: Some(Page::default()),
                hashes: Some(HashTable::new()),
                ..Half::default()
            });
        }
        self.cached += 2 * (size_of_val(&halves) + size_of::<(Key, usize)>()) + scope.key.len();
        self.index.insert(Key::from(scope.key), self.keys.len());
        self.keys.push(halves);
        Ok(self.keys.len() - 1)
    }

    /// The buffer, to read these sides of a key.
    pub(super) fn read(&mut self, cx: &Context<'_>, key: Open<'_>, sides: &[Side]) -> &Buffer {
        for side in sides {
            let mut next = self.keys[key.at][*side as usize].added.take();
            while let Some(added) = next.map(|at| &mut self.added[at as usize]) {
                let (scope, sub, value) = added.parts(&self.bytes);
                self.buffer.rows.put(cx, scope, sub, Bytes::copy_from_slice(value));
                (added.is_moved, next) = (true, added.previous);
            }
        }
        &self.buffer
    }

    /// `None` if the side is known to have no row.
    pub(super) fn partners(
        &mut self,
        cx: &Context<'_>,
        key: Open<'_>,
        side: Side,
        from: &[u8],
    ) -> Result<Option<Partners>> {
        let (at, prefix) = (side as usize, [side as u8]);
        if let Half { rows: None, is_large: false, .. } = self.keys[key.at][at] {
            let rows = self.read(cx, key, &[side]).rows.range(cx, key.scope, &prefix, &[], KEPT_ROWS + 1)?;
            let half = &mut self.keys[key.at][at];
            half.is_large = rows.len() > KEPT_ROWS || self.cached > 2 * CACHE_BYTES;
            if !half.is_large {
                self.cached += size_of_page(half.rows.insert(rows.into()), key);
            }
        }
        if let Some(rows) = self.keys[key.at][at].rows.as_ref().filter(|_| from.is_empty()) {
            return Ok((!rows.is_empty()).then(|| Partners::Kept(rows.clone(), 0)));
        }
        self.read(cx, key, &[side]);
        Ok(Some(Partners::Scanned(Box::new(OrderedScan::new(&prefix, from)), None)))
    }

    /// It is valid until that side of the key changes.
    pub(super) fn place(&mut self, cx: &Context<'_>, key: Open<'_>, side: Side, row: &[u8]) -> Result<Place> {
        let mut sub = [side as u8; SUB_BYTES];
        sub[1..].copy_from_slice(&xxh3_64(row).to_be_bytes());
        if self.keys[key.at][side as usize].note(&sub) {
            self.cached += 2 * size_of::<u32>();
            return Ok(Place { sub: Key::from(&sub[..]), value: None, is_new: true });
        }
        let (sub, value) = self.read(cx, key, &[side]).find(cx, key.scope, &sub[..1], row)?;
        Ok(Place { sub, value, is_new: false })
    }

    /// Stores an entry with at least one copy.
    pub(super) fn add(&mut self, cx: &Context<'_>, key: Open<'_>, place: &Place, entry: &Entry<'_>) -> Result<()> {
        if !place.is_new {
            return self.put(cx, key, &place.sub, entry);
        }
        let (Open { scope, at }, start, number) = (key, self.bytes.len(), self.added.len() as u32);
        self.bytes.extend_from_slice(scope.key);
        self.bytes.extend_from_slice(&place.sub);
        entry.write(&mut self.bytes);
        let half = &mut self.keys[at][usize::from(place.sub[0])];
        self.cached -= half.rows.take().map_or(0, |page| size_of_page(&page, key));
        let (bytes, previous) = (start..self.bytes.len(), half.added.replace(number));
        self.added.push(Added { bytes, key_bytes: scope.key.len(), slot: scope.slot, previous, is_moved: false });
        self.order.push((scope.slot, at as u32, number));
        Ok(())
    }

    /// Replaces an entry that has been read, or deletes it if its count is 0.
    pub(super) fn put(&mut self, cx: &Context<'_>, key: Open<'_>, sub: &[u8], entry: &Entry<'_>) -> Result<()> {
        let half = sub.first().and_then(|side| self.keys[key.at].get_mut(usize::from(*side))).ok_or_else(damaged)?;
        self.cached -= half.rows.take().map_or(0, |page| size_of_page(&page, key));
        self.buffer.put(cx, key.scope, sub, entry);
        Ok(())
    }

    pub(super) fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        let (mut order, added) = (std::mem::take(&mut self.order), std::mem::take(&mut self.added));
        let bytes = std::mem::take(&mut self.bytes);
        // Replicas apply rows fastest in slot order.
        order.sort_unstable();
        for (_, key, at) in order {
            self.keys[key as usize].iter_mut().for_each(|half| half.added = None);
            let added = &added[at as usize];
            if !added.is_moved {
                let (scope, sub, value) = added.parts(&bytes);
                cx.store(&cx.row(self.state, scope, sub), Some(value))?;
            }
        }
        self.buffer.rows.flush(cx)?;
        if self.cached > CACHE_BYTES {
            let all_keys = self.all_keys.take().filter(|all| all.allocation_size() < CACHE_BYTES / 8);
            *self = Store { is_used: true, all_keys, ..Store::new(self.state) };
        }
        Ok(())
    }

    pub(super) fn bytes(&self) -> usize {
        self.cached + self.all_keys.as_ref().map_or(0, HashTable::allocation_size)
    }
}
