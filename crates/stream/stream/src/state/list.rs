//! A list per key, or per partition as operator state.

use super::StateContext;
use super::elements::{Elements, Pages, begin_container, live};
use super::expiry::Ttl;
use crate::collector::Data;
use crate::engine::{Named, StateCodec, StateId, StateView};
use crate::error::Result;
use std::marker::PhantomData;
use std::sync::Arc;

pub(super) fn view(ttl: Ttl) -> StateView {
    Arc::new(move |rows, now| {
        let elements = live(rows, ttl, now)?;
        let mut list = begin_container(0xDD, elements.len());
        elements.iter().for_each(|(_, value)| list.extend_from_slice(value));
        Ok((!elements.is_empty()).then_some(list))
    })
}

/// A list of values in the order of their insertion. Each is a row of its own, so appending costs the same at any
/// length. A query returns an array.
pub struct ListState<V> {
    pub(super) id: StateId,
    pub(super) value: PhantomData<fn() -> V>,
}

impl<V: Data> ListState<V> {
    /// Appends a value.
    pub fn push(&self, cx: &mut impl StateContext, value: V) {
        cx.access().change(self.id, |store: &mut Elements, cx, scope| store.push(cx, scope, &value));
    }

    /// Reads the values one by one, without holding them all in memory.
    pub fn cursor(&self) -> ListCursor<V> {
        ListCursor { pages: Pages::new(self.id, Vec::new()), value: PhantomData }
    }

    /// All values.
    pub fn to_vec(&self, cx: &mut impl StateContext) -> Result<Vec<V>> {
        let mut cursor = self.cursor();
        std::iter::from_fn(|| cursor.next(cx).transpose()).collect()
    }

    /// Removes and returns all values.
    pub fn take(&self, cx: &mut impl StateContext) -> Result<Vec<V>> {
        let values = self.to_vec(cx)?;
        self.clear(cx);
        Ok(values)
    }

    /// Replaces all values.
    pub fn replace(&self, cx: &mut impl StateContext, values: impl IntoIterator<Item = V>) {
        self.clear(cx);
        values.into_iter().for_each(|value| self.push(cx, value));
    }

    /// The number of values. With a time to live it reads them all.
    pub fn len(&self, cx: &mut impl StateContext) -> Result<u64> {
        let (store, context, scope) = cx.access().open::<Elements>(self.id)?;
        if let Some(length) = store.known_length(&context, scope)? {
            return Ok(length);
        }
        let mut pages = self.cursor().pages;
        std::iter::from_fn(|| pages.next(cx.access()).transpose()).map(|element| element.map(|_| 1_u64)).sum()
    }

    /// Whether there is no value.
    pub fn is_empty(&self, cx: &mut impl StateContext) -> Result<bool> {
        Ok(self.cursor().pages.next(cx.access())?.is_none())
    }

    /// Removes all values. The rows of a long list are deleted in later steps.
    pub fn clear(&self, cx: &mut impl StateContext) {
        cx.access().change(self.id, Elements::clear);
    }
}

/// A position in a [`ListState`]. It is valid during one call of the process function, and may or may not see
/// changes that are made while it reads.
pub struct ListCursor<V> {
    pages: Pages,
    value: PhantomData<fn() -> V>,
}

impl<V: Data> ListCursor<V> {
    /// The next value.
    pub fn next(&mut self, cx: &mut impl StateContext) -> Result<Option<V>> {
        self.pages.next(cx.access())?.map(|(_, value)| Named::decode(&value)).transpose()
    }
}
