//! Where a process function declares its states and side outputs.

use super::Store;
use super::broadcast::{self, BroadcastState, BroadcastStore};
use super::elements::Elements;
use super::expiry::Ttl;
use super::folding::{AggregatingState, ReducingState};
use super::list::{self, ListState};
use super::map::{self, MapState};
use super::value::{self, ValueState, ValueStore};
use crate::aggregate::Aggregate;
use crate::collector::Data;
use crate::engine::savepoint::{Check, check};
use crate::engine::{StateId, StateSpec, StateView};
use crate::key::{Key, KeyFormat};
use crate::process::{SideOutput, SideSpec};
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

/// What one run of a stage's constructor has declared.
#[derive(Default)]
pub(crate) struct Declared {
    pub(crate) states: Vec<(StateSpec, StateView)>,
    pub(crate) stores: Vec<Box<dyn Store>>,
    pub(crate) sides: Vec<SideSpec>,
    /// With the index of the state whose values they check.
    pub(crate) checks: Vec<(usize, Check)>,
    /// The name of a state whose time to live is below 1 ms.
    pub(crate) too_short: Option<String>,
}

impl Declared {
    fn next_id(&self) -> StateId {
        StateId(self.states.len() as u32)
    }

    /// As [`Declared::next_id`], for a state whose values are stored as `V`.
    fn next_id_of<V: Data>(&mut self) -> StateId {
        self.checks.push((self.states.len(), check::<V>));
        self.next_id()
    }

    fn add(&mut self, name: &str, kind: String, key: Option<KeyFormat>, store: impl Store, view: StateView) {
        self.states.push((StateSpec { name: name.to_owned(), kind, key }, view));
        self.stores.push(Box::new(store));
    }

    fn side_output<S: Data>(&mut self, name: &str) -> SideOutput<S> {
        self.sides.push(SideSpec::new::<S>(name));
        SideOutput::new(self.sides.len() - 1)
    }
}

/// Declares the states and side outputs of a keyed stage. Names are stable: stored state is found by them.
///
/// With a time to live, a value expires that long after it was last written, in processing time; each element of a
/// list or map expires individually. Expired state is never read or returned to a query. Its rows are deleted within
/// half the time to live or a second, whichever is longer, also if no events arrive.
pub struct KeyedStates {
    pub(crate) declared: Declared,
    key: KeyFormat,
}

impl KeyedStates {
    pub(crate) fn new<K: Key>() -> Self {
        KeyedStates { declared: Declared::default(), key: K::FORMAT }
    }

    /// One value per key.
    pub fn value<V: Data>(&mut self, name: &str) -> ValueState<V> {
        self.add_value(name, "value", Ttl(None))
    }

    /// One value per key, with a time to live.
    pub fn value_with_ttl<V: Data>(&mut self, name: &str, ttl: Duration) -> ValueState<V> {
        self.add_value(name, "value", Ttl(Some(ttl)))
    }

    /// A list per key.
    pub fn list<V: Data>(&mut self, name: &str) -> ListState<V> {
        self.add_list(name, Ttl(None))
    }

    /// A list per key, with a time to live for each element.
    pub fn list_with_ttl<V: Data>(&mut self, name: &str, ttl: Duration) -> ListState<V> {
        self.add_list(name, Ttl(Some(ttl)))
    }

    /// A map per key.
    pub fn map<K: Key + Data, V: Data>(&mut self, name: &str) -> MapState<K, V> {
        self.add_map(name, Ttl(None))
    }

    /// A map per key, with a time to live for each entry.
    pub fn map_with_ttl<K: Key + Data, V: Data>(&mut self, name: &str, ttl: Duration) -> MapState<K, V> {
        self.add_map(name, Ttl(Some(ttl)))
    }

    /// One value per key, into which `reduce(current, added)` folds what is added.
    pub fn reducing<V: Data>(&mut self, name: &str, reduce: impl Fn(V, V) -> V + Send + 'static) -> ReducingState<V> {
        ReducingState { value: self.add_value(name, "reducing", Ttl(None)), reduce: Box::new(reduce) }
    }

    /// As [`KeyedStates::reducing`], with a time to live.
    pub fn reducing_with_ttl<V: Data>(
        &mut self,
        name: &str,
        ttl: Duration,
        reduce: impl Fn(V, V) -> V + Send + 'static,
    ) -> ReducingState<V> {
        ReducingState { value: self.add_value(name, "reducing", Ttl(Some(ttl))), reduce: Box::new(reduce) }
    }

