//! Chooses the pages that a partition sends to a transaction before they are asked for. Each miss costs a round trip
//! and another run of the commands.

use super::pages::{is_page, page_row};
use crate::{View, redis_value, rows};
use bytes::Bytes;
use keystead_base::error::Result;
use keystead_base::types::StoredValue;
use keystead_resp::stored::{COLLECTION_SCHEMA, pages_below};

/// The pages below the root of a collection up to this size are all sent.
const SMALL_COLLECTION: u64 = 32 << 10;
/// What is sent ahead in the first replies. From the fetch [`GREEDY`] on it doubles each time.
const FIRST_BUDGET: usize = 512 << 10;
/// A transaction that still misses pages after so many fetches probably reads whole collections.
const GREEDY: u32 = 4;
/// No tree is deeper, unless it is damaged.
const MAX_DEPTH: usize = 32;

struct Ahead<'a> {
    view: &'a View,
    rows: Vec<(Bytes, Option<Bytes>)>,
    /// Bytes that may still be added.
    budget: usize,
}

impl Ahead<'_> {
    fn push(&mut self, row: Bytes, value: Bytes) {
        self.budget = self.budget.saturating_sub(row.len() + value.len());
        self.rows.push((row, Some(value)));
    }

    /// Adds a page of the collection that `sibling` is a page of.
    fn add(&mut self, sibling: &[u8], page: u64) -> Result<Option<Bytes>> {
        let row = Bytes::from([&sibling[..sibling.len() - 8], &page.to_be_bytes()].concat());
        let is_affordable = self.view.row_len(&row).is_some_and(|length| length <= self.budget);
        let value = if is_affordable { self.view.get(&row)? } else { None };
        Ok(value.inspect(|value| self.push(row, value.clone())))
    }

    fn add_children(&mut self, sibling: &[u8], parent: &Bytes) -> Result<()> {
        pages_below(parent).into_iter().try_for_each(|page| self.add(sibling, page).map(drop))
    }

    /// Lists, streams and queues in sorted sets change at their ends.
    fn add_ends(&mut self, sibling: &[u8], root: &Bytes) -> Result<()> {
        for end in [<[u64]>::first, <[u64]>::last] {
            let mut parent = root.clone();
            for _ in 0..MAX_DEPTH {
                let Some(page) = end(&pages_below(&parent)).copied() else { break };
                let Some(value) = self.add(sibling, page)? else { break };
                parent = value;
            }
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
    view: &View,
    found: &[(Bytes, Option<Bytes>)],
    fetches: u32,
    room: usize,
) -> Result<Vec<(Bytes, Option<Bytes>)>> {
    let budget = room.min(FIRST_BUDGET << fetches.saturating_sub(GREEDY).min(8));
    let mut ahead = Ahead { view, rows: Vec::new(), budget };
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
                false => ahead.add_ends(&sibling, &header.root)?,
            }
        }
    }
    Ok(ahead.rows)
}
