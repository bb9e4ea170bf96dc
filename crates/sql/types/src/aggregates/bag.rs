//! The state of the aggregates that need each value with its count, in the order of the values.

use crate::data::{Value, multiset};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// It is stored as a `List` of the parameter, and then each value and its count.
#[derive(Clone, Debug, Default)]
pub(super) struct Bag {
    /// The argument that is the same in all rows, if the function has one.
    pub(super) parameter: Value,
    counts: BTreeMap<Value, i64>,
    /// An estimate of its memory.
    pub(super) bytes: usize,
}

impl Bag {
    pub(super) fn read(stored: &[Value]) -> Bag {
        let Some((parameter, entries)) = stored.split_first() else { return Bag::default() };
        let counts: BTreeMap<_, _> = multiset::counts(entries).map(|(value, count)| (value.clone(), count)).collect();
        Bag { parameter: parameter.clone(), bytes: counts.keys().map(entry_bytes).sum(), counts }
    }

    pub(super) fn stored(&self) -> Value {
        let entries = self.counts().flat_map(|(value, count)| [value.clone(), Value::Int(count)]);
        Value::List([self.parameter.clone()].into_iter().chain(entries).collect())
    }

    pub(super) fn counts(&self) -> impl Iterator<Item = (&Value, i64)> + Clone {
        self.counts.iter().map(|(value, count)| (value, *count))
    }

    /// A negative count retracts. `None` is an overflow.
    pub(super) fn add(&mut self, value: Value, count: i64) -> Option<()> {
        match self.counts.entry(value) {
            Entry::Vacant(_) if count <= 0 => {}
            Entry::Vacant(entry) => self.bytes += entry_bytes(entry.insert_entry(count).key()),
            Entry::Occupied(mut entry) => match entry.get().checked_add(count)? {
                ..=0 => self.bytes -= entry_bytes(&entry.remove_entry().0),
                sum => *entry.get_mut() = sum,
            },
        }
        Some(())
    }
}

/// The nodes of the map are partly empty.
fn entry_bytes(value: &Value) -> usize {
    multiset::memory(value) + size_of::<Value>()
}
