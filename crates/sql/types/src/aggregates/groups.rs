//! One aggregate call over the groups of a batch query, with Arrow arrays as its input and output.

use super::Accumulator;
use super::Aggregate;
use super::call::{Call, damaged};
use super::function::Function;
use crate::data::arrow::{to_array, to_values};
use crate::data::{Row, SqlType, Value};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, LargeBinaryBuilder};
use keystead_stream::Result;
use std::fmt;
use std::sync::Arc;

/// An accumulator for each group.
pub struct Groups {
    call: Arc<Call>,
    groups: Vec<Accumulator>,
    bytes: usize,
}

impl fmt::Debug for Groups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} groups", self.call.name, self.groups.len())
    }
}

fn passes(filter: Option<&BooleanArray>, at: usize) -> bool {
    filter.is_none_or(|filter| filter.is_valid(at) && filter.value(at))
}

impl Groups {
    /// A call without any group.
    pub fn new(function: Function, aggregate: &Aggregate, input: &[SqlType]) -> Result<Self> {
        Ok(Groups { call: Arc::new(Call::of(function, aggregate, input)?.batched()), groups: Vec::new(), bytes: 0 })
    }

    /// Whether rows can be removed again.
    pub fn can_retract(&self) -> bool {
        match &self.call.function {
            Function::Custom(function) => function.can_retract(),
            function => !matches!(function, Function::Min | Function::Max | Function::First | Function::Last),
        }
    }

    /// An estimate of the memory that it takes.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.bytes
    }

    /// Adds empty groups until there are this many.
    pub fn grow(&mut self, groups: usize) {
        while self.groups.len() < groups {
            let group = Accumulator::of(self.call.clone());
            self.bytes += group.bytes();
            self.groups.push(group);
        }
    }

    /// Adds each row that passes the filter to its group.
    pub fn add(&mut self, arrays: &[ArrayRef], groups: &[usize], filter: Option<&BooleanArray>) -> Result<()> {
        self.update(arrays, true, |at| passes(filter, at).then(|| groups[at]))
    }

    /// Adds all rows to the first group, or removes them from it.
    pub fn update_first(&mut self, arrays: &[ArrayRef], adds: bool) -> Result<()> {
        self.update(arrays, adds, |_| Some(0))
    }

    /// Merges each of some [`Groups::states`] into its group, by default the first.
    pub fn merge(&mut self, states: &[ArrayRef], groups: Option<&[usize]>) -> Result<()> {
        let states = states.first().and_then(|states| states.as_binary_opt::<i64>()).ok_or_else(damaged)?;
        for (at, state) in states.iter().enumerate() {
            if let Some(state) = state {
                self.change(groups.map_or(0, |groups| groups[at]), |group| group.merge_encoded(state))?;
            }
        }
        self.settle()
    }

    fn settle(&mut self) -> Result<()> {
        if self.call.is_batched {
            self.call.settle(self.groups.iter_mut().map(|group| &mut group.state))?;
            self.bytes = self.groups.iter().map(Accumulator::bytes).sum();
        }
        Ok(())
    }

    /// Removes the first `count` groups, by default all.
    pub fn take(&mut self, count: Option<usize>) -> Groups {
        let rest = self.groups.split_off(count.unwrap_or(self.groups.len()));
        let groups = std::mem::replace(&mut self.groups, rest);
        let bytes = groups.iter().map(Accumulator::bytes).sum();
        self.bytes -= bytes;
        Groups { call: self.call.clone(), groups, bytes }
    }

    /// The encoded state of each group.
    pub fn states(&self) -> ArrayRef {
        let (mut states, mut bytes) = (LargeBinaryBuilder::with_capacity(self.groups.len(), 0), Vec::new());
        for group in &self.groups {
            bytes.clear();
            group.encode(&mut bytes);
            states.append_value(&bytes);
        }
        Arc::new(states.finish())
    }

    /// The states that the rows would have as groups of their own.
    pub fn states_of_rows(&self, arrays: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<ArrayRef> {
        let mut rows = Groups { call: self.call.clone(), groups: Vec::new(), bytes: 0 };
        rows.grow(arrays.first().map_or(0, |array| array.len()));
        rows.update(arrays, true, |at| passes(filter, at).then_some(at))?;
        Ok(rows.states())
    }

    /// The result of each group.
    pub fn results(&self) -> Result<ArrayRef> {
        let results: Vec<Value> = self.groups.iter().map(Accumulator::result).collect::<Result<_>>()?;
        to_array(&self.call.ty, results.iter())
    }

    fn change(&mut self, group: usize, work: impl FnOnce(&mut Accumulator) -> Result<()>) -> Result<()> {
        let group = &mut self.groups[group];
        let before = group.bytes();
        work(group)?;
        self.bytes = self.bytes + group.bytes() - before;
        Ok(())
    }

    /// Applies each row to the group that `group_of` gives for its index, if any.
    fn update(&mut self, arrays: &[ArrayRef], adds: bool, group_of: impl Fn(usize) -> Option<usize>) -> Result<()> {
        let (mut columns, mut row) = (arrays.iter().map(to_values).collect::<Result<Vec<_>>>()?, Row::new());
        for at in 0..arrays.first().map_or(0, |array| array.len()) {
            let Some(group) = group_of(at) else { continue };
            row.clear();
            row.extend(columns.iter_mut().map(|column| std::mem::take(&mut column[at])));
            self.change(group, |group| group.update(&row, adds))?;
        }
        self.settle()
    }
}
