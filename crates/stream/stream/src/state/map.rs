//! An ordered map per key.

use super::StateContext;
use super::elements::{Elements, Pages, begin_container, live};
use super::expiry::Ttl;
use crate::collector::Data;
use crate::engine::{Named, StateCodec, StateId, StateView};
use crate::error::{Error, ErrorKind, Result};
use crate::key::Key;
use std::marker::PhantomData;
use std::sync::Arc;

pub(super) fn view<K: Key + Data>(ttl: Ttl) -> StateView {
    Arc::new(move |rows, now| present::<K>(&live(rows, ttl, now)?))
}

/// Entries, given as key bytes and encoded value, as one MessagePack map.
pub(super) fn present<K: Key + Data>(entries: &[(&[u8], &[u8])]) -> Result<Option<Vec<u8>>> {
    let mut map = begin_container(0xDF, entries.len());
    for (key, value) in entries {
        Named::encode(&read_key::<K>(key)?, &mut map)?;
        map.extend_from_slice(value);
    }
    Ok((!entries.is_empty()).then_some(map))
}

/// Decodes a key that was stored or sent with its type.
#[inline]
pub(crate) fn read_key<K: Key>(bytes: &[u8]) -> Result<K> {
    K::read(bytes).ok_or_else(|| {
        let cause = format!("the stored key \"{}\" is not a {}", bytes.escape_ascii(), std::any::type_name::<K>());
        Error::new(ErrorKind::Fatal, cause).with_remedy("run code whose key type matches")
    })
}

/// A map per key. Each entry is a row of its own, so an operation costs the same at any size. A query returns a map.
///
/// Entries are ordered by their keys' bytes, which is the natural order for integers, timestamps and text, but not
/// for tuples.
pub struct MapState<K, V> {
    pub(super) id: StateId,
    pub(super) entry: PhantomData<fn() -> (K, V)>,
}

impl<K: Key, V: Data> MapState<K, V> {
    /// The value of an entry.
    pub fn get(&self, cx: &mut impl StateContext, key: &K) -> Result<Option<V>> {
        let (store, cx, scope) = cx.access().open::<Elements>(self.id)?;
        store.get(&cx, scope, &key.to_bytes())
    }

    /// Whether there is an entry.
    pub fn contains_key(&self, cx: &mut impl StateContext, key: &K) -> Result<bool> {
        Ok(self.get(cx, key)?.is_some())
    }

    /// Sets an entry.
    pub fn insert(&self, cx: &mut impl StateContext, key: &K, value: V) {
        cx.access().change(self.id, |store: &mut Elements, cx, scope| store.put(cx, scope, &key.to_bytes(), &value));
    }

    /// Removes an entry, if there is one.
    pub fn remove(&self, cx: &mut impl StateContext, key: &K) {
        cx.access().change(self.id, |store: &mut Elements, cx, scope| store.remove(cx, scope, &key.to_bytes()));
    }

    /// Reads the entries one by one, in order, without holding them all in memory.
    pub fn cursor(&self) -> MapCursor<K, V> {
        MapCursor { pages: Pages::new(self.id, Vec::new()), entry: PhantomData }
    }

    /// As [`MapState::cursor`], from the first entry whose key is not before `first`.
    pub fn cursor_from(&self, first: &K) -> MapCursor<K, V> {
        MapCursor { pages: Pages::new(self.id, first.to_bytes()), entry: PhantomData }
    }

    /// All entries, in order.
    pub fn to_vec(&self, cx: &mut impl StateContext) -> Result<Vec<(K, V)>> {
        let mut cursor = self.cursor();
        std::iter::from_fn(|| cursor.next(cx).transpose()).collect()
    }

    /// Whether there is no entry.
    pub fn is_empty(&self, cx: &mut impl StateContext) -> Result<bool> {
        Ok(self.cursor().pages.next(cx.access())?.is_none())
    }

    /// Removes all entries. The rows of a large map are deleted in later steps.
    pub fn clear(&self, cx: &mut impl StateContext) {
        cx.access().change(self.id, Elements::clear);
    }
}

/// A position in a [`MapState`]. It is valid during one call of the process function. Entries that it has returned
/// may be changed or removed; it may or may not see other changes that are made while it reads.
pub struct MapCursor<K, V> {
    pages: Pages,
    entry: PhantomData<fn() -> (K, V)>,
}

impl<K: Key, V: Data> MapCursor<K, V> {
    /// The next entry.
    pub fn next(&mut self, cx: &mut impl StateContext) -> Result<Option<(K, V)>> {
        self.pages.next(cx.access())?.map(|(key, value)| Ok((read_key(&key)?, Named::decode(&value)?))).transpose()
    }
}
