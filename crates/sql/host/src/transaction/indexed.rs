//! Finds a transaction's own rows by an index, so that a search need not read them all.

use super::buffer::Written;
use bytes::Bytes;
use keystead_base::types::{MapDescriptor, Value, ValueCodec};
use keystead_index::{Column, IRREGULAR, Search};
use keystead_transactions::tables::slot_in;
use std::collections::BTreeSet;

/// Where a row is among the writes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    Appended(usize),
    Key(Bytes),
}

/// It only grows, so a search also finds rows that have changed since.
#[derive(Default)]
pub(super) struct Indexed {
    /// Ordered as a partition orders the index's rows.
    rows: BTreeSet<(Vec<u8>, Place)>,
    /// How much of the transaction's log, and how many appended rows, it has seen.
    pub(super) logged: usize,
    appended: usize,
}

impl Indexed {
    /// Adds the rows with these keys, and those that were appended since the last call.
    pub(super) fn add<'a>(
        &mut self,
        (map, columns): (&MapDescriptor, &[Column]),
        written: &Written,
        keys: impl Iterator<Item = &'a Bytes>,
    ) {
        let sortable = |key: &[u8], value: &Value| {
            let head = match value.codec {
                ValueCodec::Json => keystead_index::key_of(columns, key, &value.data),
                _ => IRREGULAR.to_vec(),
            };
            [&head[..], &slot_in(map, key).0.to_be_bytes(), key].concat()
        };
        for key in keys {
            let value = written.entries.get(key).and_then(|(_, value)| value.as_ref());
            self.rows.extend(value.map(|value| (sortable(key, value), Place::Key(key.clone()))));
        }
        for (at, (shard, value)) in written.appended.iter().enumerate().skip(self.appended) {
            self.rows.insert((sortable(shard, value), Place::Appended(at)));
        }
        self.appended = written.appended.len();
    }

    pub(super) fn find(&self, search: &Search) -> BTreeSet<Place> {
        let ranges =
            search.ranges.iter().map(|range| (&range.from[..], &range.to[..])).chain([(IRREGULAR, &[0xFF; 2][..])]);
        let first = |key: &[u8]| (key.to_vec(), Place::Appended(0));
        let found =
            ranges.filter(|(from, to)| from < to).flat_map(|(from, to)| self.rows.range(first(from)..first(to)));
        found.map(|(_, place)| place.clone()).collect()
    }
}
