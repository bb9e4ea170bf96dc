//! The changes of a followed map that a shard had yet to process when it was split.
//!
//! A part's journal begins at the split and is shared with other pipelines, so it keeps these in rows of its own. They
//! are in its first slot, where they can leave memory. A row is: version (1) | changes, as in a journal's segment.

use crate::layout::Layout;
use crate::shard::ShardRows;
use crate::stored::damaged;
use bytes::Bytes;
use keystead_base::error::Result;
use keystead_partition::journal::{Change, put_change};
use keystead_stream::engine::rows::{self, RowKey, Table, Writes};
use keystead_stream::engine::{Scope, varint};

const VERSION: u8 = 1;
/// A step takes at most one row, and writes back what it leaves of it.
const ROW_BYTES: usize = 32 << 10;

/// The rows of one source in one shard.
#[derive(Clone)]
pub(crate) struct Backlog {
    prefix: RowKey,
}

/// What is left of its first row.
pub(crate) struct Page {
    row: Bytes,
    rest: Bytes,
}

impl Backlog {
    pub fn of(rows: &ShardRows, layout: &Layout, node: usize) -> Self {
        let scope = Scope { slot: rows.slots.first.0, key: &[] };
        Backlog { prefix: rows::key(Table::Progress, layout.progress(node), scope, &[]) }
    }

    /// The same, unless it is empty.
    pub fn if_any(self, rows: &ShardRows) -> Option<Self> {
        (!rows.lengths(&self.prefix, None, 1).is_empty()).then_some(self)
    }

    pub(super) fn put<'a>(&self, changes: impl Iterator<Item = &'a Change>, writes: &mut Writes) {
        let (mut changes, mut value) = (changes.peekable(), vec![VERSION]);
        while let Some(change) = changes.next() {
            put_change(&mut value, &change.row, change.value.as_ref());
            if value.len() >= ROW_BYTES || changes.peek().is_none() {
                writes.put(&[&self.prefix[..], &change.end.to_be_bytes()].concat(), &value);
                value.truncate(1);
            }
        }
    }

    pub fn delete(&self, rows: &ShardRows, writes: &mut Writes) {
        rows.lengths(&self.prefix, None, usize::MAX).iter().for_each(|(row, _)| writes.delete(row));
    }

    pub fn first(&self, rows: &ShardRows) -> Result<Page> {
        let first = rows.scan(&self.prefix, None, 1)?.pop().filter(|(_, value)| value.first() == Some(&VERSION));
        first.map(|(row, value)| Page { row, rest: value.slice(1..) }).ok_or_else(|| damaged("backlog"))
    }

    /// Stores what is left of the first row. Returns the backlog, unless nothing is.
    pub fn advance(self, rows: &ShardRows, page: &Page, writes: &mut Writes) -> Option<Self> {
        if !page.rest.is_empty() {
            writes.put(&page.row, &[&[VERSION], &page.rest[..]].concat());
            return Some(self);
        }
        writes.delete(&page.row);
        (!rows.lengths(&self.prefix, Some(&page.row), 1).is_empty()).then_some(self)
    }
}

impl Page {
    /// Takes the next change: an entry's row and, unless it was removed, its value.
    pub fn take_change(&mut self) -> Result<Option<(Bytes, Option<Bytes>)>> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let (all, mut rest) = (self.rest.clone(), &self.rest[..]);
        let mut take =
            || varint::take_bytes(&mut rest).map(|bytes| all.slice_ref(bytes)).ok_or_else(|| damaged("backlog"));
        let (row, value) = (take()?, take()?);
        self.rest = all.slice(all.len() - rest.len()..);
        Ok(Some((row, Some(value).filter(|value| !value.is_empty()))))
    }
}
