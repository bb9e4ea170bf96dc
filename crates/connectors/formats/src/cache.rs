//! A bounded cache of what has been made from registered schemas, which never change.

use keystead_stream::Result;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

const MAX_ENTRIES: usize = 1_000;
/// Of the schemas' text.
const MAX_BYTES: usize = 16 << 20;

pub(crate) struct Cache<K, V>(Mutex<Entries<K, V>>);

struct Entries<K, V> {
    values: BTreeMap<K, Result<Arc<V>>>,
    /// Keys and sizes, the oldest first.
    order: VecDeque<(K, usize)>,
    bytes: usize,
}

impl<K, V> Default for Cache<K, V> {
    fn default() -> Self {
        Cache(Mutex::new(Entries { values: BTreeMap::new(), order: VecDeque::new(), bytes: 0 }))
    }
}

impl<K: Ord + Clone, V> Cache<K, V> {
    /// `make` gives a value and its size. Its error is kept only if it is about the message, and so cannot pass.
    pub(crate) fn get(&self, key: &K, make: impl FnOnce() -> Result<(V, usize)>) -> Result<Arc<V>> {
        if let Some(known) = self.0.lock().values.get(key) {
            return known.clone();
        }
        let (made, bytes) = match make() {
            Ok((value, bytes)) => (Ok(Arc::new(value)), bytes),
            Err(error) if error.is_about_one_event() => (Err(error), 0),
            Err(error) => return Err(error),
        };
        let mut entries = self.0.lock();
        while (entries.order.len() >= MAX_ENTRIES || entries.bytes + bytes > MAX_BYTES)
            && let Some((oldest, bytes)) = entries.order.pop_front()
        {
            entries.values.remove(&oldest);
            entries.bytes -= bytes;
        }
        if entries.values.insert(key.clone(), made.clone()).is_none() {
            entries.order.push_back((key.clone(), bytes));
            entries.bytes += bytes;
        }
        made
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_entries_give_way_at_either_limit() {
        for (bytes, room) in [(1, MAX_ENTRIES), (MAX_BYTES / 4, 4)] {
            let cache = Cache::default();
            let get = |key, value| *cache.get(&key, || Ok((value, bytes))).unwrap();
            assert!((0..=room).all(|key| get(key, "old") == "old"));
            assert_eq!([get(1, "new"), get(0, "new")], ["old", "new"]);
        }
    }
}
