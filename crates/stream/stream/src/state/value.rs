//! One value per key. It is one row with an empty sub-key.

use super::expiry::{Checked, Expiry, Stamp, Stamped, Ttl};
use super::{Chore, StateContext, Store};
use crate::collector::Data;
use crate::engine::{Cache, Context, Scope, StateCodec, StateId, StateView};
use crate::error::Result;
use std::marker::PhantomData;
use std::sync::Arc;

pub(super) struct ValueStore<V, C = Checked> {
    cache: Cache<(Stamp, V), Stamped<C>>,
    expiry: Expiry,
}

impl<V, C: StateCodec<V>> ValueStore<V, C> {
    pub(super) fn new(id: StateId, ttl: Ttl) -> Self {
        ValueStore { cache: Cache::new(id), expiry: Expiry::new(id, ttl) }
    }

    #[inline]
    pub(super) fn get(&mut self, cx: &Context<'_>, scope: Scope<'_>) -> Result<Option<&V>> {
        let stored = self.cache.get(cx, scope, &[])?;
        Ok(stored.filter(|(stamp, _)| self.expiry.ttl.is_live(*stamp, cx.now())).map(|(_, value)| value))
    }

    #[inline]
    pub(super) fn take(&mut self, cx: &Context<'_>, scope: Scope<'_>) -> Result<Option<V>> {
        let stored = self.cache.entry(cx, scope, &[])?.take();
        Ok(stored.filter(|(stamp, _)| self.expiry.ttl.is_live(*stamp, cx.now())).map(|(_, value)| value))
    }

    /// Replaces the value with a function of the current one.
    #[inline]
    pub(super) fn replace(
        &mut self,
        cx: &mut Context<'_>,
        scope: Scope<'_>,
        next: impl FnOnce(Option<V>) -> V,
    ) -> Result<&mut V> {
        let entry = self.cache.entry(cx, scope, &[])?;
        let current = entry.take().filter(|(stamp, _)| self.expiry.ttl.is_live(*stamp, cx.now()));
        Ok(&mut entry.insert((self.expiry.stamp(cx), next(current.map(|(_, value)| value)))).1)
    }
}

impl<V: Send + 'static, C: StateCodec<V> + 'static> Store for ValueStore<V, C> {
    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.cache.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        self.cache.bytes()
    }

    fn on_chore(&mut self, chore: Chore<'_>, cx: &mut Context<'_>) -> Result<()> {
        let (Chore::Sweep { after }, ttl) = (chore, self.expiry.ttl) else { return Ok(()) };
        self.expiry.sweep(after, cx, |cx, scope, _| {
            self.cache.entry(cx, scope, &[])?.take_if(|(stamp, _)| !ttl.is_live(*stamp, cx.now()));
            Ok(())
        })
    }
}

/// Shows the value through `present`, which gets its stored bytes.
pub(super) fn view(ttl: Ttl, present: impl Fn(&[u8]) -> Result<Vec<u8>> + Send + Sync + 'static) -> StateView {
    Arc::new(move |rows, now| {
        let Some((_, row)) = rows.first() else { return Ok(None) };
        ttl.live_value(row, now)?.map(&present).transpose()
    })
}

/// One value per key, at most 1 MiB when encoded. A query returns the value.
///
/// A value that is read is borrowed from the context: copy or clone what you need before you use the context again.
pub struct ValueState<V> {
    pub(super) id: StateId,
    pub(super) value: PhantomData<fn() -> V>,
}

impl<V: Data> ValueState<V> {
    /// The current key's value.
    pub fn get<'c>(&self, cx: &'c mut impl StateContext) -> Result<Option<&'c V>> {
        let (store, cx, scope) = cx.access().open::<ValueStore<V>>(self.id)?;
        store.get(&cx, scope)
    }

    /// The value to change in place, set to `initial()` first if there is none. It counts as a write.
    pub fn get_or_insert_with<'c>(
        &self,
        cx: &'c mut impl StateContext,
        initial: impl FnOnce() -> V,
    ) -> Result<&'c mut V> {
        let (store, mut cx, scope) = cx.access().open::<ValueStore<V>>(self.id)?;
        store.replace(&mut cx, scope, |current| current.unwrap_or_else(initial))
    }

    /// As [`ValueState::get_or_insert_with`], with the type's default.
    pub fn get_or_default<'c>(&self, cx: &'c mut impl StateContext) -> Result<&'c mut V>
    where
        V: Default,
    {
        self.get_or_insert_with(cx, V::default)
    }

    /// Sets the value.
    pub fn set(&self, cx: &mut impl StateContext, value: V) {
        cx.access()
            .change(self.id, |store: &mut ValueStore<V>, cx, scope| store.replace(cx, scope, |_| value).map(drop));
    }

    /// Removes and returns the value.
    pub fn take(&self, cx: &mut impl StateContext) -> Result<Option<V>> {
        let (store, cx, scope) = cx.access().open::<ValueStore<V>>(self.id)?;
        store.take(&cx, scope)
    }

    /// Removes and returns the value if `condition` holds for it.
    pub fn take_if(&self, cx: &mut impl StateContext, condition: impl FnOnce(&V) -> bool) -> Result<Option<V>> {
        if self.get(cx)?.is_some_and(condition) { self.take(cx) } else { Ok(None) }
    }

    /// Removes the value.
    pub fn clear(&self, cx: &mut impl StateContext) {
        cx.access().change(self.id, |store: &mut ValueStore<V>, cx, scope| store.take(cx, scope).map(drop));
    }
}
