//! The decoded state of each key, with its header row and its time to live.
//!
//! A header is: stamp (signed varint) | stamp minus generation (signed varint) | what the operator writes. The
//! generation is the stamp at the key's creation. It separates a key's rows from those of its expired predecessor,
//! which may take many steps to delete.

use super::{Expiry, HEADERS, ROWS, Seen, Sorted, Stored, damaged, take_signed, widen};
use foldhash::fast::RandomState;
use hashbrown::HashTable;
use keystead_stream::engine::rows::{self, RowKey};
use keystead_stream::engine::{Context, Scope, TimeDomain, Timer, varint};
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use std::hash::BuildHasher;

/// The first byte of the tag of a timer that continues a [`purge`]. The sub-key's prefix follows it.
const PURGE: u8 = 0xFE;
/// The size of the deletes of one piece of a purge.
const PURGE_BYTES: usize = 128 << 10;

/// What an operator keeps for one key.
pub trait KeyState: Sized {
    /// What all keys of the operator have in common.
    type Shape;

    /// A state without a header has only the rows of its [`Place`], and no time to live.
    const HAS_HEADER: bool = true;

    /// Restores the state from its header, or begins a new one.
    fn open(shape: &Self::Shape, place: &Place, header: Option<&[u8]>) -> Result<Self>;

    /// Writes its rows and appends its header. `false`: nothing is left of it.
    fn save(&mut self, shape: &Self::Shape, cx: &mut Context<'_>, header: &mut Vec<u8>) -> Result<bool>;

    /// The memory that it takes beyond its own size and its header's.
    fn bytes(&self) -> usize;

    /// Whether it holds rows that have yet to be emitted. Such a state does not expire.
    fn is_waiting(&self) -> bool {
        false
    }
}

/// Where the rows of one key are.
#[derive(Clone)]
pub struct Place {
    prefix: RowKey,
    is_new: bool,
}

impl Place {
    fn new(cx: &Context<'_>, scope: Scope<'_>, sub: &[u8], generation: i64, is_new: bool) -> Self {
        let mut prefix = cx.row(ROWS, scope, sub);
        super::put_counter(&mut prefix, generation.cast_unsigned());
        Place { prefix, is_new }
    }

    /// The start of the row keys with this tag. No tag of a key may be a prefix of another.
    pub(crate) fn prefix(&self, tag: &[u8]) -> RowKey {
        let mut prefix = RowKey::from(&self.prefix[..]);
        prefix.extend_from_slice_copy(tag);
        prefix
    }

    pub(crate) fn seen(&self, tag: &[u8]) -> Seen {
        Seen::new(self.prefix(tag), self.is_new)
    }

    pub(crate) fn sorted<V: Stored>(&self, tag: &[u8]) -> Sorted<V> {
        Sorted::new(self.prefix(tag), self.is_new)
    }
}

struct Entry<S> {
    /// The key of the header row. It ends with the scope's key and the sub-key.
    row: RowKey,
    hash: u32,
    state: S,
    stamp: i64,
    generation: i64,
    bytes: usize,
    is_committed: bool,
    is_changed: bool,
}

/// A write-back cache of the states of an operator's keys. Sub-keys must all have one length.
pub struct Keyed<S> {
    /// The hash and index of each entry.
    index: HashTable<(u32, u32)>,
    hasher: RandomState,
    entries: Vec<Option<Entry<S>>>,
    free: Vec<u32>,
    /// Slot and index of the changed entries.
    changed: Vec<(u16, u32)>,
    /// Whether the state was empty at its first use, so that a key which is not here has no rows.
    has_all: Option<bool>,
    expiry: Expiry,
    bytes: usize,
}

impl<S: KeyState> Keyed<S> {
    pub fn new(ttl_ms: Option<u64>) -> Self {
        Keyed {
            index: HashTable::new(),
            hasher: RandomState::default(),
            entries: Vec::new(),
            free: Vec::new(),
            changed: Vec::new(),
            has_all: None,
            expiry: Expiry::new(HEADERS, ttl_ms),
            bytes: 0,
        }
    }

    /// A key's state, to change.
    #[inline]
    pub fn entry(&mut self, shape: &S::Shape, cx: &mut Context<'_>, scope: Scope<'_>, sub: &[u8]) -> Result<&mut S> {
        let at = self.find(shape, cx, scope, sub)?;
        self.change(at, scope)
    }

