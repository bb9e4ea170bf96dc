//! The aggregate calls of an operator, and the sets of values that some of them need.

use super::state::{Sorted, Stored, take_count};
use crate::aggregates::{Call, Function, State};
use crate::data::{Row, SqlType, Value, codec};
use crate::functions::Functions;
use crate::plan::Aggregate;
use bytes::Bytes;
use keystead_stream::Result;
use keystead_stream::engine::{Context, varint};
use smallvec::SmallVec;
use std::sync::Arc;

/// A set's members are the bits of a `u64`, and its number is a byte.
const MAX_MEMBERS: usize = 64;
const MAX_SETS: usize = 200;

/// Why a set is kept.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Its members count each value once.
    Distinct,
    /// `MIN` or `MAX` with retractions: the result is the first entry.
    Smallest,
    Largest,
    /// `FIRST_VALUE` or `LAST_VALUE` with retractions.
    Oldest,
    Newest,
    /// `PERCENTILE`: each value with the number of its rows.
    Ranked,
}

/// The values of some columns, in rows of their own. `DISTINCT` calls with the same arguments share one.
pub(super) struct Set {
    pub(super) purpose: Purpose,
    pub(super) columns: Vec<usize>,
    /// The calls that use it.
    pub(super) members: Vec<usize>,
    /// Whether entries hold their values. A key cannot be decoded.
    keeps_values: bool,
}

/// One entry of a set. It is stored as: order | number of counts | counts (all varints) | values.
#[derive(Default)]
pub(super) struct Tally {
    /// Rises with the first arrival of each entry.
    pub(super) order: u64,
    /// For each member of the set, the rows with these values. It is 0 or 1 unless the set needs the number.
    pub(super) counts: SmallVec<u64, 4>,
    pub(super) values: Row,
}

impl Stored for Tally {
    fn encode(&self, out: &mut Vec<u8>) {
        varint::put(out, self.order);
        varint::put(out, self.counts.len() as u64);
        self.counts.iter().for_each(|count| varint::put(out, *count));
        codec::put_row(out, &self.values);
    }

    fn decode(bytes: Bytes) -> Result<Self> {
        let rest = &mut &bytes[..];
        let order = take_count(rest)?;
        let counts = (0..take_count(rest)?).map(|_| take_count(rest)).collect::<Result<_>>()?;
        Ok(Tally { order, counts, values: super::decode(rest, 0)? })
    }
}

/// An input row, or its retraction.
#[derive(Clone, Copy)]
pub(super) struct Delta<'a> {
    pub(super) row: &'a [Value],
    pub(super) adds: bool,
}

#[derive(Default)]
pub(super) struct Calls {
    pub(super) list: Vec<Call>,
    /// The calls that need no set.
    pub(super) plain: Vec<usize>,
    pub(super) sets: Vec<Set>,
    retracts: bool,
}

