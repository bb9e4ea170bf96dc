//! Aggregates whose results are available after every row, for `GROUP BY` and `OVER`.

use super::calls::{Calls, Delta, Purpose, Set, Tally, bits};
use super::percentiles;
use super::state::{Place, Seen, Sorted, damaged};
use crate::aggregates::State;
use crate::data::{Row, Value, codec};
use keystead_stream::Result;
use keystead_stream::engine::Context;

/// The rows of the sets have the tag: this | number of the set.
const SETS: u8 = 0;
/// In a set for `FIRST_VALUE` or `LAST_VALUE`, each value has a row in the order of arrival, and one that finds it.
const BY_ARRIVAL: u8 = 0;
const BY_VALUE: u8 = 1;

/// The accumulators of one key. Its part of the header is the state of each call.
pub(super) struct Running {
    pub(super) states: Vec<State>,
    sets: Box<[Sorted<Tally>]>,
    /// In place of `sets`, each with its number of members.
    seen: Box<[(Seen, usize)]>,
}

impl Running {
    /// Takes its part from the front of the key's header.
    pub(super) fn open(calls: &Calls, place: &Place, header: &mut Option<&[u8]>) -> Result<Self> {
        let states = match header {
            Some(header) => calls.list.iter().map(|_| State::take(header)).collect::<Result<_>>()?,
            None => calls.initial(),
        };
        let (mut running, sets) =
            (Running { states, sets: Box::default(), seen: Box::default() }, (0..).zip(&calls.sets));
        match calls.only_deduplicates() {
            true => running.seen = sets.map(|(at, set)| (place.seen(&[SETS, at]), set.members.len())).collect(),
            false => running.sets = sets.map(|(at, _)| place.sorted(&[SETS, at])).collect(),
        }
        Ok(running)
    }

    pub(super) fn save(&mut self, cx: &mut Context<'_>, header: &mut Vec<u8>) -> Result<()> {
        self.states.iter().for_each(|state| state.put(header));
        self.seen.iter_mut().try_for_each(|(seen, members)| seen.flush(cx, *members, header))?;
        self.sets.iter_mut().try_for_each(|set| set.flush(cx))
    }

    pub(super) fn bytes(&self) -> usize {
        let seen = self.seen.iter().map(|(seen, _)| seen.bytes());
        let sets = self.sets.iter().map(|set| size_of_val(set) + set.bytes()).chain(seen);
        size_of_val(&self.states[..]) + sets.chain(self.states.iter().map(State::bag_bytes)).sum::<usize>()
    }

    /// Adds or retracts a row. `key` is scratch space.
    #[inline]
    pub(super) fn update(
        &mut self,
        calls: &Calls,
        cx: &Context<'_>,
        delta: Delta<'_>,
        key: &mut Vec<u8>,
    ) -> Result<()> {
        calls.update_plain(&mut self.states, delta)?;
        for (set, (seen, _)) in calls.sets.iter().zip(&mut self.seen) {
            let takers @ 1.. = calls.takers(set, delta.row) else { continue };
            key.clear();
            set.columns.iter().for_each(|column| codec::put_sortable(key, &delta.row[*column], false, true));
            for at in bits(seen.add(cx, key, takers)?).map(|bit| set.members[bit]) {
                calls.list[at].update(&mut self.states[at], delta.row, &set.columns, true)?;
            }
        }
        for (set, entries) in calls.sets.iter().zip(&mut self.sets) {
            key.clear();
            match set.purpose {
                Purpose::Distinct => {
                    for bit in bits(calls.tally(set, entries, cx, key, delta, 0)?) {
                        let at = *set.members.get(bit).ok_or_else(damaged)?;
                        calls.list[at].update(&mut self.states[at], delta.row, &set.columns, delta.adds)?;
                    }
                }
                Purpose::Smallest | Purpose::Largest => drop(calls.tally(set, entries, cx, key, delta, 0)?),
                Purpose::Ranked => percentiles::update(&calls.list[set.members[0]], entries, cx, delta, key)?,
                Purpose::Oldest | Purpose::Newest => {
                    if calls.list[set.members[0]].takes(delta.row) {
                        track_arrival(set, entries, &mut self.states[set.members[0]].count, cx, delta, key)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Appends the result of each call.
    pub(super) fn results(&mut self, calls: &Calls, cx: &Context<'_>, out: &mut Row) -> Result<()> {
        let start = out.len();
        for (call, state) in calls.list.iter().zip(&self.states) {
            out.push(call.result(state)?);
        }
        for (set, entries) in calls.sets.iter().zip(&mut self.sets).filter(|(set, _)| set.purpose != Purpose::Distinct)
        {
            out[start + set.members[0]] = match set.purpose {
                Purpose::Ranked => percentiles::result(&calls.list[set.members[0]], entries, cx)?,
                _ => entries.first(cx)?.and_then(|(_, tally)| tally.values.first()).cloned().unwrap_or(Value::Null),
            };
        }
        Ok(())
    }

    /// Resets after the last row was retracted. Sets have entries left only if rows were retracted that this
    /// state never held.
    pub(super) fn clear(&mut self, calls: &Calls, cx: &Context<'_>) -> Result<()> {
        self.states.iter_mut().zip(&calls.list).for_each(|(state, call)| *state = call.initial());
        for entries in &mut self.sets {
            while entries.pop_first(cx)?.is_some() {}
        }
        Ok(())
    }
}

/// Records a value's arrival, or forgets its earliest one.
fn track_arrival(
    set: &Set,
    entries: &mut Sorted<Tally>,
    arrivals: &mut i64,
    cx: &Context<'_>,
    delta: Delta<'_>,
    key: &mut Vec<u8>,
) -> Result<()> {
    let value = &delta.row[set.columns[0]];
    let by_arrival = |order: u64| {
        let order = if set.purpose == Purpose::Newest { !order } else { order };
        [&[BY_ARRIVAL][..], &order.to_be_bytes()].concat()
    };
    key.push(BY_VALUE);
    codec::put_sortable(key, value, false, true);
    if delta.adds {
        let order = arrivals.cast_unsigned();
        *arrivals += 1;
        key.extend_from_slice(&order.to_be_bytes());
        entries.insert(key, Tally { order, ..Tally::default() });
        entries.insert(&by_arrival(order), Tally { values: vec![value.clone()], ..Tally::default() });
    } else if let Some((found, tally)) = entries.seek(cx, key)?.filter(|(found, _)| found.starts_with(key)) {
        let (found, order) = (found.clone(), tally.order);
        entries.remove(cx, &found)?;
        entries.remove(cx, &by_arrival(order))?;
    }
    Ok(())
}
