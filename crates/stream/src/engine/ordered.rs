//! State as ordered bytes: many rows per key, with ranges over sub-keys that include the step's own changes.

use super::context::{Context, StateId};
use super::record::Scope;
use super::rows::RowKey;
use crate::error::Result;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Bound;

/// A state whose rows are addressed by scope and sub-key. Lists, maps and joins build on it.
pub struct OrderedState {
    state: StateId,
    /// The step's changes; `None` is a delete.
    changes: BTreeMap<RowKey, Option<Bytes>>,
}

impl OrderedState {
    /// A handle without changes.
    pub fn new(state: StateId) -> Self {
        OrderedState { state, changes: BTreeMap::new() }
    }

    /// One value.
    pub fn get(&self, cx: &Context<'_>, scope: Scope<'_>, sub: &[u8]) -> Result<Option<Bytes>> {
        let row = cx.row(self.state, scope, sub);
        self.changes.get(&row).map_or_else(|| cx.host.get(&row), |changed| Ok(changed.clone()))
    }

    /// Sets a value.
    pub fn put(&mut self, cx: &Context<'_>, scope: Scope<'_>, sub: &[u8], value: impl Into<Bytes>) {
        self.changes.insert(cx.row(self.state, scope, sub), Some(value.into()));
    }

    /// Deletes a value.
    pub fn delete(&mut self, cx: &Context<'_>, scope: Scope<'_>, sub: &[u8]) {
        self.changes.insert(cx.row(self.state, scope, sub), None);
    }

    /// At most `limit` (sub-key, value) pairs of a scope whose sub-keys start with `prefix`, in order, from the
    /// sub-key `from` (inclusive) on.
    pub fn range(
        &self,
        cx: &Context<'_>,
        scope: Scope<'_>,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>> {
        let (first, from) = (cx.row(self.state, scope, prefix), cx.row(self.state, scope, from.max(prefix)));
        let head = first.len() - prefix.len();
        let changed = self.changes.range::<[u8], _>((Bound::Included(&from[..]), Bound::Unbounded));
        let changed = changed.take_while(|(row, _)| row.starts_with(&first));
        // Each delete may hide one committed row.
        let deletes = changed.clone().filter(|(_, value)| value.is_none()).count();
        let committed = cx.host.scan(&first, &from, limit.saturating_add(deletes))?;
        let mut merged: BTreeMap<Bytes, Bytes> =
            committed.into_iter().map(|(row, value)| (row.slice(head..), value)).collect();
        for (row, value) in changed {
            match value {
                Some(value) => merged.insert(Bytes::copy_from_slice(&row[head..]), value.clone()),
                None => merged.remove(&row[head..]),
            };
        }
        Ok(merged.into_iter().take(limit).collect())
    }

    /// Writes the step's changes.
    pub fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        std::mem::take(&mut self.changes).into_iter().try_for_each(|(row, value)| cx.store(&row, value.as_deref()))
    }
}