impl Calls {
    /// With `is_windowed`, sets are read when a window closes; otherwise their members follow each row.
    pub(super) fn new<'a>(
        aggregates: impl IntoIterator<Item = &'a Aggregate>,
        input: &[SqlType],
        functions: &Functions,
        retracts: bool,
        is_windowed: bool,
    ) -> Result<Self> {
        let mut calls = Calls { retracts, ..Calls::default() };
        for (at, aggregate) in aggregates.into_iter().enumerate() {
            let call = Call::new(aggregate, input, functions)?;
            match calls.purpose(&call, is_windowed)? {
                None => calls.plain.push(at),
                Some(purpose) => calls.join_set(at, &call, purpose, is_windowed),
            }
            calls.list.push(call);
        }
        if calls.sets.len() > MAX_SETS {
            let what = format!("more than {MAX_SETS} DISTINCT or retracting MIN and MAX aggregates in one SELECT");
            return Err(super::unsupported(&what, "split the query"));
        }
        Ok(calls)
    }

    /// For an operator that calls [`Calls::settle`] before it stores or emits.
    pub(super) fn batched(self) -> Arc<Self> {
        Arc::new(Calls { list: self.list.into_iter().map(Call::batched).collect(), ..self })
    }

    pub(super) fn is_batched(&self) -> bool {
        self.list.iter().any(|call| call.is_batched)
    }

    pub(super) fn settle<'a>(&self, groups: impl Iterator<Item = &'a mut Vec<State>>) -> Result<()> {
        let (mut groups, calls) = (Vec::from_iter(groups), self.list.iter().enumerate());
        let mut calls = calls.filter(|(_, call)| call.is_batched);
        let settled = calls.try_for_each(|(at, call)| call.settle(groups.iter_mut().map(|states| &mut states[at])));
        // If a row were set aside, its retraction would later be taken from the other rows.
        settled.map_err(|error| if self.retracts { super::fatal(error) } else { error })
    }

    fn purpose(&self, call: &Call, is_windowed: bool) -> Result<Option<Purpose>> {
        Ok(match &call.function {
            Function::Custom(function) if self.retracts && !function.can_retract() => {
                let what = format!("{} over updating input or a bounded OVER frame", call.name);
                return Err(super::unsupported(&what, "implement `retract` for this function"));
            }
            Function::First | Function::Last if self.retracts && is_windowed => {
                let what = format!("{} in a window over updating input", call.name);
                return Err(super::unsupported(&what, "use MIN or MAX"));
            }
            Function::Min if self.retracts => Some(Purpose::Smallest),
            Function::Max if self.retracts => Some(Purpose::Largest),
            Function::First if self.retracts => Some(Purpose::Oldest),
            Function::Last if self.retracts => Some(Purpose::Newest),
            Function::Percentile if !(is_windowed && call.is_distinct) => Some(Purpose::Ranked),
            _ => call.is_distinct.then_some(Purpose::Distinct),
        })
    }

    fn join_set(&mut self, at: usize, call: &Call, purpose: Purpose, is_windowed: bool) {
        let keeps_values = purpose != Purpose::Distinct || is_windowed && !matches!(call.function, Function::Count);
        let shared = self.sets.iter_mut().find(|set| {
            (purpose, set.purpose) == (Purpose::Distinct, Purpose::Distinct)
                && set.columns == call.arguments
                && set.members.len() < MAX_MEMBERS
        });
        match shared {
            Some(set) => {
                set.members.push(at);
                set.keeps_values |= keeps_values;
            }
            None => self.sets.push(Set { purpose, columns: call.arguments.clone(), members: vec![at], keeps_values }),
        }
    }

    pub(super) fn initial(&self) -> Vec<State> {
        self.list.iter().map(Call::initial).collect()
    }

    /// What must stay the same for stored state to be understood.
    pub(super) fn signature(&self) -> String {
        let calls: Vec<String> = self.list.iter().map(Call::signature).collect();
        let sets: Vec<String> = self.sets.iter().map(|set| format!("{:?}", set.members)).collect();
        format!("{} {} {}", calls.join(","), sets.join(","), self.retracts)
    }

    /// Applies a row to the calls that need no set.
    #[inline]
    pub(super) fn update_plain(&self, states: &mut [State], delta: Delta<'_>) -> Result<()> {
        for at in &self.plain {
            let call = &self.list[*at];
            if call.takes(delta.row) {
                call.update(&mut states[*at], delta.row, &call.arguments, delta.adds)?;
            }
        }
        Ok(())
    }

    /// Whether its sets are only asked if a value is new.
    pub(super) fn only_deduplicates(&self) -> bool {
        !self.retracts && self.sets.iter().all(|set| !set.keeps_values)
    }

    /// A bit for each member of a set that takes the row.
    #[inline]
    pub(super) fn takers(&self, set: &Set, row: &[Value]) -> u64 {
        set.members.iter().enumerate().fold(0, |bits, (bit, at)| bits | u64::from(self.list[*at].takes(row)) << bit)
    }

    /// Counts a row in a set, under `key` and the row's values. Returns a bit for each member to which the values are
    /// new, or from which they are gone.
    #[inline]
    pub(super) fn tally(
        &self,
        set: &Set,
        entries: &mut Sorted<Tally>,
        cx: &Context<'_>,
        key: &mut Vec<u8>,
        delta: Delta<'_>,
        order: u64,
    ) -> Result<u64> {
        let takers = self.takers(set, delta.row);
        if takers == 0 {
            return Ok(0);
        }
        let is_ranked = set.purpose == Purpose::Ranked;
        let counts_rows = self.retracts || is_ranked;
        // The percentage is the same in all rows.
        for (_, column) in set.columns.iter().enumerate().filter(|(at, _)| !(is_ranked && *at == 1)) {
            codec::put_sortable(key, &delta.row[*column], set.purpose == Purpose::Largest, true);
        }
        match entries.get(cx, key)? {
            Some(tally) if !counts_rows && takers & !tally.present() == 0 => return Ok(0),
            Some(_) => {}
            None if delta.adds => {
                let kept = set.columns.iter().filter(|_| set.keeps_values);
                let values = kept.map(|column| delta.row[*column].clone()).collect();
                let mut tally = Tally { order, counts: std::iter::repeat_n(0, set.members.len()).collect(), values };
                bits(takers).for_each(|bit| tally.counts[bit] = 1);
                entries.insert(key, tally);
                return Ok(takers);
            }
            None => return Ok(0),
        }
        let tally = entries.get_mut(cx, key)?.ok_or_else(super::state::damaged)?;
        // An entry from a savepoint may have been stored for `COUNT` alone.
        if set.keeps_values && tally.values.is_empty() {
            tally.values.extend(set.columns.iter().map(|column| delta.row[*column].clone()));
        }
        let before = tally.present();
        for bit in bits(takers) {
            let count = tally.counts.get_mut(bit).ok_or_else(super::state::damaged)?;
            *count = match (counts_rows, delta.adds) {
                (false, _) => 1,
                (true, true) => *count + 1,
                (true, false) => count.saturating_sub(1),
            };
        }
        let after = tally.present();
        if after == 0 {
            entries.remove(cx, key)?;
        }
        Ok(before ^ after)
    }
}

impl Tally {
    /// A bit for each member that has these values.
    #[inline]
    pub(super) fn present(&self) -> u64 {
        self.counts
            .iter()
            .take(MAX_MEMBERS)
            .enumerate()
            .fold(0, |bits, (bit, count)| bits | u64::from(*count > 0) << bit)
    }
}

/// The positions of the set bits.
#[inline]
pub(super) fn bits(mut mask: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let bit = (mask != 0).then(|| mask.trailing_zeros() as usize)?;
        mask &= mask - 1;
        Some(bit)
    })
}
