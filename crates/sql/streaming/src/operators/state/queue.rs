//! All rows of a [`Buffer`](super::Buffer) in one allocation. That suits short rows which come nearly in order.

use super::{Key, Sorted};
use keystead_stream::Result;
use keystead_stream::engine::Context;
use keystead_stream::engine::rows::compare;

/// A row is: whether it is committed (1) | key length (1) | value length (2) | key | value.
const HEADER: usize = 4;
/// The rows that a search passes, and the bytes that an insert moves.
const MOST_PASSED: usize = 32;
const MOST_MOVED: usize = 8 << 10;
const MOST_BYTES: usize = 1 << 30;

pub(super) struct Row<'a> {
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
    is_committed: bool,
    start: usize,
    end: usize,
}

/// Rows in the order of their keys. The numbers are offsets.
#[derive(Default)]
pub(super) struct Queue {
    bytes: Vec<u8>,
    /// This step has removed the rows from here up to `head`.
    removed: u32,
    head: u32,
    last: u32,
    /// The rows before this one are committed.
    added: u32,
}

impl Queue {
    #[inline]
    fn at(&self, start: usize) -> Option<Row<'_>> {
        let (&[flag, key, low, high], rest) = self.bytes.get(start..)?.split_first_chunk()?;
        let (key, rest) = rest.split_at_checked(key.into())?;
        let value = rest.get(..u16::from_le_bytes([low, high]).into())?;
        Some(Row { key, value, is_committed: flag != 0, start, end: start + HEADER + key.len() + value.len() })
    }

    #[inline]
    fn rows(&self, from: u32) -> impl Iterator<Item = Row<'_>> {
        let mut start = from as usize;
        std::iter::from_fn(move || self.at(start).inspect(|row| start = row.end))
    }

    #[inline]
    pub(super) fn first(&self) -> Option<Row<'_>> {
        self.at(self.head as usize)
    }

    /// The first row whose key is not before `from`, if there is one. `None` if it is too far from the front.
    #[inline]
    pub(super) fn seek(&self, from: &[u8]) -> Option<Option<Row<'_>>> {
        let is_reached = |row: &Row<'_>| compare(row.key, from).is_ge();
        match self.head <= self.last && self.at(self.last as usize).as_ref().is_some_and(is_reached) {
            true => self.rows(self.head).take(MOST_PASSED).find(is_reached).map(Some),
            false => Some(None),
        }
    }

    /// Adds a row with a new key. `None` if it does not fit here.
    #[inline]
    pub(super) fn insert(&mut self, key: &[u8], value: &[u8], is_committed: bool) -> Option<()> {
        let (key_bytes, [low, high]) = (u8::try_from(key.len()).ok()?, u16::try_from(value.len()).ok()?.to_le_bytes());
        let (end, size) = (self.bytes.len(), HEADER + key.len() + value.len());
        let start = self.seek(key)?.map_or(end, |row| row.start);
        if end - start > MOST_MOVED || end > MOST_BYTES {
            return None;
        }
        self.bytes.reserve(size);
        self.bytes.extend_from_slice(&[is_committed.into(), key_bytes, low, high]);
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        if start < end {
            self.bytes[start..].rotate_right(size);
        }
        self.last = if start < end { self.last + size as u32 } else { start as u32 };
        self.added = self.added.min(start as u32);
        Some(())
    }

    #[inline]
    pub(super) fn pop(&mut self) -> Option<Key> {
        let (value, end) = self.first().map(|row| (Key::from(row.value), row.end))?;
        self.head = end as u32;
        if end == self.bytes.len() && self.deleted().next().is_none() {
            *self = Queue::default();
        }
        Some(value)
    }

    /// The committed rows that this step has removed.
    fn deleted(&self) -> impl Iterator<Item = Row<'_>> {
        self.rows(self.removed).take_while(|row| row.start < self.head as usize).filter(|row| row.is_committed)
    }

    /// Writes the step's changes. It leaves `scratch` as it was.
    pub(super) fn flush(&mut self, cx: &mut Context<'_>, prefix: &[u8], scratch: &mut Vec<u8>) -> Result<()> {
        let start = scratch.len();
        let mut store = |key: &[u8], value: Option<&[u8]>| {
            scratch.extend_from_slice(prefix);
            scratch.extend_from_slice(key);
            cx.store(&scratch[start..], value).map(|()| scratch.truncate(start))
        };
        self.deleted().try_for_each(|row| store(row.key, None))?;
        let mut next = self.added.max(self.head) as usize;
        while let Some(Row { key, value, is_committed, start, end }) = self.at(next) {
            if !is_committed {
                store(key, Some(value))?;
            }
            (self.bytes[start], next) = (1, end);
        }
        if self.head as usize * 4 > self.bytes.len() {
            self.bytes.drain(..self.head as usize);
            self.bytes.shrink_to(self.bytes.len() * 4);
            (self.head, self.last) = (0, self.last.saturating_sub(self.head));
        }
        (self.removed, self.added) = (self.head, self.bytes.len() as u32);
        Ok(())
    }

    /// The same rows and pending changes, in a map.
    #[cold]
    pub(super) fn to_sorted(&self, cx: &Context<'_>, prefix: &[u8]) -> Result<Sorted<Key>> {
        let mut sorted = Sorted::new(Key::from(prefix), true);
        for row in self.deleted().chain(self.rows(self.head)) {
            match row.is_committed {
                true => sorted.adopt(row.key, row.value.to_vec().into())?,
                false => sorted.insert(row.key, Key::from(row.value)),
            }
        }
        self.deleted().try_for_each(|row| sorted.remove(cx, row.key).map(drop))?;
        Ok(sorted)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.capacity()
    }
}
