//! The changes in RAM that no run has yet.

use crate::lsm::block::Entry;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry::{Occupied, Vacant};
use std::ops::Bound::{Excluded, Included};

/// An entry's part of the tree's nodes, which are about two thirds full, and the overhead of two allocations.
const ENTRY_OVERHEAD: usize = 96;

struct Change {
    value: Option<Box<[u8]>>,
    /// Whether an older layer has a value. If none has, a delete needs no tombstone.
    shadows: bool,
}

#[derive(Default)]
pub(crate) struct Memtable {
    changes: BTreeMap<Box<[u8]>, Change>,
    held: usize,
}

fn cost(key: &[u8], value: Option<&[u8]>) -> usize {
    ENTRY_OVERHEAD + key.len() + value.map_or(0, <[u8]>::len)
}

impl Memtable {
    /// `existed` tells whether the tree had a value for the key.
    pub(crate) fn write(&mut self, (key, value): Entry<'_>, existed: bool) {
        match self.changes.entry(key.into()) {
            Occupied(mut place) => {
                self.held -= cost(key, place.get().value.as_deref());
                if value.is_none() && !place.get().shadows {
                    place.remove();
                    return;
                }
                place.get_mut().value = value.map(Box::from);
            }
            Vacant(_) if value.is_none() && !existed => return,
            Vacant(place) => {
                place.insert(Change { value: value.map(Box::from), shadows: existed });
            }
        }
        self.held += cost(key, value);
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        self.changes.get(key).map(|change| change.value.as_deref())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Entry<'_>> {
        self.changes.iter().map(|(key, change)| (&**key, change.value.as_deref()))
    }

    /// The entries from one key up to, but without, another.
    pub(crate) fn range(
        &self,
        from: &[u8],
        to: &[u8],
        is_descending: bool,
    ) -> impl Iterator<Item = Entry<'_>> + use<'_> {
        let mut range = self.changes.range::<[u8], _>((Included(from), Excluded(to.max(from))));
        let ordered = std::iter::from_fn(move || if is_descending { range.next_back() } else { range.next() });
        ordered.map(|(key, change)| (&**key, change.value.as_deref()))
    }

    pub(crate) fn held(&self) -> usize {
        self.held
    }
}
