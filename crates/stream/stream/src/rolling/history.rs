//! One key's accumulators by bucket number, as rolling spans and sliding windows store them. The format is persisted.
//!
//! The buckets that hold events form an ascending list, which is stored 16 to a row. The last 1 to 16 are the head
//! row, which has no sub-key; most events change only that row. Each earlier 16 are a page, whose sub-key is its
//! number (4 bytes, big-endian). Numbers are varints:
//!
//! - head: page count | first page number, if there are pages | first bucket (signed) | distance back to the newest
//!   dropped bucket, or 0 | runs
//! - page: first bucket (signed) | runs
//! - run: (skipped buckets << 4) + (length - 1) | that many accumulators of consecutive buckets

use crate::aggregate::{Aggregate, damaged};
use crate::engine::{Cache, Context, OrderedState, Scope, StateCodec, StateId, varint};
use crate::error::Result;
use bytes::Bytes;
use smallvec::SmallVec;
use std::marker::PhantomData;

const PAGE: usize = 16;

/// A week of daily buckets and one more need no allocation.
type Buckets<Acc> = SmallVec<(i64, Acc), 8>;

/// All buckets of one key. There is at least one, except while an event is being added.
pub(crate) struct History<Acc> {
    buckets: Buckets<Acc>,
    /// The newest bucket that was dropped; `i64::MIN` if none was.
    dropped: i64,
    first_page: u32,
    /// The number of pages that still have to be read, after the head row was decoded.
    unread_pages: u32,
}

impl<Acc> History<Acc> {
    fn new() -> Self {
        History { buckets: Buckets::new(), dropped: i64::MIN, first_page: 0, unread_pages: 0 }
    }

    /// The newest bucket that holds an event.
    #[inline]
    pub(crate) fn newest(&self) -> i64 {
        self.buckets.last().map_or(i64::MIN, |(number, _)| *number)
    }

    /// The newest bucket whose events were dropped; `i64::MIN` if none were.
    #[inline]
    pub(crate) fn dropped(&self) -> i64 {
        self.dropped
    }

    /// The numbers of the buckets that hold events, in ascending order.
    pub(crate) fn numbers(&self) -> impl Iterator<Item = i64> {
        self.buckets.iter().map(|(number, _)| *number)
    }

    /// The buckets in `(after, last]` that hold events.
    #[inline]
    pub(crate) fn between(&self, after: i64, last: i64) -> &[(i64, Acc)] {
        let upto = &self.buckets[..self.count_upto(last)];
        &upto[upto.partition_point(|(number, _)| *number <= after)..]
    }

    /// The aggregate over the buckets in `(after, last]`.
    #[inline]
    pub(crate) fn result<T, A: Aggregate<T, Acc = Acc>>(&self, aggregate: &A, after: i64, last: i64) -> Result<A::Out> {
        let mut total = aggregate.accumulator();
        self.between(after, last).iter().try_for_each(|(_, acc)| aggregate.merge(&mut total, acc))?;
        aggregate.result(&total)
    }

    #[inline]
    fn count_upto(&self, last: i64) -> usize {
        if self.newest() <= last { self.buckets.len() } else { self.buckets.partition_point(|(at, _)| *at <= last) }
    }

    /// The number of loaded pages.
    #[inline]
    fn pages(&self) -> usize {
        self.buckets.len().saturating_sub(1) / PAGE
    }

    fn sub_key(&self, page: usize) -> [u8; 4] {
        self.first_page.wrapping_add(page as u32).to_be_bytes()
    }
}

/// The codec of head rows.
pub(crate) struct Packed<T, A>(PhantomData<fn(T, A)>);

impl<T, A: Aggregate<T>> Packed<T, A> {
    #[inline]
    fn put_runs(buckets: &[(i64, A::Acc)], out: &mut Vec<u8>) -> Result<()> {
        let mut next = buckets.first().map_or(0, |(number, _)| *number);
        for run in buckets.chunk_by(|a, b| a.0 + 1 == b.0) {
            varint::put(out, run[0].0.abs_diff(next) << 4 | (run.len() as u64 - 1));
            run.iter().try_for_each(|(_, acc)| A::encode(acc, out))?;
            next = run[0].0 + run.len() as i64;
        }
        Ok(())
    }