    /// One accumulator of an aggregate per key.
    pub fn aggregating<T: 'static, A: Aggregate<T>>(
        &mut self,
        name: &str,
        aggregate: A,
    ) -> AggregatingState<T, A::Out> {
        self.add_aggregating(name, Ttl(None), aggregate)
    }

    /// As [`KeyedStates::aggregating`], with a time to live.
    pub fn aggregating_with_ttl<T: 'static, A: Aggregate<T>>(
        &mut self,
        name: &str,
        ttl: Duration,
        aggregate: A,
    ) -> AggregatingState<T, A::Out> {
        self.add_aggregating(name, Ttl(Some(ttl)), aggregate)
    }

    /// A further output, which [`ProcessStream::side_output`](crate::ProcessStream::side_output) turns into a stream.
    pub fn side_output<S: Data>(&mut self, name: &str) -> SideOutput<S> {
        self.declared.side_output(name)
    }

    /// The kind says whether there is a time to live, but not how long: newer code may change that.
    fn add(&mut self, name: &str, kind: &str, ttl: Ttl, store: impl Store, view: StateView) {
        if ttl.0.is_some_and(|ttl| ttl.as_millis() == 0) {
            self.declared.too_short = Some(name.to_owned());
        }
        let kind = format!("{kind}{}", if ttl.0.is_some() { "+ttl" } else { "" });
        self.declared.add(name, kind, Some(self.key), store, view);
    }

    fn add_value<V: Data>(&mut self, name: &str, kind: &str, ttl: Ttl) -> ValueState<V> {
        let id = self.declared.next_id_of::<V>();
        self.add(name, kind, ttl, ValueStore::<V>::new(id, ttl), value::view(ttl, |bytes| Ok(bytes.to_vec())));
        ValueState { id, value: PhantomData }
    }

    fn add_list<V: Data>(&mut self, name: &str, ttl: Ttl) -> ListState<V> {
        let id = self.declared.next_id_of::<V>();
        self.add(name, "list", ttl, Elements::new(id, ttl), list::view(ttl));
        ListState { id, value: PhantomData }
    }

    fn add_map<K: Key + Data, V: Data>(&mut self, name: &str, ttl: Ttl) -> MapState<K, V> {
        let id = self.declared.next_id_of::<V>();
        self.add(name, &with_key_format::<K>("map"), ttl, Elements::new(id, ttl), map::view::<K>(ttl));
        MapState { id, entry: PhantomData }
    }

    fn add_aggregating<T: 'static, A: Aggregate<T>>(
        &mut self,
        name: &str,
        ttl: Ttl,
        aggregate: A,
    ) -> AggregatingState<T, A::Out> {
        let (handle, store, view) = AggregatingState::new(self.declared.next_id(), ttl, aggregate);
        self.add(name, &format!("aggregating/{}", A::format()), ttl, store, view);
        handle
    }
}

/// The bytes of one key format are often valid in another, so the kind names it.
fn with_key_format<K: Key>(kind: &str) -> String {
    format!("{kind}/{:?}", K::FORMAT).to_lowercase()
}

/// Declares the states of a stage that is connected to a broadcast stream: those of [`KeyedStates`], to which it
/// dereferences, and broadcast state.
pub struct BroadcastStates(pub(crate) KeyedStates);

impl BroadcastStates {
    /// A map of which every partition keeps a copy.
    pub fn broadcast<K: Key + Data + Ord, V: Data>(&mut self, name: &str) -> BroadcastState<K, V> {
        let (id, kind) = (self.declared.next_id_of::<V>(), with_key_format::<K>("broadcast"));
        self.declared.add(name, kind, None, BroadcastStore::<K, V>::new(id), broadcast::view::<K>());
        BroadcastState { id, entry: PhantomData }
    }
}

impl Deref for BroadcastStates {
    type Target = KeyedStates;

    fn deref(&self) -> &KeyedStates {
        &self.0
    }
}

impl DerefMut for BroadcastStates {
    fn deref_mut(&mut self) -> &mut KeyedStates {
        &mut self.0
    }
}

/// Declares the states and side outputs of a stage without keys. Each partition has its own state, in memory.
///
/// A partition keeps its list through failovers and moves, so both kinds of list behave alike in a running pipeline.
/// The kind is stored, and determines how the elements are redistributed over a different number of partitions.
pub struct OperatorStates(pub(crate) Declared);

impl OperatorStates {
    /// A list whose elements are independent, so that each may go to any one partition.
    pub fn list<V: Data>(&mut self, name: &str) -> ListState<V> {
        self.add(name, "operator-list")
    }

    /// A list of which every partition would get the elements of all.
    pub fn union_list<V: Data>(&mut self, name: &str) -> ListState<V> {
        self.add(name, "operator-union-list")
    }

    /// See [`KeyedStates::side_output`].
    pub fn side_output<S: Data>(&mut self, name: &str) -> SideOutput<S> {
        self.0.side_output(name)
    }

    fn add<V: Data>(&mut self, name: &str, kind: &str) -> ListState<V> {
        let id = self.0.next_id_of::<V>();
        self.0.add(name, kind.to_owned(), None, Elements::new(id, Ttl(None)), list::view(Ttl(None)));
        ListState { id, value: PhantomData }
    }
}
