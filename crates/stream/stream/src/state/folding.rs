//! State that folds what is added into one value per key: by a function, or by an aggregate.

use super::StateContext;
use super::expiry::Ttl;
use super::value::{self, ValueState, ValueStore};
use crate::aggregate::Aggregate;
use crate::collector::Data;
use crate::engine::{StateCodec, StateId, StateView};
use crate::error::Result;
use std::marker::PhantomData;
use std::sync::Arc;

/// One value per key, into which each added value is folded by a function. A query returns the value.
pub struct ReducingState<V> {
    pub(super) value: ValueState<V>,
    pub(super) reduce: Box<dyn Fn(V, V) -> V + Send>,
}

impl<V: Data> ReducingState<V> {
    /// Sets the value to `reduce(current, value)`, or to `value` if there is none.
    pub fn add(&self, cx: &mut impl StateContext, value: V) {
        let next = |current| match current {
            Some(current) => (self.reduce)(current, value),
            None => value,
        };
        cx.access()
            .change(self.value.id, |store: &mut ValueStore<V>, cx, scope| store.replace(cx, scope, next).map(drop));
    }

    /// The current key's value.
    pub fn get<'c>(&self, cx: &'c mut impl StateContext) -> Result<Option<&'c V>> {
        self.value.get(cx)
    }

    /// Removes and returns the value.
    pub fn take(&self, cx: &mut impl StateContext) -> Result<Option<V>> {
        self.value.take(cx)
    }

    /// Removes the value.
    pub fn clear(&self, cx: &mut impl StateContext) {
        self.value.clear(cx);
    }
}

/// Stores an accumulator in its aggregate's format.
struct Packed<T, A>(PhantomData<fn(T, A)>);

impl<T, A: Aggregate<T>> StateCodec<A::Acc> for Packed<T, A> {
    fn encode(acc: &A::Acc, out: &mut Vec<u8>) -> Result<()> {
        A::encode(acc, out)
    }

    fn decode(mut bytes: &[u8]) -> Result<A::Acc> {
        A::decode(&mut bytes)
    }
}

type Accumulators<T, A> = ValueStore<<A as Aggregate<T>>::Acc, Packed<T, A>>;

/// Hides the aggregate's type, which often contains a closure and could not be named in a struct's field.
trait Fold<T, Out>: Send + Sync {
    fn add(&self, id: StateId, access: super::Access<'_>, event: &T);
    fn result(&self, id: StateId, access: super::Access<'_>) -> Result<Option<Out>>;
    fn clear(&self, id: StateId, access: super::Access<'_>);
}

impl<T: 'static, A: Aggregate<T>> Fold<T, A::Out> for A {
    fn add(&self, id: StateId, access: super::Access<'_>, event: &T) {
        access.change(id, |store: &mut Accumulators<T, A>, cx, scope| {
            Aggregate::add(self, store.replace(cx, scope, |acc| acc.unwrap_or_else(|| self.accumulator()))?, event)
        });
    }

    fn result(&self, id: StateId, access: super::Access<'_>) -> Result<Option<A::Out>> {
        let (store, cx, scope) = access.open::<Accumulators<T, A>>(id)?;
        store.get(&cx, scope)?.map(|acc| Aggregate::result(self, acc)).transpose()
    }

    fn clear(&self, id: StateId, access: super::Access<'_>) {
        access.change(id, |store: &mut Accumulators<T, A>, cx, scope| store.take(cx, scope).map(drop));
    }
}

/// One accumulator of an [`Aggregate`] per key. It takes `T` and gives `Out`; a query returns the result.
pub struct AggregatingState<T, Out> {
    id: StateId,
    aggregate: Arc<dyn Fold<T, Out>>,
}

impl<T: 'static, Out: Data> AggregatingState<T, Out> {
    /// The handle, its store and its view.
    pub(super) fn new<A>(id: StateId, ttl: Ttl, aggregate: A) -> (Self, impl super::Store, StateView)
    where
        A: Aggregate<T, Out = Out>,
    {
        let aggregate = Arc::new(aggregate);
        let handle = AggregatingState { id, aggregate: aggregate.clone() };
        let view = value::view(ttl, move |mut bytes| {
            Ok(rmp_serde::to_vec_named(&Aggregate::result(&*aggregate, &A::decode(&mut bytes)?)?)?)
        });
        (handle, Accumulators::<T, A>::new(id, ttl), view)
    }

    /// Adds to the current key's accumulator.
    pub fn add(&self, cx: &mut impl StateContext, event: &T) {
        self.aggregate.add(self.id, cx.access(), event);
    }

    /// The result; `None` if nothing was added.
    pub fn get(&self, cx: &mut impl StateContext) -> Result<Option<Out>> {
        self.aggregate.result(self.id, cx.access())
    }

    /// Removes the accumulator.
    pub fn clear(&self, cx: &mut impl StateContext) {
        self.aggregate.clear(self.id, cx.access());
    }
}
