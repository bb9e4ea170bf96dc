//! Panes: the accumulators of one slice of time or one session, and how they combine into a window's result.
//!
//! The sets of `DISTINCT` calls are not merged with their panes, as that could rewrite any number of rows. A pane lists
//! the sets that belong to it, and they are read when a window closes.

use crate::aggregates::State;
use crate::data::Value;
use crate::operators::calls::{Calls, Delta, Purpose, Tally, bits};
use crate::operators::convert::{CallMap, tag_at, tag_of, with_value};
use crate::operators::state::{
    Key, KeyState, Keyed, Place, Sorted, Stored, damaged, purge, take_count, take_key, take_signed,
};
use crate::operators::{Changes, decode, reject};
use crate::plan::Windowing;
use bytes::Bytes;
use foldhash::HashMap;
use keystead_stream::engine::savepoint::Convert;
use keystead_stream::engine::{Context, Kind, Scope, varint};
use keystead_stream::{Result, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The tag of a key's panes, and the first byte of the tag of a pane's sets. Their id follows it.
pub(super) const PANES: u8 = 0;
const SETS: u8 = 1;

/// It is stored as: start | end minus start | rows | number of states | states | ids of its sets.
pub(super) struct Pane {
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) rows: u64,
    states: Vec<State>,
    sets: Vec<Key>,
}

impl Stored for Pane {
    fn encode(&self, out: &mut Vec<u8>) {
        varint::put_signed(out, self.start);
        varint::put_signed(out, self.end - self.start);
        varint::put(out, self.rows);
        varint::put(out, self.states.len() as u64);
        self.states.iter().for_each(|state| state.put(out));
        self.sets.iter().for_each(|id| varint::put_bytes(out, id));
    }

    fn decode(bytes: Bytes) -> Result<Self> {
        let rest = &mut &bytes[..];
        let start = take_signed(rest)?;
        let (end, rows) = (start.wrapping_add(take_signed(rest)?), take_count(rest)?);
        let states = (0..take_count(rest)?).map(|_| State::take(rest)).collect::<Result<_>>()?;
        let mut sets = Vec::new();
        while !rest.is_empty() {
            sets.push(take_key(rest)?);
        }
        Ok(Pane { start, end, rows, states, sets })
    }
}

impl Pane {
    pub(super) fn new(start: i64, end: i64, states: Vec<State>) -> Self {
        Pane { start, end, rows: 0, states, sets: Vec::new() }
    }

    /// Adds the rows of a later pane. Its own bounds stay.
    pub(super) fn merge(&mut self, calls: &Calls, other: &Pane) -> Result<()> {
        self.rows += other.rows;
        self.sets.extend_from_slice(&other.sets);
        for at in &calls.plain {
            calls.list[*at].merge(&mut self.states[*at], other.states.get(*at).ok_or_else(damaged)?)?;
        }
        Ok(())
    }

    /// The id of one of its sets.
    pub(super) fn any_set(&self) -> Option<Key> {
        self.sets.last().cloned()
    }
}

/// The sets of one key's panes. Each is stored under: id | number of the set | values.
pub(super) struct Sets {
    place: Place,
    open: BTreeMap<Key, Sorted<Tally>>,
    /// For cumulating windows: what the last one has read. It is only a cache.
    folded: Option<Box<Fold>>,
}

/// The accumulators of the calls with a set, over the first `done` sets of a window.
struct Fold {
    done: usize,
    seen: HashMap<Key, u64>,
    states: Vec<State>,
}

impl Sets {
    /// Applies a row to a pane, and to its sets with this id. `key` is scratch space.
    #[inline]
    pub(super) fn update(
        &mut self,
        calls: &Calls,
        cx: &Context<'_>,
        (pane, id): (&mut Pane, &Key),
        delta: Delta<'_>,
        key: &mut Vec<u8>,
    ) -> Result<()> {
        // The input retracts a row that it never added.
        if pane.rows == 0 && !delta.adds {
            return Ok(());
        }
        pane.rows = if delta.adds { pane.rows + 1 } else { pane.rows - 1 };
        calls.update_plain(&mut pane.states, delta)?;
        if calls.sets.is_empty() {
            return Ok(());
        }
        let is_new = !pane.sets.iter().rev().any(|other| other == id);
        if is_new {
            pane.sets.push(id.clone());
        }
        let entries = self.entries(id, is_new);
        for (number, set) in calls.sets.iter().enumerate() {
            key.clear();
            key.push(number as u8);
            calls.tally(set, entries, cx, key, delta, pane.rows)?;
        }
        Ok(())
    }

    /// Must be called when a set that a cumulating window has read changes.
    pub(super) fn forget_fold(&mut self) {
        self.folded = None;
    }

