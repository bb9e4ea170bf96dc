//! State as ordered bytes: many rows per key, with ranges over sub-keys that include the step's own changes.

use super::context::{Context, StateId};
use super::record::Scope;
use super::rows::{Ordered, RowKey};
use crate::error::Result;
use bytes::Bytes;
use std::collections::BTreeMap;

/// A state whose rows are addressed by scope and sub-key. Lists, maps and joins build on it.
pub struct OrderedState {
    state: StateId,
    /// The step's changes; `None` is a delete.
    changes: BTreeMap<Ordered, Option<Bytes>>,
}

impl OrderedState {
    /// A handle without changes.
    pub fn new(state: StateId) -> Self {
        OrderedState { state, changes: BTreeMap::new() }
    }

    /// One value.
    pub fn get(&self, cx: &Context<'_>, scope: Scope<'_>, sub: &[u8]) -> Result<Option<Bytes>> {
        let row = Ordered(cx.row(self.state, scope, sub));
        self.changes.get(&row).map_or_else(|| cx.host.get(&row.0), |changed| Ok(changed.clone()))
    }

    /// Sets a value.
    pub fn put(&mut self, cx: &Context<'_>, scope: Scope<'_>, sub: &[u8], value: impl Into<Bytes>) {
        self.changes.insert(Ordered(cx.row(self.state, scope, sub)), Some(value.into()));
    }

    /// Deletes a value.
    pub fn delete(&mut self, cx: &Context<'_>, scope: Scope<'_>, sub: &[u8]) {
        self.changes.insert(Ordered(cx.row(self.state, scope, sub)), None);
    }

    /// At most `limit` (sub-key, value) pairs of a scope whose sub-keys start with `prefix`, in order, from the
    /// sub-key `from` (inclusive) on. It takes time for the pairs that it returns, and for the rows before the last of
    /// them that this step has deleted.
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
        let changed = self.changes.range(Ordered(RowKey::from(&from[..]))..).map(|(row, value)| (&row.0, value));
        let mut changed = changed.take_while(|(row, _)| row.starts_with(&first)).peekable();
        let own = |(row, value): (&RowKey, &Option<Bytes>)| {
            value.as_ref().map(|value| (Bytes::copy_from_slice(&row[head..]), value.clone()))
        };
        let (mut found, mut from, mut page_size) = (Vec::new(), from, limit);
        while found.len() < limit {
            let page = cx.host.scan(&first, &from, page_size)?;
            let next = page.last().filter(|_| page.len() == page_size).map(|(row, _)| successor(row));
            for (row, value) in page {
                let mut is_changed = false;
                while found.len() < limit
                    && let Some(change) = changed.next_if(|(changed, _)| changed[..] <= row[..])
                {
                    is_changed = change.0[..] == row[..];
                    found.extend(own(change));
                }
                if found.len() == limit {
                    return Ok(found);
                }
                if !is_changed {
                    found.push((row.slice(head..), value));
                }
            }
            let Some(next) = next else { break };
            // Deletes have hidden some of the page.
            (from, page_size) = (next, page_size.saturating_mul(2));
        }
        let room = limit - found.len();
        found.extend(changed.filter_map(own).take(room));
        Ok(found)
    }

    /// Writes the step's changes.
    pub fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        std::mem::take(&mut self.changes).into_iter().try_for_each(|(row, value)| cx.store(&row.0, value.as_deref()))
    }
}

/// The first key after this one.
fn successor(key: &[u8]) -> RowKey {
    let mut next = RowKey::from(key);
    next.push(0);
    next
}

/// Reads a range of an [`OrderedState`] in growing pages, for callers that do not know how much of it they need.
/// The caller may change the rows that it has been given.
pub struct OrderedScan {
    prefix: RowKey,
    /// Where the next page begins; `None` after the last.
    from: Option<RowKey>,
    page: std::vec::IntoIter<(Bytes, Bytes)>,
    page_size: usize,
}

