//! A map of which every partition keeps a copy. An entry is a row of operator state: the sub-key is the key's bytes,
//! and the value is MessagePack with field names.

use super::Store;
use super::elements::check_map_key;
use super::expiry::Checked;
use super::map::{present, read_key};
use crate::collector::Data;
use crate::engine::{Context, Named, OrderedState, Scope, StateCodec, StateId, StateView};
use crate::error::Result;
use crate::key::Key;
use crate::process::{Broadcasting, StageContext};
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;

pub(super) fn view<K: Key + Data>() -> StateView {
    Arc::new(|rows, _| present::<K>(&rows.iter().map(|(key, value)| (&key[..], &value[..])).collect::<Vec<_>>()))
}

pub(super) struct BroadcastStore<K, V> {
    rows: OrderedState,
    /// All entries, decoded at the first read, because the keyed side reads them for every event.
    entries: Option<Arc<BTreeMap<K, V>>>,
    /// The encoded size of what was decoded or written since.
    bytes: usize,
}

impl<K, V> BroadcastStore<K, V> {
    pub(super) fn new(id: StateId) -> Self {
        BroadcastStore { rows: OrderedState::new(id), entries: None, bytes: 0 }
    }
}

impl<K: Key, V: Data> Store for BroadcastStore<K, V> {
    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.rows.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        2 * self.bytes + self.entries.as_ref().map_or(0, |entries| entries.len() * size_of::<(K, V)>())
    }
}

/// A map that the broadcast side of a stage writes and both sides read. Every partition keeps a whole copy in
/// memory, so it suits rules and settings, not large tables. A query returns a map.
///
/// Writing takes the broadcast side's context, so the keyed side cannot make the copies differ.
pub struct BroadcastState<K, V> {
    pub(super) id: StateId,
    pub(super) entry: PhantomData<fn() -> (K, V)>,
}

impl<K: Key + Ord, V: Data> BroadcastState<K, V> {
    /// All entries. This copies nothing, and the context can be used while the result is held.
    pub fn read(&self, cx: &mut StageContext<'_>) -> Result<Arc<BTreeMap<K, V>>> {
        let (store, cx, _) = cx.state().open::<BroadcastStore<K, V>>(self.id)?;
        if let Some(entries) = &store.entries {
            return Ok(Arc::clone(entries));
        }
        let rows = store.rows.range(&cx, Scope::OPERATOR, &[], &[], usize::MAX)?;
        store.bytes = rows.iter().map(|(key, value)| key.len() + value.len()).sum();
        let entries = rows.iter().map(|(key, value)| Ok((read_key(key)?, Named::decode(value)?)));
        Ok(Arc::clone(store.entries.insert(Arc::new(entries.collect::<Result<_>>()?))))
    }

    /// Sets an entry.
    pub fn insert<Out>(&self, cx: &mut Broadcasting<'_, Out>, key: K, value: V) {
        cx.state().change(self.id, |store: &mut BroadcastStore<K, V>, cx, _| {
            let (sub, mut row) = (key.to_bytes(), Vec::new());
            check_map_key(&sub)?;
            Checked::encode(&value, &mut row)?;
            store.bytes += sub.len() + row.len();
            store.rows.put(cx, Scope::OPERATOR, &sub, row);
            if let Some(entries) = &mut store.entries {
                Arc::make_mut(entries).insert(key, value);
            }
            Ok(())
        });
    }

    /// Removes an entry, if there is one.
    pub fn remove<Out>(&self, cx: &mut Broadcasting<'_, Out>, key: &K) {
        cx.state().change(self.id, |store: &mut BroadcastStore<K, V>, cx, _| {
            let sub = key.to_bytes();
            check_map_key(&sub)?;
            store.rows.delete(cx, Scope::OPERATOR, &sub);
            if let Some(entries) = &mut store.entries {
                Arc::make_mut(entries).remove(key);
            }
            Ok(())
        });
    }
}
