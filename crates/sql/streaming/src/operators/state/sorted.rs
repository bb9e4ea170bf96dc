//! The ordered rows under one prefix, decoded, cached and written back at the end of the step.

use super::map::SmallMap;
use bytes::Bytes;
use keystead_stream::engine::Context;
use keystead_stream::engine::rows::RowKey;
use keystead_stream::{Error, ErrorKind, Result};
use smallvec::SmallVec;

/// Rows per read.
const PAGE: usize = 64;
/// A row key holds 64 KiB, with the prefix and its key of up to 4 KiB.
const MAX_KEY_BYTES: usize = 56 << 10;

/// What follows the prefix in a row's key.
pub type Key = RowKey;

/// A value of [`Sorted`]. Its encoding is persisted.
pub(crate) trait Stored: Sized {
    fn encode(&self, out: &mut Vec<u8>);

    fn decode(bytes: Bytes) -> Result<Self>;
}

impl Stored for Bytes {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn decode(bytes: Bytes) -> Result<Self> {
        Ok(bytes)
    }
}

/// A short row then needs no allocation.
impl Stored for Key {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn decode(bytes: Bytes) -> Result<Self> {
        Ok(Key::from(&bytes[..]))
    }
}

struct Entry<V> {
    value: V,
    /// The length of the committed key and value.
    size: u32,
    is_committed: bool,
    is_changed: bool,
}

/// An ordered map in state rows.
///
/// Reading from the front loads each committed row once, and never passes over deleted ones. A row that is added and
/// removed within a step is not written.
pub(crate) struct Sorted<V> {
    prefix: RowKey,
    /// Every entry before `unread`, and the later ones that have been used.
    live: SmallMap<Entry<V>>,
    /// `None` once all committed rows have been read.
    unread: Option<Key>,
    step: Option<Box<Step>>,
    stored_bytes: usize,
}

/// What a step has done to a map.
#[derive(Default)]
struct Step {
    changed: SmallVec<Key, 1>,
    /// The committed rows that it deletes.
    removed: SmallMap<()>,
}

impl<V: Stored> Sorted<V> {
    /// `is_empty` says that no row with this prefix is committed, which saves the reads.
    pub(crate) fn new(prefix: RowKey, is_empty: bool) -> Self {
        Sorted { prefix, live: SmallMap::default(), unread: (!is_empty).then(Key::new), step: None, stored_bytes: 0 }
    }

    #[inline]
    pub(crate) fn get(&mut self, cx: &Context<'_>, key: &[u8]) -> Result<Option<&V>> {
        self.fetch(cx, key)?;
        Ok(self.live.get(key).map(|entry| &entry.value))
    }

    /// A value to change.
    #[inline]
    pub(crate) fn get_mut(&mut self, cx: &Context<'_>, key: &[u8]) -> Result<Option<&mut V>> {
        self.fetch(cx, key)?;
        let Some(entry) = self.live.get_mut(key) else { return Ok(None) };
        if !std::mem::replace(&mut entry.is_changed, true) {
            self.step.get_or_insert_default().changed.push(Key::from(key));
        }
        Ok(Some(&mut entry.value))
    }

    /// Adds a value under a key that is absent.
    pub(crate) fn insert(&mut self, key: &[u8], value: V) {
        let step = self.step.get_or_insert_default();
        step.changed.push(Key::from(key));
        self.live
            .insert(key, Entry { value, size: 0, is_committed: step.removed.remove(key).is_some(), is_changed: true });
    }

    pub(crate) fn remove(&mut self, cx: &Context<'_>, key: &[u8]) -> Result<Option<V>> {
        self.fetch(cx, key)?;
        Ok(self.live.remove(key).map(|entry| self.forget(key, entry)))
    }

    #[inline]
    pub(crate) fn first(&mut self, cx: &Context<'_>) -> Result<Option<(&Key, &V)>> {
        self.reach(cx, &[])?;
        Ok(self.live.first().map(|(key, entry)| (key, &entry.value)))
    }

    pub(crate) fn pop_first(&mut self, cx: &Context<'_>) -> Result<Option<(Key, V)>> {
        self.reach(cx, &[])?;
        let Some((key, entry)) = self.live.pop_first() else { return Ok(None) };
        let value = self.forget(&key, entry);
        Ok(Some((key, value)))
    }

    /// The first entry whose key is not before `from`.
    pub(crate) fn seek(&mut self, cx: &Context<'_>, from: &[u8]) -> Result<Option<(&Key, &V)>> {
        self.reach(cx, from)?;
        Ok(self.live.seek(from).map(|(key, entry)| (key, &entry.value)))
    }

    /// The first `count` entries.
    pub(crate) fn head(&mut self, cx: &Context<'_>, count: usize) -> Result<impl Iterator<Item = &V> + use<'_, V>> {
        while let Some(from) = self.unread.clone() {
            if self.live.through(Some(&from)).take(count).count() == count {
                break;
            }
            self.unread = self.read(cx, &from, count.max(PAGE))?;
        }
        Ok(self.live.through(None).take(count).map(|(_, entry)| &entry.value))
    }

    /// The entries up to the key `last`, inclusive.
    pub(crate) fn through(
        &mut self,
        cx: &Context<'_>,
        last: &[u8],
    ) -> Result<impl DoubleEndedIterator<Item = &V> + use<'_, V>> {
        while let Some(from) = self.unread.take_if(|from| from[..] <= *last) {
            self.unread = self.read(cx, &from, PAGE)?;
        }
        Ok(self.live.through(Some(last)).map(|(_, entry)| &entry.value))
    }