    /// Emits a window's row. With `continues`, the next window has the same sets and more.
    pub(super) fn emit(
        &mut self,
        calls: &Calls,
        cx: &mut Context<'_>,
        (scope, width): (Scope<'_>, usize),
        (window, continues): (&Pane, bool),
        out: &mut Changes,
    ) -> Result<()> {
        let mut row = decode(scope.key, width)?;
        let keys = row.len();
        let result = self.results(calls, cx, window, &mut row);
        if !continues {
            self.folded = None;
        }
        match result {
            Ok(()) if window.rows == 0 => {}
            Ok(()) => {
                row.extend(bounds(window));
                out.push(Kind::Insert, Timestamp(window.end - 1), row);
            }
            Err(error) => {
                row.truncate(keys);
                row.extend(bounds(window));
                reject(cx, error, &row)?;
            }
        }
        Ok(())
    }

    fn results(&mut self, calls: &Calls, cx: &Context<'_>, window: &Pane, row: &mut Vec<Value>) -> Result<()> {
        let start = row.len();
        for (call, state) in calls.list.iter().zip(&window.states) {
            row.push(if call.is_distinct { Value::Null } else { call.result(state)? });
        }
        if calls.sets.is_empty() {
            return Ok(());
        }
        let new = || Box::new(Fold { done: 0, seen: HashMap::default(), states: calls.initial() });
        let mut fold = self.folded.take().unwrap_or_else(new);
        for id in window.sets.iter().skip(fold.done) {
            fold.read(calls, self.entries(id, false), cx)?;
        }
        for at in calls.sets.iter().flat_map(|set| &set.members) {
            row[start + at] = calls.list[*at].result(&fold.states[*at])?;
        }
        self.folded = Some(fold);
        Ok(())
    }

    /// Deletes the sets of a pane that no window needs any more.
    pub(super) fn discard(&mut self, cx: &mut Context<'_>, pane: &Pane) -> Result<()> {
        for id in &pane.sets {
            self.open.remove(id);
        }
        purge(cx, pane.sets.iter().map(|id| prefix(&self.place, id)))
    }

    fn entries(&mut self, id: &Key, is_new: bool) -> &mut Sorted<Tally> {
        self.open.entry(id.clone()).or_insert_with(|| Sorted::new(prefix(&self.place, id), is_new))
    }
}

fn prefix(place: &Place, id: &[u8]) -> Key {
    let mut prefix = place.prefix(&[SETS]);
    prefix.extend_from_slice_copy(id);
    prefix
}

/// `window_start`, `window_end` and `window_time`.
pub(super) fn bounds(window: &Pane) -> [Value; 3] {
    [window.start, window.end, window.end - 1].map(|time| Value::timestamp(Timestamp(time)))
}

impl Fold {
    fn read(&mut self, calls: &Calls, entries: &mut Sorted<Tally>, cx: &Context<'_>) -> Result<()> {
        let mut entries: Vec<(&Key, &Tally)> = entries.all(cx)?.collect();
        if entries.iter().any(|(_, tally)| !tally.values.is_empty()) {
            entries.sort_by_key(|(_, tally)| tally.order);
        }
        let columns: Vec<usize> = (0..calls.sets.iter().map(|set| set.columns.len()).max().unwrap_or(0)).collect();
        for (key, tally) in entries {
            let set = key.first().and_then(|number| calls.sets.get(usize::from(*number))).ok_or_else(damaged)?;
            let mut fresh = tally.present();
            if set.purpose == Purpose::Distinct {
                let seen = self.seen.entry(key.clone()).or_default();
                (fresh, *seen) = (fresh & !*seen, fresh | *seen);
            }
            for bit in bits(fresh) {
                let at = *set.members.get(bit).ok_or_else(damaged)?;
                let rows = if set.purpose == Purpose::Ranked { tally.counts[bit] } else { 1 };
                for _ in 0..rows {
                    calls.list[at].update(&mut self.states[at], &tally.values, &columns[..tally.values.len()], true)?;
                }
            }
        }
        self.done += 1;
        Ok(())
    }
}

/// The state of one key. It has no header.
pub(super) struct Panes {
    pub(super) panes: Sorted<Pane>,
    pub(super) sets: Sets,
}

/// Has workers apply the rows of this step.
pub(super) fn settle(calls: &Calls, keys: &mut Keyed<Panes>) -> Result<()> {
    if !calls.is_batched() {
        return Ok(());
    }
    calls.settle(keys.changed_mut().flat_map(|key| key.panes.changed_mut()).map(|pane| &mut pane.states))
}

impl KeyState for Panes {
    type Shape = ();

    const HAS_HEADER: bool = false;

    fn open((): &(), place: &Place, _: Option<&[u8]>) -> Result<Self> {
        let sets = Sets { place: place.clone(), open: BTreeMap::new(), folded: None };
        Ok(Panes { panes: place.sorted(&[PANES]), sets })
    }

    fn save(&mut self, (): &(), cx: &mut Context<'_>, _: &mut Vec<u8>) -> Result<bool> {
        self.panes.flush(cx)?;
        self.sets.open.values_mut().try_for_each(|entries| entries.flush(cx))?;
        Ok(!self.panes.is_exhausted())
    }

    fn bytes(&self) -> usize {
        let folded = self.sets.folded.as_ref().map_or(0, |fold| {
            fold.seen.capacity() * size_of::<(Key, u64)>() + fold.states.iter().map(State::bag_bytes).sum::<usize>()
        });
        self.panes.bytes() + folded + self.sets.open.values().map(Sorted::bytes).sum::<usize>()
    }
}

pub(in crate::operators) fn conversion(windowing: Windowing, calls: CallMap) -> Convert {
    // The id of a pane's sets is one time, or the end and start of an attached window.
    let id_bytes = size_of::<i64>() * if matches!(windowing, Windowing::Attached(..)) { 2 } else { 1 };
    Arc::new(move |row| match tag_of(&row) {
        Some(PANES) => with_value(row, |value| {
            let (saved, mut out) = (Pane::decode(Bytes::copy_from_slice(value))?, Vec::new());
            Pane { states: calls.states(&saved.states)?, ..saved }.encode(&mut out);
            Ok(out)
        }),
        Some(SETS) => calls.entry(&row, tag_at(&row) + 1 + id_bytes),
        _ => Ok(vec![row]),
    })
}