    fn take_runs(mut next: i64, mut input: &[u8], buckets: &mut Buckets<A::Acc>) -> Result<()> {
        while !input.is_empty() {
            let run = varint::take(&mut input).ok_or_else(damaged)?;
            next = next.saturating_add_unsigned(run >> 4);
            for _ in 0..=run & 15 {
                buckets.push((next, A::decode(&mut input)?));
                next = next.saturating_add(1);
            }
        }
        Ok(())
    }

    #[cold]
    fn read_pages(history: &mut History<A::Acc>, read: impl Fn(&[u8]) -> Result<Option<Bytes>>) -> Result<()> {
        let mut buckets = Buckets::new();
        for page in 0..history.unread_pages as usize {
            let mut input = &read(&history.sub_key(page))?.ok_or_else(damaged)?[..];
            Self::take_runs(varint::take_signed(&mut input).ok_or_else(damaged)?, input, &mut buckets)?;
            if buckets.len() != (page + 1) * PAGE {
                return Err(damaged());
            }
        }
        buckets.append(&mut history.buckets);
        (history.buckets, history.unread_pages) = (buckets, 0);
        Ok(())
    }

    /// A key's history from its rows, which a query gets as (sub-key, value) in order.
    pub(crate) fn from_rows(rows: &[(Bytes, Bytes)]) -> Result<Option<History<A::Acc>>> {
        let Some((_, head)) = rows.first() else { return Ok(None) };
        let mut history = Self::decode(head)?;
        let find = |sub: &[u8]| rows.binary_search_by(|(other, _)| other[..].cmp(sub)).ok();
        Self::read_pages(&mut history, |sub| Ok(find(sub).map(|at| rows[at].1.clone())))?;
        Ok(Some(history))
    }
}

impl<T, A: Aggregate<T>> StateCodec<History<A::Acc>> for Packed<T, A> {
    #[inline]
    fn encode(history: &History<A::Acc>, out: &mut Vec<u8>) -> Result<()> {
        let head = &history.buckets[history.pages() * PAGE..];
        let first = head.first().ok_or_else(damaged)?.0;
        let pages = history.pages() as u64 + u64::from(history.unread_pages);
        varint::put(out, pages);
        if pages > 0 {
            varint::put(out, history.first_page.into());
        }
        varint::put_signed(out, first);
        varint::put(out, if history.dropped == i64::MIN { 0 } else { first.abs_diff(history.dropped) });
        Self::put_runs(head, out)
    }

    fn decode(mut input: &[u8]) -> Result<History<A::Acc>> {
        let small = |input: &mut &[u8]| varint::take(input).and_then(|n| u32::try_from(n).ok()).ok_or_else(damaged);
        let mut history = History::new();
        history.unread_pages = small(&mut input)?;
        if history.unread_pages > 0 {
            history.first_page = small(&mut input)?;
        }
        let first = varint::take_signed(&mut input).ok_or_else(damaged)?;
        if let distance @ 1.. = varint::take(&mut input).ok_or_else(damaged)? {
            history.dropped = first.saturating_sub_unsigned(distance);
        }
        Self::take_runs(first, input, &mut history.buckets)?;
        if (1..=PAGE).contains(&history.buckets.len()) { Ok(history) } else { Err(damaged()) }
    }
}

/// The histories of all keys in a partition. One cache entry holds all buckets of a key.
pub(crate) struct Histories<T, A: Aggregate<T>> {
    heads: Cache<History<A::Acc>, Packed<T, A>>,
    pages: Pages,
}

struct Pages {
    rows: OrderedState,
    /// The memory of the loaded pages, which the cache does not see.
    bytes: usize,
}

impl<T, A: Aggregate<T>> Histories<T, A> {
    pub(crate) fn new(state: StateId) -> Self {
        Histories { heads: Cache::new(state), pages: Pages { rows: OrderedState::new(state), bytes: 0 } }
    }