    pub(crate) fn all(&mut self, cx: &Context<'_>) -> Result<impl DoubleEndedIterator<Item = (&Key, &V)> + use<'_, V>> {
        while let Some(from) = self.unread.take() {
            self.unread = self.read(cx, &from, PAGE * PAGE)?;
        }
        Ok(self.live.through(None).map(|(key, entry)| (key, &entry.value)))
    }

    /// The values that this step has changed.
    pub(crate) fn changed_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.live.values_mut().filter(|entry| entry.is_changed).map(|entry| &mut entry.value)
    }

    /// Whether it is known to have no entry.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.live.first().is_none() && self.unread.is_none()
    }

    /// Writes the step's changes.
    pub(crate) fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        let Some(mut step) = self.step.take() else { return Ok(()) };
        // One buffer holds the prefix, the key and the value.
        let (mut row, head) = (Vec::with_capacity(128), self.prefix.len());
        row.extend_from_slice(&self.prefix);
        while let Some((key, ())) = step.removed.pop_first() {
            row.truncate(head);
            row.extend_from_slice(&key);
            cx.store(&row, None)?;
        }
        for key in step.changed {
            let Some(entry) = self.live.get_mut(&key).filter(|entry| entry.is_changed) else { continue };
            check_key(&key)?;
            row.truncate(head);
            row.extend_from_slice(&key);
            entry.value.encode(&mut row);
            let (row_key, value) = row.split_at(head + key.len());
            super::keyed::store(cx, row_key, value)?;
            let size = row.len() - head;
            self.stored_bytes = self.stored_bytes + size - entry.size as usize;
            (entry.size, entry.is_committed, entry.is_changed) = (size as u32, true, false);
        }
        Ok(())
    }

    /// An estimate of the memory that it takes.
    pub(crate) fn bytes(&self) -> usize {
        self.live.bytes() + self.stored_bytes
    }

    /// Makes sure that the entry of `key`, if there is one, is in `live`.
    #[inline]
    fn fetch(&mut self, cx: &Context<'_>, key: &[u8]) -> Result<()> {
        match &self.unread {
            Some(unread) if unread[..] <= *key && self.live.get(key).is_none() => self.load(cx, key),
            _ => Ok(()),
        }
    }

    fn load(&mut self, cx: &Context<'_>, key: &[u8]) -> Result<()> {
        // Most maps fit one page, and are never read again.
        if self.unread.as_ref().is_some_and(|unread| unread.is_empty()) {
            self.unread = self.read(cx, &[], PAGE)?;
            return self.fetch(cx, key);
        }
        cx.stored(&self.row(key))?.map_or(Ok(()), |value| self.adopt(key, value))
    }

    /// Makes sure that the first entry from the key `from` on is in `live`.
    #[inline]
    fn reach(&mut self, cx: &Context<'_>, from: &[u8]) -> Result<()> {
        match &self.unread {
            Some(unread) => self.read_on(cx, from, unread.clone()),
            None => Ok(()),
        }
    }

    fn read_on(&mut self, cx: &Context<'_>, from: &[u8], mut end: Key) -> Result<()> {
        let is_contiguous = *from <= end[..];
        if !is_contiguous {
            end = Key::from(from);
        }
        while self.live.seek(from).is_none_or(|(key, _)| *key >= end) {
            let next = self.read(cx, &end, PAGE)?;
            if is_contiguous {
                self.unread.clone_from(&next);
            }
            let Some(next) = next else { break };
            end = next;
        }
        Ok(())
    }

    /// Reads a page of committed rows. Returns where the next begins.
    fn read(&mut self, cx: &Context<'_>, from: &[u8], limit: usize) -> Result<Option<Key>> {
        let (page, head) = (cx.scan(&self.prefix, &self.row(from), limit)?, self.prefix.len());
        let mut next = page.last().filter(|_| page.len() == limit).map(|(row, _)| Key::from(&row[head..]));
        if let Some(next) = &mut next {
            next.push(0);
        }
        for (row, value) in page {
            self.adopt(&row[head..], value)?;
        }
        Ok(next)
    }

    /// Takes note of a committed row.
    pub(super) fn adopt(&mut self, key: &[u8], value: Bytes) -> Result<()> {
        if self.step.as_ref().is_none_or(|step| step.removed.get(key).is_none()) && self.live.get(key).is_none() {
            let size = key.len() + value.len();
            let entry = Entry { value: V::decode(value)?, size: size as u32, is_committed: true, is_changed: false };
            self.stored_bytes += size;
            self.live.insert(key, entry);
        }
        Ok(())
    }

    fn forget(&mut self, key: &[u8], entry: Entry<V>) -> V {
        self.stored_bytes -= entry.size as usize;
        if entry.is_committed {
            self.step.get_or_insert_default().removed.insert(key, ());
        } else if self.live.first().is_none() {
            self.step.take_if(|step| step.removed.first().is_none());
        }
        entry.value
    }

    fn row(&self, key: &[u8]) -> RowKey {
        let mut row = RowKey::with_capacity(self.prefix.len() + key.len());
        row.extend_from_slice_copy(&self.prefix);
        row.extend_from_slice_copy(key);
        row
    }
}

#[inline]
pub(super) fn check_key(key: &[u8]) -> Result<()> {
    if key.len() > MAX_KEY_BYTES { Err(key_too_large(key.len())) } else { Ok(()) }
}

#[cold]
fn key_too_large(bytes: usize) -> Error {
    let cause =
        format!("a value that is sorted or counted as distinct has {bytes} bytes; the limit is {MAX_KEY_BYTES}");
    Error::new(ErrorKind::TooLarge, cause).with_remedy("use a prefix or a hash of it, such as MD5(value)")
}
