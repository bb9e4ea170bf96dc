//! Converts an operator's saved rows for a query with other columns or aggregates.
//!
//! This file has what the operators share. Each converts its own layout, beside the code that reads it.

use super::calls::{Calls, Tally};
use super::state::{Stored, damaged, take_signed};
use super::{Input, decode, group, join, over, rank, window};
use crate::aggregates::State;
use crate::data::{Row, codec};
use crate::expr::RowEvaluator;
use crate::functions::Functions;
use crate::plan::{Op, Plan};
use bytes::Bytes;
use keystead_stream::Result;
use keystead_stream::engine::savepoint::{Convert, Item, SavedRow};
use std::sync::Arc;

pub(super) const HEADERS: Item = Item::State(0);
pub(super) const ROWS: Item = Item::State(1);

/// How an operator differs from the saved one that it continues.
pub(crate) struct Difference {
    /// By input.
    pub(crate) columns: Vec<ColumnMap>,
    /// For each aggregate, the saved one that it continues.
    pub(crate) calls: Vec<Option<usize>>,
}

/// Computes each column of an input from a saved row of that input; `None` if the columns are the same.
#[derive(Clone)]
pub(crate) struct ColumnMap(pub(crate) Option<Vec<RowEvaluator>>);

impl ColumnMap {
    pub(super) fn row(&self, saved: Row) -> Result<Row> {
        let Some(columns) = &self.0 else { return Ok(saved) };
        columns.iter().map(|column| column.eval(&saved)).collect()
    }

    /// Converts a value that ends with a row, of which `saved` is the encoding.
    pub(super) fn suffix(&self, value: &[u8], saved: &[u8]) -> Result<Vec<u8>> {
        let mut converted = before(value, saved);
        codec::put_row(&mut converted, &self.row(decode(saved, 0)?)?);
        Ok(converted)
    }
}

/// The conversion between two nodes of plans; `None` if the operator has none.
pub(crate) fn conversion(
    (old_plan, old): (&Plan, usize),
    (plan, new): (&Plan, usize),
    difference: Difference,
    functions: &Functions,
) -> Result<Option<Convert>> {
    let (was, input) = (Input::of(old_plan, old)?, Input::of(plan, new)?);
    let call_map = |old, new, is_windowed| -> Result<Option<CallMap>> {
        let old = Calls::new(old, &was.types, functions, was.is_updating, is_windowed)?;
        let new = Calls::new(new, &input.types, functions, input.is_updating, is_windowed)?;
        Ok(CallMap::new(old, new, difference.calls.clone()))
    };
    let columns = difference.columns[0].clone();
    let whole_rows = |holds_row: fn(&SavedRow) -> bool| -> Option<Convert> {
        let columns = columns.clone();
        Some(Arc::new(move |row| match holds_row(&row) {
            true => with_value(row, |value| columns.suffix(value, value)),
            false => Ok(vec![row]),
        }))
    };
    Ok(match (&old_plan.nodes[old].op, &plan.nodes[new].op) {
        (Op::Group(old), Op::Group(new)) => call_map(&old.aggregates, &new.aggregates, false)?.map(group::conversion),
        (Op::WindowGroup(old), Op::WindowGroup(new)) => {
            call_map(&old.aggregates, &new.aggregates, true)?.map(|calls| window::conversion(new.windowing, calls))
        }
        (Op::Over(old), Op::Over(new)) => over::conversion((old, &was), (new, &input), &difference, functions)?,
        (_, Op::Rank(new)) => rank::conversion(new, &input, columns),
        (_, Op::Join(join)) => {
            let updating = [0, 1].map(|side| plan.nodes[plan.nodes[new].inputs[side]].updating);
            Some(join::conversion(join, updating, difference.columns))
        }
        (_, Op::Normalize(keys)) if !keys.is_empty() => whole_rows(|row| row.item == HEADERS),
        (_, Op::SortByTime(_) | Op::Process(_)) => whole_rows(|row| row.item == ROWS),
        (_, Op::AssignWindows(_)) => whole_rows(|row| tag_of(row) == Some(window::SESSION_ROWS)),
        _ => None,
    })
}

/// The bytes of a value that precede its unread rest.
pub(super) fn before(value: &[u8], rest: &[u8]) -> Vec<u8> {
    value[..value.len() - rest.len()].to_vec()
}

