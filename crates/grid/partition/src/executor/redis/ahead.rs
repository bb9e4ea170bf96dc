//! Chooses the pages that a partition sends to a transaction before they are asked for. Each miss costs a round trip
//! and another run of the commands.

use super::pages::{is_page, page_row};
use crate::{View, redis_value, rows};
use bytes::Bytes;
use keystead_base::error::Result;
use keystead_base::types::StoredValue;
use keystead_resp::stored::{COLLECTION_SCHEMA, Kind, pages_below};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Bound;

/// The pages below the root of a collection up to this size are all sent.
const SMALL_COLLECTION: u64 = 32 << 10;
/// What is sent ahead in the first replies. From the fetch [`GREEDY`] on it doubles each time.
const FIRST_BUDGET: usize = 512 << 10;
/// A transaction that still misses pages after so many fetches probably reads whole collections.
const GREEDY: u32 = 4;
/// No tree is deeper, unless it is damaged.
const MAX_DEPTH: usize = 32;
/// The pages that follow a collection's first leaf. A stream is trimmed by about so many at a time.
const FRONT_PAGES: usize = 24;
/// The pages that a partition remembers as lately used, and how many of them it sends with one collection.
const HOT_PAGES: (usize, usize) = (512, 32);

/// The pages that transactions have lately written or asked for. The next one often needs the same.
#[derive(Default)]
pub(in crate::executor) struct HotPages {
    /// With the number of each one's last use.
    pages: BTreeMap<Bytes, usize>,
    uses: usize,
}

impl HotPages {
    pub(in crate::executor) fn note(&mut self, row: &[u8]) {
        if !is_page(row) {
            return;
        }
        self.uses += 1;
        self.pages.insert(Bytes::copy_from_slice(row), self.uses);
        if self.pages.len() > HOT_PAGES.0 {
            self.pages.retain(|_, used| *used + HOT_PAGES.0 / 2 > self.uses);
        }
    }

    /// The newest of the collection that `sibling` is a page of.
    fn beside(&self, sibling: &[u8]) -> Vec<&Bytes> {
        let prefix = &sibling[..sibling.len() - 8];
        let all = self.pages.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
        let mut all = Vec::from_iter(all.take_while(|(row, _)| row.starts_with(prefix)));
        all.sort_unstable_by_key(|(_, used)| Reverse(**used));
        all.into_iter().take(HOT_PAGES.1).map(|(row, _)| row).collect()
    }
}

struct Ahead<'a> {
    view: &'a View,
    rows: BTreeMap<Bytes, Option<Bytes>>,
    /// Bytes that may still be added.
    budget: usize,
}

impl Ahead<'_> {
    fn push(&mut self, row: Bytes, value: Bytes) {
        let bytes = row.len() + value.len();
        if self.rows.insert(row, Some(value)).is_none() {
            self.budget = self.budget.saturating_sub(bytes);
        }
    }

    /// Adds a page of the collection that `sibling` is a page of.
    fn add(&mut self, sibling: &[u8], page: u64) -> Result<Option<Bytes>> {
        self.add_row([&sibling[..sibling.len() - 8], &page.to_be_bytes()].concat().into())
    }

    fn add_row(&mut self, row: Bytes) -> Result<Option<Bytes>> {
        let is_affordable = self.view.row_len(&row).is_some_and(|length| length <= self.budget);
        let value = if is_affordable { self.view.get(&row)? } else { None };
        Ok(value.inspect(|value| self.push(row, value.clone())))
    }

    fn add_children(&mut self, sibling: &[u8], parent: &Bytes) -> Result<()> {
        pages_below(parent).into_iter().try_for_each(|page| self.add(sibling, page).map(drop))
    }

    /// Lists, streams and queues in sorted sets change at their ends.
    fn add_ends(&mut self, sibling: &[u8], root: &Bytes, is_stream: bool) -> Result<()> {
        for is_front in [true, false] {
            let (mut parent, mut leaves) = (root.clone(), Vec::new());
            for _ in 0..MAX_DEPTH {
                let mut below = pages_below(&parent);
                if !is_front {
                    below.reverse();
                }
                let Some(page) = below.first().copied() else { break };
                let Some(value) = self.add(sibling, page)? else { break };
                (parent, leaves) = (value, below);
            }
            let count = if is_front && is_stream { FRONT_PAGES } else { 2 };
            leaves.into_iter().take(count).try_for_each(|page| self.add(sibling, page).map(drop))?;
        }
        Ok(())
    }

    fn add_following(&mut self, row: &Bytes) -> Result<()> {
        let mut after = row.clone();
        while self.budget > 0
            && let Some((next, value)) = self.view.scan_rows(&row[..row.len() - 8], Some(&after), 1)?.pop()
        {
            self.push(next.clone(), value);
            after = next;
        }
        Ok(())
    }
}

/// The pages to send with these rows, of about `room` bytes at most.
pub(in crate::executor) fn rows_ahead(
    (view, hot): (&View, &HotPages),
    found: &[(Bytes, Option<Bytes>)],
    fetches: u32,
    room: usize,
) -> Result<Vec<(Bytes, Option<Bytes>)>> {
    let budget = room.min(FIRST_BUDGET << fetches.saturating_sub(GREEDY).min(8));
    let mut ahead = Ahead { view, rows: BTreeMap::new(), budget };
    for (row, value) in found.iter().filter_map(|(row, value)| Some((row, value.as_ref()?))) {
        if is_page(row) {
            ahead.add_children(row, value)?;
            if fetches >= GREEDY {
                ahead.add_following(row)?;
            }
        } else if value.get(2..6) == Some(&COLLECTION_SCHEMA.to_le_bytes()[..])
            && let Some(header) = redis_value::paged_collection(&StoredValue::decode(value)?.value)
            && let Some((slot, map)) = rows::slot_of_row(row).zip(rows::map_of(row))
        {
            let sibling = page_row(slot, map, header.id, 0);
            match header.bytes <= SMALL_COLLECTION {
                true => ahead.add_children(&sibling, &header.root)?,
                false => ahead.add_ends(&sibling, &header.root, header.kind == Kind::Stream)?,
            }
            hot.beside(&sibling).into_iter().try_for_each(|row| ahead.add_row(row.clone()).map(drop))?;
        }
    }
    Ok(ahead.rows.into_iter().collect())
}
