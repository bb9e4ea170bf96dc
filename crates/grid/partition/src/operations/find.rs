//! Searches an index. The entries are read at one moment, so an update that moves one within the index can neither hide
//! it nor show it twice.

use super::Scope;
use crate::index::{self, Index, Phase, damaged};
use crate::rows;
use bytes::Bytes;
use keystead_base::error::Result;
use keystead_base::types::table::Found;
use keystead_base::types::{StoredValue, Value};
use keystead_index::{IRREGULAR, Search};

/// The most that a reply takes. For more, the caller scans the partition beside its executor.
const MAX_ENTRIES: usize = 4_096;
const MAX_BYTES: usize = 1 << 20;

/// An entry that an index points to.
struct Hit {
    sortable: Bytes,
    row: Bytes,
    key: Bytes,
}

/// Collects hits without reading a value.
struct Walk<'a> {
    scope: &'a Scope<'a>,
    index: &'a Index,
    hits: Vec<Hit>,
    bytes: usize,
    /// The index's rows so far, with those of expired entries.
    seen: usize,
}

impl Walk<'_> {
    fn is_full(&self) -> bool {
        self.seen > MAX_ENTRIES || self.bytes > MAX_BYTES
    }

    /// Takes the hits of a range for as long as they are `wanted`, given those so far. Returns whether that was to its end.
    fn take(
        &mut self,
        [from, to]: [&[u8]; 2],
        is_descending: bool,
        mut chunk: usize,
        wanted: &dyn Fn(&[Hit], &Bytes) -> bool,
    ) -> Result<bool> {
        let (view, mut from, mut to) = (self.scope.view, self.index.prefix(from), self.index.prefix(to));
        loop {
            let found = view.rows_between(&from, &to, is_descending, chunk);
            for indexed in &found {
                let (sortable, slot, key) = index::split(indexed).ok_or_else(damaged)?;
                if self.is_full() || !wanted(&self.hits, &sortable) {
                    return Ok(false);
                }
                let row = rows::map_row(slot, self.index.map, &key);
                self.bytes += row.len() + view.row_len(&row).ok_or_else(damaged)?;
                self.seen += 1;
                self.hits.extend(view.contains(&row).then_some(Hit { sortable, row, key }));
            }
            match found.get(chunk - 1) {
                Some(last) if is_descending => to = last.to_vec(),
                Some(last) => from = [last, &[0][..]].concat(),
                None => return Ok(true),
            }
            chunk *= 2;
        }
    }
}

enum Hits {
    /// The sorted ones come first; with their number, and whether the ranges have more.
    Some(Index, Vec<Hit>, usize, bool),
    None(Found),
}

fn hits(scope: &Scope<'_>, search: &Search) -> Result<Hits> {
    let state = scope.view.get(&index::state_row(scope.map.id, search.index))?;
    let index = match state.map(|state| Index::decode(&state)).transpose()? {
        Some(index @ Index { phase: Phase::Ready, .. }) => index,
        Some(Index { phase: Phase::Building { entries, .. }, .. }) => return Ok(Hits::None(Found::Building(entries))),
        _ => return Ok(Hits::None(Found::Building(0))),
    };
    let wanted = |hits: &[Hit], next: &Bytes| match search.top.filter(|top| hits.len() >= top.entries) {
        Some(top) => {
            hits.last().and_then(|it| top.tie(&index.columns, &it.sortable)).is_some_and(|it| next.starts_with(&it))
        }
        None => true,
    };
    let chunk = search.top.map_or(MAX_ENTRIES, |top| top.entries.min(MAX_ENTRIES)) + 1;
    let mut walk = Walk { scope, index: &index, hits: Vec::new(), bytes: 0, seen: 0 };
    let (mut ranges, mut has_more) = (search.ranges.iter(), false);
    while !has_more && let Some(range) = if search.is_descending { ranges.next_back() } else { ranges.next() } {
        has_more = !walk.take([&range.from, &range.to], search.is_descending, chunk, &wanted)?;
    }
    let sorted = walk.hits.len();
    walk.take([IRREGULAR, &[0xFF; 2]], false, MAX_ENTRIES + 1, &|_, _| true)?;
    let (is_full, hits) = (walk.is_full(), walk.hits);
    Ok(if is_full { Hits::None(Found::TooMany) } else { Hits::Some(index, hits, sorted, has_more) })
}

pub(super) fn rows_read(scope: &Scope<'_>, search: &Search) -> Vec<Bytes> {
    match hits(scope, search) {
        Ok(Hits::Some(_, hits, ..)) => hits.into_iter().map(|hit| hit.row).collect(),
        _ => Vec::new(),
    }
}

pub(super) fn execute(scope: &Scope<'_>, search: &Search) -> Result<Found> {
    let (index, hits, sorted, has_more) = match hits(scope, search)? {
        Hits::Some(index, hits, sorted, has_more) => (index, hits, sorted, has_more),
        Hits::None(found) => return Ok(found),
    };
    let read = |Hit { sortable, row, key }| match scope.view.stored(&row)? {
        Some(StoredValue { value, .. }) if index.key_of(&key, &value) == sortable => Ok((key, value)),
        _ => Err(damaged()),
    };
    let mut entries = hits.into_iter().map(read).collect::<Result<Vec<(Bytes, Value)>>>()?;
    Ok(Found::Entries { irregular: entries.split_off(sorted), sorted: entries, has_more })
}