impl OrderedScan {
    /// A scan of the sub-keys that start with `prefix`, from `from` (inclusive) on.
    pub fn new(prefix: &[u8], from: &[u8]) -> Self {
        let (prefix, from) = (RowKey::from(prefix), Some(RowKey::from(from)));
        OrderedScan { prefix, from, page: Vec::new().into_iter(), page_size: 4 }
    }

    /// The next sub-key and value.
    pub fn next(&mut self, state: &OrderedState, cx: &Context<'_>, scope: Scope<'_>) -> Result<Option<(Bytes, Bytes)>> {
        if self.page.len() == 0
            && let Some(from) = self.from.take()
        {
            let page = state.range(cx, scope, &self.prefix, &from, self.page_size)?;
            self.from = page.last().filter(|_| page.len() == self.page_size).map(|(sub, _)| successor(sub));
            (self.page, self.page_size) = (page.into_iter(), (self.page_size * 4).min(256));
        }
        Ok(self.page.next())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::timers::Timers;
    use crate::engine::{MemoryHost, Output, rows::Writes};
    use crate::join::untyped::{Buffer, Entry};
    use crate::time::Timestamp;
    use proptest::prelude::*;

    fn step(host: &mut MemoryHost, work: impl FnOnce(&mut Context<'_>, Scope<'_>)) {
        let (writes, out) = (&mut Writes::default(), &mut Output::new(Vec::new(), 1, 0, String::new()));
        let (timers, watermark) = (&mut Timers::load(host, 0).unwrap(), Timestamp::MIN);
        let mut cx = Context {
            host,
            writes,
            out,
            timers,
            id: 0,
            watermark,
            now: watermark,
            late: &mut 0,
            again: false,
            was_dropped: false,
        };
        work(&mut cx, Scope::of(b"key"));
        host.apply(writes);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn ranges_and_scans_merge_the_changes_of_the_step(
            steps in prop::collection::vec(prop::collection::vec((0..2_u8, 0..30_u8, any::<Option<u8>>()), 0..60), 3),
            from in 0..30_u8,
            limit in 0..25_usize,
        ) {
            let (mut host, mut model) = (MemoryHost::default(), BTreeMap::new());
            for changes in steps {
                step(&mut host, |cx, scope| {
                    let mut state = OrderedState::new(StateId(0));
                    for (prefix, sub, value) in changes {
                        match value {
                            Some(value) => state.put(cx, scope, &[prefix, sub], vec![value]),
                            None => state.delete(cx, scope, &[prefix, sub]),
                        }
                        model.insert([prefix, sub], value);
                    }
                    let expected: Vec<(Bytes, Bytes)> = model
                        .range([0, from]..[1, 0])
                        .filter_map(|(sub, value)| Some((sub.to_vec().into(), vec![(*value)?].into())))
                        .collect();
                    let range = state.range(cx, scope, &[0], &[0, from], limit).unwrap();
                    assert_eq!(range, expected[..limit.min(expected.len())]);
                    let mut scan = OrderedScan::new(&[0], &[0, from]);
                    assert_eq!(Vec::from_iter(std::iter::from_fn(|| scan.next(&state, cx, scope).unwrap())), expected);
                    state.flush(cx).unwrap();
                });
            }
        }
    }

    #[test]
    fn a_buffer_keeps_rows_with_the_same_hash_apart() {
        step(&mut MemoryHost::default(), |cx, scope| {
            let (mut buffer, entry) =
                (Buffer::new(StateId(0)), |row| Entry { count: 1, ..Entry::of(row, None).unwrap() });
            let (contested, _) = buffer.find(cx, scope, b"p", b"own").unwrap();
            buffer.put(cx, scope, &contested, &entry(b"other"));
            let (sub, value) = buffer.find(cx, scope, b"p", b"own").unwrap();
            assert_eq!((&sub[contested.len()..], value), (&b"own"[..], None));
            buffer.put(cx, scope, &sub, &entry(b"own"));
            buffer.rows.delete(cx, scope, &contested);
            assert_eq!(buffer.find_stored(cx, scope, b"p", b"own").unwrap().map(|(sub, _)| sub), Some(sub));
        });
    }
}
