//! The store of lists and maps: one row per element, so that a key's state may be larger than memory.
//!
//! The sub-keys are persisted. An element is: generation (4, big-endian) | list index (8, big-endian) or map key. The
//! header is 0xFF, with the value 0 | generation | next list index, both varints; without a header both are 0.
//! Clearing more elements than one step can delete starts a new generation, and later steps purge the old one.

use super::expiry::{Checked, Expiry, Ttl, put_stamp};
use super::{Access, Chore, DELETE_BYTES, Store, damaged};
use crate::collector::Data;
use crate::engine::{Cache, Context, MAX_KEY_BYTES, Named, OrderedState, Scope, StateCodec, StateId, varint};
use crate::error::{Error, ErrorKind, Result};
use crate::time::Timestamp;
use bytes::Bytes;
use std::collections::VecDeque;

const HEADER: &[u8] = &[0xFF];
const GENERATION_BYTES: usize = 4;
/// Rows per read.
const PAGE: usize = 256;
/// What the delete of a row takes in a step, besides its key and sub-key.
const DELETE_OVERHEAD: usize = 16;

#[derive(Clone, Copy, Default)]
struct Header {
    generation: u32,
    next_index: u64,
}

impl StateCodec<Header> for Header {
    fn encode(header: &Header, out: &mut Vec<u8>) -> Result<()> {
        put_stamp(None, out);
        varint::put(out, header.generation.into());
        varint::put(out, header.next_index);
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Header> {
        let read = |mut rest: &[u8]| {
            Some(Header { generation: varint::take(&mut rest)?.try_into().ok()?, next_index: varint::take(&mut rest)? })
        };
        bytes.strip_prefix(&[0]).and_then(read).ok_or_else(damaged)
    }
}

/// The rows, apart from the schedule of their sweeps.
struct Rows {
    elements: OrderedState,
    headers: Cache<Header, Header>,
}

impl Rows {
    fn header(&mut self, cx: &Context<'_>, scope: Scope<'_>) -> Result<Option<Header>> {
        Ok(self.headers.get(cx, scope, HEADER)?.copied())
    }

    /// The sub-key of an element of the current generation.
    fn sub(&mut self, cx: &Context<'_>, scope: Scope<'_>, name: &[u8]) -> Result<Vec<u8>> {
        Ok([&self.header(cx, scope)?.unwrap_or_default().generation.to_be_bytes(), name].concat())
    }

    /// Deletes the header once it is the key's only row.
    fn tidy(&mut self, cx: &Context<'_>, scope: Scope<'_>) -> Result<()> {
        if self.header(cx, scope)?.is_some()
            && self.elements.range(cx, scope, &[], &[], 1)?.first().is_none_or(|(sub, _)| sub == HEADER)
        {
            *self.headers.entry(cx, scope, HEADER)? = None;
        }
        Ok(())
    }

    /// Deletes rows from the sub-key `from` up to `end`, as many as one step should. Returns whether that was all.
    fn delete_range(&mut self, cx: &Context<'_>, scope: Scope<'_>, mut from: Vec<u8>, end: &[u8]) -> Result<bool> {
        let mut deleted = 0;
        loop {
            let page = self.elements.range(cx, scope, &[], &from, PAGE)?;
            for (sub, _) in &page {
                if &sub[..] >= end || deleted >= DELETE_BYTES {
                    return Ok(&sub[..] >= end);
                }
                self.elements.delete(cx, scope, sub);
                deleted += DELETE_OVERHEAD + scope.key.len() + sub.len();
            }
            let Some((last, _)) = page.get(PAGE - 1) else { return Ok(true) };
            from = [last, &[0][..]].concat();
        }
    }
}

pub(super) struct Elements {
    rows: Rows,
    expiry: Expiry,
}

impl Elements {
    pub(super) fn new(id: StateId, ttl: Ttl) -> Self {
        let rows = Rows { elements: OrderedState::new(id), headers: Cache::new(id) };
        Elements { rows, expiry: Expiry::new(id, ttl) }
    }

    /// The element with this index or map key.
    pub(super) fn get<V: Data>(&mut self, cx: &Context<'_>, scope: Scope<'_>, name: &[u8]) -> Result<Option<V>> {
        let sub = self.rows.sub(cx, scope, name)?;
        let Some(row) = self.rows.elements.get(cx, scope, &sub)? else { return Ok(None) };
        self.expiry.ttl.live_value(&row, cx.now())?.map(Named::decode).transpose()
    }

    pub(super) fn put<V: Data>(
        &mut self,
        cx: &mut Context<'_>,
        scope: Scope<'_>,
        name: &[u8],
        value: &V,
    ) -> Result<()> {
        check_map_key(name)?;
        let (sub, mut row) = (self.rows.sub(cx, scope, name)?, Vec::new());
        put_stamp(self.expiry.stamp(cx), &mut row);
        Checked::encode(value, &mut row)?;
        self.rows.elements.put(cx, scope, &sub, row);
        Ok(())
    }

    pub(super) fn push<V: Data>(&mut self, cx: &mut Context<'_>, scope: Scope<'_>, value: &V) -> Result<()> {
        let header = self.rows.headers.entry(cx, scope, HEADER)?.get_or_insert_default();
        let index = header.next_index;
        header.next_index += 1;
        self.put(cx, scope, &index.to_be_bytes(), value)
    }

