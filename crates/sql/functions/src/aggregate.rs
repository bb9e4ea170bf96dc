//! An aggregate function whose accumulator is bytes that only workers understand.
//!
//! Changes wait in the state until the operator settles them, for many groups in one call. The state keeps the result,
//! so what was emitted can be retracted after the function's code has changed.

use crate::batch::{self, malformed};
use crate::callee::Callee;
use crate::pace::FULL_BYTES;
use bytes::Bytes;
use grid_proto::keystead::v1::{self, AggregateStep};
use keystead_sql_streaming::budget::size;
use keystead_sql_streaming::data::Value;
use keystead_sql_streaming::data::arrow::to_values;
use keystead_sql_streaming::functions::AggregateFunction;
use keystead_sql_streaming::operators::state::damaged;
use keystead_stream::{Error, ErrorKind, Result};

pub(crate) struct Aggregate(pub(crate) Callee);

/// The parts of a state, which is a list of the first three, and of the steps until it is settled.
struct State<'a> {
    accumulator: &'a mut Vec<u8>,
    rows: &'a mut i64,
    /// A list of the result; the text of its error; or `NULL` if it is not known.
    result: &'a mut Value,
    /// Each is another accumulator, or a list of whether a row is added and its arguments.
    steps: &'a [Value],
}

const HEAD: usize = 3;

fn list(state: &mut Value) -> Result<&mut Vec<Value>> {
    if let Value::List(parts) = state { Ok(parts) } else { Err(damaged()) }
}

fn open(state: &mut Value) -> Result<State<'_>> {
    match &mut list(state)?[..] {
        [Value::Bytes(accumulator), Value::Int(rows), result, steps @ ..] => {
            Ok(State { accumulator, rows, result, steps })
        }
        _ => Err(damaged()),
    }
}

fn result_of(state: &Value) -> Option<&Value> {
    if let Value::List(parts) = state { parts.get(HEAD - 1).filter(|result| !result.is_null()) } else { None }
}

fn defer(state: &mut Value, rows: i64, steps: impl IntoIterator<Item = Value>) -> Result<()> {
    let parts = open(state)?;
    (*parts.rows, *parts.result) = (*parts.rows + rows, Value::Null);
    list(state).map(|list| list.extend(steps))
}

fn step(adds: bool, arguments: &[Value]) -> [Value; 1] {
    [Value::List([Value::Bool(adds)].into_iter().chain(arguments.iter().cloned()).collect())]
}

impl Aggregate {
    /// Makes one call of up to `most` items. Returns how many of the states are settled.
    fn call(&self, states: &mut [&mut Value], most: usize) -> Result<usize> {
        let (mut groups, mut rows, mut items, mut bytes, mut retracts) = (Vec::new(), Vec::new(), 0, 0, false);
        for state in states.iter_mut() {
            let State { accumulator, steps, .. } = open(state)?;
            let mut group = v1::AggregateGroup { state: Bytes::copy_from_slice(accumulator), ..Default::default() };
            (items, bytes) = (items + usize::from(steps.is_empty()), bytes + accumulator.len());
            for step in steps {
                let kind = match step {
                    Value::List(row) => {
                        rows.push(&row[1..]);
                        if row[0] == Value::Bool(true) { AggregateStep::Add } else { AggregateStep::Retract }
                    }
                    Value::Bytes(other) => {
                        group.merged.push(Bytes::copy_from_slice(other));
                        AggregateStep::Merge
                    }
                    _ => return Err(damaged()),
                };
                group.push_steps(kind);
                retracts |= kind == AggregateStep::Retract;
                (items, bytes) = (items + 1, bytes + size::of_value(step));
                if items >= most || bytes >= 2 * FULL_BYTES {
                    break;
                }
            }
            groups.push(group);
            if items >= most || bytes >= FULL_BYTES {
                break;
            }
        }
        let taken = Vec::from_iter(groups.iter().map(|group| group.steps.len()));
        let arguments = batch::encode_rows(&self.0.function.parameters, &rows)?;
        let call = v1::FunctionCall { arguments, rows: rows.len() as u32, groups, ..Default::default() };
        match self.0.call(call, items, retracts) {
            Err(error) if error.kind() == ErrorKind::TooLarge && items > 1 => self.call(states, items / 2),
            reply => self.apply(states, &taken, reply?),
        }
    }

    fn apply(&self, states: &mut [&mut Value], taken: &[usize], reply: v1::FunctionReply) -> Result<usize> {
        let results = to_values(&self.0.values(&reply, taken.len())?)?;
        let mut results = Vec::from_iter(results.into_iter().map(|result| Value::List(vec![result])));
        reply.failures.into_iter().for_each(|failure| results[failure.index as usize] = Value::Text(failure.message));
        if reply.states.iter().any(Bytes::is_empty) {
            return Err(malformed("an accumulator is empty"));
        }
        let mut settled = 0;
        for (((state, taken), accumulator), result) in states.iter_mut().zip(taken).zip(reply.states).zip(results) {
            list(state)?.drain(HEAD..HEAD + taken);
            list(state)?.shrink_to_fit();
            let state = open(state)?;
            *state.accumulator = accumulator.to_vec();
            if state.steps.is_empty() {
                // Such as a mean, which divides by its count.
                let is_undefined = *state.rows == 0 && matches!(result, Value::Text(_));
                *state.result = if is_undefined { Value::List(vec![Value::Null]) } else { result };
                settled += 1;
            }
        }
        Ok(settled)
    }
}

impl AggregateFunction for Aggregate {
    fn initial(&self) -> Value {
        Value::List(vec![Value::Bytes(Vec::new()), Value::Int(0), Value::Null])
    }

    fn add(&self, state: &mut Value, arguments: &[Value]) -> Result<()> {
        defer(state, 1, step(true, arguments))
    }

    fn retract(&self, state: &mut Value, arguments: &[Value]) -> Result<()> {
        defer(state, -1, step(false, arguments))
    }

    fn merge(&self, state: &mut Value, other: &Value) -> Result<()> {
        let mut other = other.clone();
        let State { accumulator, rows, steps, .. } = open(&mut other)?;
        let settled = Some(std::mem::take(accumulator)).filter(|bytes| !bytes.is_empty()).map(Value::Bytes);
        defer(state, *rows, settled.into_iter().chain(steps.iter().cloned()))
    }

    fn result(&self, state: &Value) -> Result<Value> {
        let outcome = |state: &Value| match result_of(state) {
            Some(Value::List(result)) => result.first().cloned().ok_or_else(damaged),
            Some(Value::Text(error)) => Err(Error::failed(error)),
            _ => Err(damaged()),
        };
        // A stored error may be that of code which has been corrected since.
        outcome(state).or_else(|_| {
            let mut copy = state.clone();
            defer(&mut copy, 0, [])?;
            self.settle(&mut [&mut copy].into_iter())?;
            outcome(&copy)
        })
    }

    fn can_retract(&self) -> bool {
        self.0.function.retracts
    }

    fn defers(&self) -> bool {
        true
    }

    fn settle(&self, states: &mut dyn Iterator<Item = &mut Value>) -> Result<()> {
        let (mut open, mut settled) = (Vec::from_iter(states.filter(|state| result_of(state).is_none())), 0);
        while settled < open.len() {
            settled += self.call(&mut open[settled..], self.0.rows())?;
        }
        Ok(())
    }
}
