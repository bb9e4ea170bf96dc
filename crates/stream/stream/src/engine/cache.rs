//! A write-back cache of decoded state values: decoded once, changed in place, encoded once per step.

use super::context::{Context, StateId};
use super::record::Scope;
use super::rows::RowKey;
use crate::error::{Error, ErrorKind, Result};
use foldhash::fast::RandomState;
use hashbrown::HashTable;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::hash::BuildHasher;
use std::marker::PhantomData;

/// How the values of a state become bytes. The format is persisted.
pub trait StateCodec<V> {
    /// Appends the value's bytes.
    fn encode(value: &V, out: &mut Vec<u8>) -> Result<()>;

    /// Reads what [`StateCodec::encode`] wrote.
    fn decode(bytes: &[u8]) -> Result<V>;
}

/// MessagePack with field names: the codec of user state, which lets later code add and remove fields.
pub struct Named;

impl<V: Serialize + DeserializeOwned> StateCodec<V> for Named {
    #[inline]
    fn encode(value: &V, out: &mut Vec<u8>) -> Result<()> {
        Ok(rmp_serde::encode::write_named(out, value)?)
    }

    #[inline]
    fn decode(bytes: &[u8]) -> Result<V> {
        rmp_serde::from_slice(bytes).map_err(|error| {
            Error::new(ErrorKind::Fatal, format!("stored state cannot be decoded: {error}"))
                .with_remedy("run code whose state type matches, or give new fields a default")
        })
    }
}

struct Entry<V> {
    row: RowKey,
    value: Option<V>,
    /// The length of the committed value; `None` without a row.
    stored: Option<u32>,
    dirty: bool,
}

/// The decoded values of one state, by scope and sub-key.
pub struct Cache<V, C = Named> {
    state: StateId,
    index: HashTable<u32>,
    hasher: RandomState,
    entries: Vec<Entry<V>>,
    /// Slot and index of the changed entries.
    dirty: Vec<(u16, u32)>,
    stored_bytes: usize,
    codec: PhantomData<fn() -> C>,
}

impl<V, C: StateCodec<V>> Cache<V, C> {
    /// An empty cache.
    pub fn new(state: StateId) -> Self {
        Cache {
            state,
            index: HashTable::new(),
            hasher: RandomState::default(),
            entries: Vec::new(),
            dirty: Vec::new(),
            stored_bytes: 0,
            codec: PhantomData,
        }
    }

    /// A value, with the changes of this step.
    #[inline]
    pub fn get(&mut self, cx: &Context<'_>, scope: Scope<'_>, sub: &[u8]) -> Result<Option<&V>> {
        let at = self.find(cx, scope, sub)?;
        Ok(self.entries[at as usize].value.as_ref())
    }

    /// A value to change, create or remove. It is written at the end of the step.
    #[inline]
    pub fn entry(&mut self, cx: &Context<'_>, scope: Scope<'_>, sub: &[u8]) -> Result<&mut Option<V>> {
        let at = self.find(cx, scope, sub)?;
        let entry = &mut self.entries[at as usize];
        if !std::mem::replace(&mut entry.dirty, true) {
            self.dirty.push((scope.slot, at));
        }
        Ok(&mut entry.value)
    }

    #[inline]
    fn find(&mut self, cx: &Context<'_>, scope: Scope<'_>, sub: &[u8]) -> Result<u32> {
        let row = cx.row(self.state, scope, sub);
        let hash = self.hasher.hash_one(&row[..]);
        match self.index.find(hash, |at| self.entries[*at as usize].row[..] == row[..]) {
            Some(at) => Ok(*at),
            None => self.load(cx, row, hash),
        }
    }

    fn load(&mut self, cx: &Context<'_>, row: RowKey, hash: u64) -> Result<u32> {
        let bytes = cx.host.get(&row)?;
        let value = bytes.as_deref().map(C::decode).transpose()?;
        let stored = bytes.map(|bytes| bytes.len() as u32);
        self.stored_bytes += row.len() + stored.unwrap_or(0) as usize;
        let at = self.entries.len() as u32;
        self.entries.push(Entry { row, value, stored, dirty: false });
        let (hasher, entries) = (&self.hasher, &self.entries);
        self.index.insert_unique(hash, at, |at| hasher.hash_one(&entries[*at as usize].row[..]));
        Ok(at)
    }

    /// Writes the changed values in slot order, which replicas apply fastest.
    pub fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.dirty.sort_unstable();
        let mut bytes = Vec::new();
        for (_, at) in self.dirty.drain(..) {
            let entry = &mut self.entries[at as usize];
            entry.dirty = false;
            let before = entry.stored.take();
            if let Some(value) = &entry.value {
                bytes.clear();
                C::encode(value, &mut bytes)?;
                cx.store(&entry.row, Some(&bytes))?;
                entry.stored = Some(bytes.len() as u32);
            } else if before.is_some() {
                cx.store(&entry.row, None)?;
            }
            self.stored_bytes = self.stored_bytes + entry.stored.unwrap_or(0) as usize - before.unwrap_or(0) as usize;
        }
        Ok(())
    }

    /// An estimate of the memory that it takes. Decoded values count as twice their encoded size.
    pub fn bytes(&self) -> usize {
        self.entries.capacity() * (size_of::<Entry<V>>() + 8) + 2 * self.stored_bytes
    }
}
