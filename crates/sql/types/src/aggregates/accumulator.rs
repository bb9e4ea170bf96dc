//! An aggregate that is all in memory, for batch queries and `MATCH_RECOGNIZE`.

use super::Aggregate;
use super::call::{Call, State, damaged};
use crate::data::{Row, SqlType, Value, codec};
use crate::functions::Functions;
use foldhash::HashMap;
use keystead_stream::Result;
use keystead_stream::engine::varint;
use std::sync::Arc;

/// A call with its state.
#[derive(Clone)]
pub struct Accumulator {
    call: Arc<Call>,
    pub(super) state: State,
    /// For `DISTINCT`: the arguments, each with the number of its first arrival and its count.
    seen: HashMap<Row, (usize, u64)>,
}

impl Accumulator {
    pub fn new(aggregate: &Aggregate, input: &[SqlType], functions: &Functions) -> Result<Self> {
        Ok(Accumulator::of(Arc::new(Call::new(aggregate, input, functions)?)))
    }

    pub(super) fn of(call: Arc<Call>) -> Self {
        Accumulator { state: call.initial(), call, seen: HashMap::default() }
    }

    /// Adds an input row, unless `FILTER`, `DISTINCT` or a `NULL` excludes it.
    pub fn add(&mut self, row: &[Value]) -> Result<()> {
        self.update(row, true)
    }

    pub(super) fn update(&mut self, row: &[Value], adds: bool) -> Result<()> {
        if !self.call.takes(row) {
            return Ok(());
        }
        if self.call.is_distinct {
            let arguments: Row = self.call.arguments.iter().map(|column| row[*column].clone()).collect();
            let order = self.seen.len();
            let (_, count) = self.seen.entry(arguments).or_insert((order, 0));
            let before = *count;
            *count = if adds { before + 1 } else { before.saturating_sub(1) };
            if (before == 0) == (*count == 0) {
                return Ok(());
            }
        }
        self.call.update(&mut self.state, row, &self.call.arguments, adds)
    }

    pub fn result(&self) -> Result<Value> {
        self.call.result(&self.state)
    }

    /// Appends its state; for `DISTINCT`, the number of values and each one's arguments.
    pub fn encode(&self, out: &mut Vec<u8>) {
        if !self.call.is_distinct {
            return self.state.put(out);
        }
        let mut seen: Vec<_> = self.seen.iter().filter(|(_, (_, count))| *count > 0).collect();
        seen.sort_unstable_by_key(|(_, (order, _))| *order);
        varint::put(out, seen.len() as u64);
        seen.into_iter().for_each(|(arguments, _)| codec::put_row(out, arguments));
    }

    /// Adds the rows of an [encoded](Accumulator::encode) accumulator of the same call.
    pub(crate) fn merge_encoded(&mut self, mut bytes: &[u8]) -> Result<()> {
        if !self.call.is_distinct {
            return self.call.merge(&mut self.state, &State::take(&mut bytes)?);
        }
        let columns: Vec<usize> = (0..self.call.arguments.len()).collect();
        for _ in 0..varint::take(&mut bytes).ok_or_else(damaged)? {
            let arguments: Row = columns.iter().map(|_| codec::take_value(&mut bytes)).collect::<Result<_>>()?;
            if !self.seen.contains_key(&arguments) {
                self.call.update(&mut self.state, &arguments, &columns, true)?;
                self.seen.insert(arguments, (self.seen.len(), 1));
            }
        }
        Ok(())
    }

    /// An estimate of the memory that it takes, in constant time: the last item of a list stands for all.
    pub(super) fn bytes(&self) -> usize {
        let size = |value: &Value| match value {
            Value::Text(text) => size_of::<Value>() + text.len(),
            Value::Bytes(bytes) => size_of::<Value>() + bytes.len(),
            Value::List(items) => size_of::<Value>() * (1 + items.len()),
            _ => size_of::<Value>(),
        };
        let items = self.state.items();
        let seen = self.seen.capacity() * (size_of::<(Row, (usize, u64))>() + size_of::<Value>());
        size_of::<Self>()
            + size(&self.state.value)
            + items.last().map_or(0, size) * items.len()
            + seen
            + self.state.bag_bytes()
    }
}