    /// A key's history, whose head row is written at the end of the step.
    #[inline]
    pub(crate) fn open<'a>(&'a mut self, cx: &Context<'_>, scope: Scope<'a>) -> Result<KeyHistory<'a, T, A>> {
        let slot = self.heads.entry(cx, scope, &[])?;
        if let Some(history) = slot.as_mut().filter(|history| history.unread_pages > 0) {
            let bytes = std::cell::Cell::new(0);
            Packed::<T, A>::read_pages(history, |sub| {
                let page = self.pages.rows.get(cx, scope, sub)?;
                bytes.set(bytes.get() + Pages::memory::<A::Acc>(page.as_ref().map_or(0, Bytes::len)));
                Ok(page)
            })?;
            self.pages.bytes += bytes.get();
        }
        Ok(KeyHistory { slot, pages: &mut self.pages, scope })
    }

    pub(crate) fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.pages.rows.flush(cx)?;
        self.heads.flush(cx)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.heads.bytes() + self.pages.bytes
    }
}

impl Pages {
    /// An estimate for a page of this encoded size, with the spare capacity of the list.
    fn memory<Acc>(encoded: usize) -> usize {
        2 * PAGE * size_of::<(i64, Acc)>() + encoded
    }
}

/// A key's history, opened for changes.
pub(crate) struct KeyHistory<'a, T, A: Aggregate<T>> {
    slot: &'a mut Option<History<A::Acc>>,
    pages: &'a mut Pages,
    scope: Scope<'a>,
}

impl<T, A: Aggregate<T>> KeyHistory<'_, T, A> {
    #[inline]
    pub(crate) fn get(&self) -> Option<&History<A::Acc>> {
        self.slot.as_ref()
    }

    /// Drops the buckets up to `expired`, and adds an event to the bucket `number`, which is later than all dropped
    /// ones. Returns the history and whether the bucket is new.
    #[inline]
    pub(crate) fn add(
        &mut self,
        cx: &Context<'_>,
        aggregate: &A,
        event: &T,
        number: i64,
        expired: i64,
    ) -> Result<(&History<A::Acc>, bool)> {
        self.drop_buckets(cx, expired);
        let history = self.slot.get_or_insert_with(History::new);
        let (pages_before, upto) = (history.pages(), history.count_upto(number));
        let is_new = upto == 0 || history.buckets[upto - 1].0 != number;
        if is_new {
            history.buckets.insert(upto, (number, aggregate.accumulator()));
        }
        let at = upto - usize::from(!is_new);
        aggregate.add(&mut history.buckets[at].1, event)?;

        // A new bucket shifts all later ones, and may turn a full head row into a page.
        let changed = if is_new { (at / PAGE).min(pages_before)..usize::MAX } else { at / PAGE..at / PAGE + 1 };
        for page in changed.start..changed.end.min(history.pages()) {
            let (buckets, mut bytes) = (&history.buckets[page * PAGE..][..PAGE], Vec::with_capacity(4 * PAGE));
            varint::put_signed(&mut bytes, buckets[0].0);
            Packed::<T, A>::put_runs(buckets, &mut bytes)?;
            if page == pages_before {
                self.pages.bytes += Pages::memory::<A::Acc>(bytes.len());
            }
            self.pages.rows.put(cx, self.scope, &history.sub_key(page), bytes);
        }
        Ok((history, is_new))
    }

    /// Drops the buckets up to `expired`, and the key's state with the last of them.
    pub(crate) fn expire(&mut self, cx: &Context<'_>, expired: i64) {
        self.drop_buckets(cx, expired);
        self.slot.take_if(|history| history.buckets.is_empty());
    }

    /// A page is never rewritten for this: it stays until all of its buckets have expired.
    #[inline]
    fn drop_buckets(&mut self, cx: &Context<'_>, expired: i64) {
        let Some(history) = self.slot.as_mut() else { return };
        if history.buckets.first().is_none_or(|(oldest, _)| *oldest > expired) {
            return;
        }
        let mut count = history.count_upto(expired);
        let pages = (count / PAGE).min(history.pages());
        if pages < history.pages() {
            count = pages * PAGE;
        }
        if count == 0 {
            return;
        }
        (0..pages).for_each(|page| self.pages.rows.delete(cx, self.scope, &history.sub_key(page)));
        self.pages.bytes = self.pages.bytes.saturating_sub(pages * Pages::memory::<A::Acc>(0));
        // Numbering starts again when no page is left, as it does when the head row is decoded.
        history.first_page = if pages < history.pages() { history.first_page.wrapping_add(pages as u32) } else { 0 };
        history.dropped = history.buckets[count - 1].0;
        history.buckets.drain(..count);
    }
}