    /// The length of a list, if it is known without reading the elements.
    pub(super) fn known_length(&mut self, cx: &Context<'_>, scope: Scope<'_>) -> Result<Option<u64>> {
        let pushed = self.rows.header(cx, scope)?.unwrap_or_default().next_index;
        Ok(self.expiry.ttl.0.is_none().then_some(pushed))
    }

    pub(super) fn remove(&mut self, cx: &Context<'_>, scope: Scope<'_>, name: &[u8]) -> Result<()> {
        check_map_key(name)?;
        let sub = self.rows.sub(cx, scope, name)?;
        self.rows.elements.delete(cx, scope, &sub);
        self.rows.tidy(cx, scope)
    }

    pub(super) fn clear(&mut self, cx: &mut Context<'_>, scope: Scope<'_>) -> Result<()> {
        let current = self.rows.header(cx, scope)?.unwrap_or_default().generation;
        let is_done = self.rows.delete_range(cx, scope, current.to_be_bytes().to_vec(), HEADER)?;
        let generation = current + u32::from(!is_done);
        *self.rows.headers.entry(cx, scope, HEADER)? = (generation > 0).then_some(Header { generation, next_index: 0 });
        if !is_done {
            Chore::Purge(scope).postpone(self.expiry.state, cx);
        }
        self.rows.tidy(cx, scope)
    }
}

impl Store for Elements {
    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.rows.elements.flush(cx)?;
        self.rows.headers.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        self.rows.headers.bytes()
    }

    fn on_chore(&mut self, chore: Chore<'_>, cx: &mut Context<'_>) -> Result<()> {
        let (rows, ttl) = (&mut self.rows, self.expiry.ttl);
        match chore {
            Chore::Purge(scope) => {
                let current = rows.sub(cx, scope, &[])?;
                if !rows.delete_range(cx, scope, Vec::new(), &current)? {
                    chore.postpone(self.expiry.state, cx);
                }
                rows.tidy(cx, scope)
            }
            Chore::Sweep { after } => {
                let mut keys: Vec<Vec<u8>> = Vec::new();
                self.expiry.sweep(after, cx, |cx, scope, sub| {
                    if let Some(row) = rows.elements.get(cx, scope, sub)?
                        && ttl.live_value(&row, cx.now())?.is_none()
                    {
                        rows.elements.delete(cx, scope, sub);
                        keys.extend(keys.last().is_none_or(|last| last != scope.key).then(|| scope.key.to_vec()));
                    }
                    Ok(())
                })?;
                // Only keyed state has a time to live.
                keys.iter().try_for_each(|key| rows.tidy(cx, Scope::of(key)))
            }
        }
    }
}

pub(super) fn check_map_key(key: &[u8]) -> Result<()> {
    if key.len() <= MAX_KEY_BYTES {
        return Ok(());
    }
    let cause = format!("a key of map state has {} bytes; the limit is {MAX_KEY_BYTES}", key.len());
    Err(Error::new(ErrorKind::TooLarge, cause).with_remedy("use a shorter key, such as a hash"))
}

/// Reads the live elements of a key, a page at a time.
pub(super) struct Pages {
    id: StateId,
    /// The index or map key at which the next page starts; `None` after the last page.
    from: Option<Vec<u8>>,
    /// Starts small, for callers that want only the first element, and doubles.
    limit: usize,
    page: VecDeque<(Bytes, Bytes)>,
}

impl Pages {
    pub(super) fn new(id: StateId, from: Vec<u8>) -> Self {
        Pages { id, from: Some(from), limit: 16, page: VecDeque::new() }
    }

    /// The next element: its index or map key, and its encoded value.
    pub(super) fn next(&mut self, access: Access<'_>) -> Result<Option<(Bytes, Bytes)>> {
        let (store, cx, scope) = access.open::<Elements>(self.id)?;
        loop {
            while let Some((sub, row)) = self.page.pop_front() {
                if let Some(value) = store.expiry.ttl.live_value(&row, cx.now())? {
                    return Ok(Some((sub.slice(GENERATION_BYTES..), row.slice_ref(value))));
                }
            }
            let Some(from) = self.from.take() else { return Ok(None) };
            let from = store.rows.sub(&cx, scope, &from)?;
            self.page = store.rows.elements.range(&cx, scope, &from[..GENERATION_BYTES], &from, self.limit)?.into();
            self.from = self.page.get(self.limit - 1).map(|(last, _)| [&last[GENERATION_BYTES..], &[0]].concat());
            self.limit = (2 * self.limit).min(PAGE);
        }
    }
}

/// The live elements among all rows of a key, for a query: index or map key, and encoded value.
pub(super) fn live(rows: &[(Bytes, Bytes)], ttl: Ttl, now: Timestamp) -> Result<Vec<(&[u8], &[u8])>> {
    let header = rows.last().filter(|(sub, _)| sub == HEADER).map(|(_, header)| Header::decode(header)).transpose()?;
    let generation = header.unwrap_or_default().generation.to_be_bytes();
    let mut elements = Vec::new();
    for (sub, row) in rows {
        elements.extend(sub.strip_prefix(&generation).zip(ttl.live_value(row, now)?));
    }
    Ok(elements)
}

/// Begins a MessagePack array (marker 0xDD) or map (0xDF) whose elements are encoded already.
pub(super) fn begin_container(marker: u8, length: usize) -> Vec<u8> {
    [&[marker][..], &(length as u32).to_be_bytes()].concat()
}