    /// A key's state, to change, if `is_affected` says so. Otherwise it is not written.
    #[inline]
    pub(crate) fn entry_if(
        &mut self,
        shape: &S::Shape,
        cx: &mut Context<'_>,
        scope: Scope<'_>,
        sub: &[u8],
        is_affected: impl FnOnce(&mut S, &Context<'_>) -> Result<bool>,
    ) -> Result<Option<&mut S>> {
        let at = self.find(shape, cx, scope, sub)?;
        if is_affected(&mut self.at(at)?.state, cx)? { self.change(at, scope).map(Some) } else { Ok(None) }
    }

    /// A key's state, to read.
    pub fn get(&mut self, shape: &S::Shape, cx: &mut Context<'_>, scope: Scope<'_>) -> Result<&mut S> {
        let at = self.find(shape, cx, scope, &[])?;
        Ok(&mut self.at(at)?.state)
    }

    /// Handles a timer of a sweep or a purge. `false`: the timer is the operator's own.
    pub fn tidy(&mut self, shape: &S::Shape, timer: &Timer, cx: &mut Context<'_>) -> Result<bool> {
        if let Some(sub) = timer.tag().strip_prefix(&[PURGE]) {
            let prefix = cx.row(ROWS, timer.scope(), sub);
            return purge(cx, [prefix]).map(|()| true);
        }
        let Some(expired) = self.expiry.sweep(timer, cx)? else { return Ok(false) };
        for row in expired {
            let (scope, sub) = rows::split(&row).ok_or_else(damaged)?;
            self.find(shape, cx, scope, sub)?;
        }
        Ok(true)
    }

    /// The states that this step has changed.
    pub(crate) fn changed_mut(&mut self) -> impl Iterator<Item = &mut S> {
        self.changed.sort_unstable_by_key(|(_, at)| *at);
        let (mut entries, mut next) = (self.entries.iter_mut(), 0);
        self.changed.iter().filter_map(move |(_, at)| {
            let skipped = at - std::mem::replace(&mut next, at + 1);
            Some(&mut entries.nth(skipped as usize)?.as_mut()?.state)
        })
    }

    /// Passes each changed state to `finish`, then writes it.
    pub fn flush(
        &mut self,
        shape: &S::Shape,
        cx: &mut Context<'_>,
        mut finish: impl FnMut(&mut S, &Context<'_>, Scope<'_>) -> Result<()>,
    ) -> Result<()> {
        // Replicas apply rows fastest in slot order.
        self.changed.sort_unstable();
        let mut header = Vec::new();
        for (_, at) in self.changed.drain(..) {
            let entry = self.entries[at as usize].as_mut().ok_or_else(damaged)?;
            finish(&mut entry.state, cx, rows::split(&entry.row).ok_or_else(damaged)?.0)?;
            (entry.stamp, entry.is_changed) = (self.expiry.now(cx), false);
            header.clear();
            varint::put_signed(&mut header, entry.stamp);
            varint::put_signed(&mut header, entry.stamp - entry.generation);
            self.bytes -= entry.bytes;
            if entry.state.save(shape, cx, &mut header)? {
                if S::HAS_HEADER {
                    self.expiry.stamp(cx);
                    store(cx, &entry.row, &header)?;
                    entry.is_committed = true;
                }
                entry.bytes = entry.row.len() + header.len() + entry.state.bytes();
                self.bytes += entry.bytes;
                continue;
            }
            if entry.is_committed {
                cx.store(&entry.row, None)?;
            }
            if let Ok(found) = self.index.find_entry(widen(entry.hash), |(_, other)| *other == at) {
                found.remove();
            }
            self.entries[at as usize] = None;
            self.free.push(at);
        }
        Ok(())
    }

    /// An estimate of the memory that it takes.
    pub fn bytes(&self) -> usize {
        self.entries.capacity() * (size_of::<Option<Entry<S>>>() + 16) + self.bytes
    }

    #[inline]
    fn at(&mut self, at: u32) -> Result<&mut Entry<S>> {
        self.entries[at as usize].as_mut().ok_or_else(damaged)
    }

    #[inline]
    fn change(&mut self, at: u32, scope: Scope<'_>) -> Result<&mut S> {
        let entry = self.entries[at as usize].as_mut().ok_or_else(damaged)?;
        if !std::mem::replace(&mut entry.is_changed, true) {
            self.changed.push((scope.slot, at));
        }
        Ok(&mut entry.state)
    }

    #[inline]
    fn find(&mut self, shape: &S::Shape, cx: &mut Context<'_>, scope: Scope<'_>, sub: &[u8]) -> Result<u32> {
        let (hash, entries) = (self.hasher.hash_one((scope.key, sub)) as u32, &self.entries);
        let is_wanted = |entry: &Entry<S>| {
            let is_same = |a, b| rows::compare(a, b).is_eq();
            rows::split(&entry.row).is_some_and(|(own, own_sub)| {
                own.slot == scope.slot && is_same(own.key, scope.key) && is_same(own_sub, sub)
            })
        };
        let is_match = |(own, at): &(u32, u32)| *own == hash && entries[*at as usize].as_ref().is_some_and(is_wanted);
        let at = match self.index.find(widen(hash), is_match) {
            Some((_, at)) => *at,
            None => self.load(shape, cx, scope, sub, hash)?,
        };
        let entry = self.entries[at as usize].as_mut().ok_or_else(damaged)?;
        if !entry.is_changed && !self.expiry.is_live(entry.stamp, cx.now()) {
            if !entry.state.is_waiting() {
                let old = Place::new(cx, scope, sub, entry.generation, false);
                purge(cx, [old.prefix])?;
                entry.generation = self.expiry.now(cx);
                entry.state = S::open(shape, &Place::new(cx, scope, sub, entry.generation, true), None)?;
            }
            self.change(at, scope)?;
        }
        Ok(at)
    }

    fn load(&mut self, shape: &S::Shape, cx: &Context<'_>, scope: Scope<'_>, sub: &[u8], hash: u32) -> Result<u32> {
        let row = cx.row(HEADERS, scope, sub);
        let has_all = match self.has_all {
            Some(has_all) => has_all,
            None => *self.has_all.insert(cx.is_known_empty(if S::HAS_HEADER { HEADERS } else { ROWS })?),
        };
        let stored = if S::HAS_HEADER && !has_all { cx.stored(&row)? } else { None };
        let (mut header, mut stamp, mut age) = (stored.as_deref(), self.expiry.now(cx), 0);
        if let Some(header) = &mut header {
            (stamp, age) = (take_signed(header)?, take_signed(header)?);
        }
        let (generation, is_committed) = (stamp.wrapping_sub(age), header.is_some());
        let is_new = has_all || S::HAS_HEADER && !is_committed;
        let state = S::open(shape, &Place::new(cx, scope, sub, generation, is_new), header)?;
        let bytes = row.len() + header.map_or(0, <[u8]>::len) + state.bytes();
        self.bytes += bytes;
        let at = self.free.pop().unwrap_or_else(|| {
            self.entries.push(None);
            self.entries.len() as u32 - 1
        });
        self.entries[at as usize] =
            Some(Entry { row, hash, state, stamp, generation, bytes, is_committed, is_changed: false });
        self.index.insert_unique(widen(hash), (hash, at), |(hash, _)| widen(*hash));
        Ok(at)
    }
}

/// The operator's part of a stored header; `None` if the key has expired.
pub(crate) fn live_header(mut stored: &[u8], ttl_ms: Option<u64>, now: Timestamp) -> Result<Option<&[u8]>> {
    let (stamp, _age) = (take_signed(&mut stored)?, take_signed(&mut stored)?);
    Ok(Expiry::new(HEADERS, ttl_ms).is_live(stamp, now).then_some(stored))
}

/// Deletes the committed rows with any of these [`Place::prefix`]es, which are never used again. If there are many, it
/// continues in later steps; at the end of the input it leaves the rest to be deleted with the pipeline.
pub(crate) fn purge(cx: &mut Context<'_>, prefixes: impl IntoIterator<Item = RowKey>) -> Result<()> {
    let mut budget = PURGE_BYTES;
    for prefix in prefixes {
        let limit = budget / (prefix.len() + 16);
        let page = if limit > 0 { cx.scan(&prefix, &prefix, limit)? } else { Vec::new() };
        let mut has_more = page.len() == limit;
        for (row, _) in page {
            if budget == 0 {
                has_more = true;
                break;
            }
            budget = budget.saturating_sub(row.len());
            cx.store(&row, None)?;
        }
        if has_more {
            let (scope, sub) = rows::split(&prefix).ok_or_else(damaged)?;
            // The processing time is constant during a step, so the next piece sees these deletes.
            let next = Timestamp(cx.now().0.saturating_add(1));
            cx.set_timer(TimeDomain::Processing, scope, next, &[&[PURGE][..], sub].concat());
        }
    }
    Ok(())
}

/// Writes a row, with an error in the terms of SQL if it is too large.
#[inline]
pub(super) fn store(cx: &mut Context<'_>, row: &[u8], value: &[u8]) -> Result<()> {
    cx.store(row, Some(value)).map_err(|_| {
        let cause = format!("a row or the aggregates of one group take {} bytes; the limit is 1 MiB", value.len());
        Error::new(ErrorKind::TooLarge, cause).with_remedy("collect fewer values with LISTAGG, ARRAY_AGG or LAG")
    })
}