/// The operator's part of a key's header.
pub(super) fn after_stamps(mut header: &[u8]) -> Result<&[u8]> {
    take_signed(&mut header)?;
    take_signed(&mut header).map(|_| header)
}

/// Where the tag is in the sub-key of a key's row: after the generation, which starts with its length.
pub(super) fn tag_at(row: &SavedRow) -> usize {
    1 + row.sub.first().copied().map_or(0, usize::from)
}

pub(super) fn tag_of(row: &SavedRow) -> Option<u8> {
    row.sub.get(tag_at(row)).copied().filter(|_| row.item == ROWS)
}

pub(super) fn with_value(row: SavedRow, convert: impl FnOnce(&[u8]) -> Result<Vec<u8>>) -> Result<Vec<SavedRow>> {
    Ok(vec![SavedRow { value: row.value.as_deref().map(convert).transpose()?, ..row }])
}

/// Moves the accumulators and sets of saved aggregates to the places of those that continue them.
pub(super) struct CallMap {
    pub(super) old: Calls,
    new: Calls,
    pub(super) origins: Vec<Option<usize>>,
    /// By new set: the saved set that has its members.
    sets: Vec<Option<usize>>,
}

impl CallMap {
    /// `None` if saved sets would have to be merged.
    pub(super) fn new(old: Calls, new: Calls, origins: Vec<Option<usize>>) -> Option<Self> {
        let mut sets = Vec::new();
        for set in &new.sets {
            let holder = |call: usize| old.sets.iter().position(|saved| saved.members.contains(&call));
            let mut holders = set.members.iter().filter_map(|member| origins[*member].and_then(holder));
            let first = holders.next();
            if holders.any(|other| Some(other) != first) {
                return None;
            }
            sets.push(first);
        }
        Some(CallMap { old, new, origins, sets })
    }

    pub(super) fn states(&self, saved: &[State]) -> Result<Vec<State>> {
        let state = |(origin, initial): (&Option<usize>, State)| match origin {
            Some(origin) => saved.get(*origin).cloned().ok_or_else(damaged),
            None => Ok(initial),
        };
        self.origins.iter().zip(self.new.initial()).map(state).collect()
    }

    /// Takes the accumulators from the front of `saved`, and appends the new ones.
    pub(super) fn put_states(&self, saved: &mut &[u8], out: &mut Vec<u8>) -> Result<()> {
        let states: Vec<State> = self.old.list.iter().map(|_| State::take(saved)).collect::<Result<_>>()?;
        self.states(&states)?.iter().for_each(|state| state.put(out));
        Ok(())
    }

    /// Converts an entry of a set whose number is at `number_at` in its sub-key.
    pub(super) fn entry(&self, row: &SavedRow, number_at: usize) -> Result<Vec<SavedRow>> {
        let saved = usize::from(*row.sub.get(number_at).ok_or_else(damaged)?);
        let numbers = (0..self.sets.len()).filter(|number| self.sets[*number] == Some(saved));
        let entry = |number: usize| {
            let mut sub = row.sub.clone();
            sub[number_at] = number as u8;
            let value = row.value.as_deref().map(|value| self.tally(value, saved, number)).transpose()?;
            Ok(SavedRow { item: row.item, sub, value: value.flatten() })
        };
        numbers.map(entry).collect()
    }

    /// `None` if only aggregates that are gone had these values.
    fn tally(&self, value: &[u8], saved: usize, number: usize) -> Result<Option<Vec<u8>>> {
        let (mut tally, mut out) = (Tally::decode(Bytes::copy_from_slice(value))?, Vec::new());
        // The entries of `FIRST_VALUE` and `LAST_VALUE` have no counts.
        if tally.counts.is_empty() {
            return Ok(Some(value.to_vec()));
        }
        let count = |member: &usize| {
            let bit = self.old.sets[saved].members.iter().position(|old| Some(*old) == self.origins[*member]);
            bit.and_then(|bit| tally.counts.get(bit).copied()).unwrap_or(0)
        };
        tally.counts = self.new.sets[number].members.iter().map(count).collect();
        tally.encode(&mut out);
        Ok((tally.present() != 0).then_some(out))
    }
}
