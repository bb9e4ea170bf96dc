//! Evaluates a scalar or table function for columns, in as many calls as that takes.

use crate::batch;
use crate::callee::Callee;
use arrow::array::{ArrayRef, UInt32Array, new_null_array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::{concat, take, take_arrays};
use grid_proto::keystead::v1;
use keystead_sql_streaming::budget;
use keystead_stream::{Error, ErrorKind, Result};
use std::cell::RefCell;
use std::collections::BTreeMap;

/// By row.
pub(crate) type Failures = BTreeMap<usize, Error>;

thread_local! {
    /// The evaluator has no context that it could pass on.
    static FAILURES: RefCell<Option<Failures>> = const { RefCell::new(None) };
}

/// Runs an evaluation in which a row that fails gives `NULL`, and is left out of later calls.
pub(crate) fn collecting<T>(evaluate: impl FnOnce() -> Result<T>) -> (Result<T>, Failures) {
    FAILURES.set(Some(Failures::new()));
    (keystead_stream::engine::contain(evaluate), FAILURES.take().unwrap_or_default())
}

fn fail(row: u32, error: Error) -> Result<()> {
    FAILURES.with_borrow_mut(|failures| match failures {
        Some(failures) => {
            failures.insert(row as usize, error);
            Ok(())
        }
        None => Err(error),
    })
}

pub(crate) fn call(callee: &Callee, arguments: &[ArrayRef], mask: &BooleanBuffer) -> Result<ArrayRef> {
    let rows: Vec<u32> = FAILURES.with_borrow(|failures| {
        let is_open = |row: &usize| failures.as_ref().is_none_or(|failures| !failures.contains_key(row));
        mask.set_indices().filter(is_open).map(|row| row as u32).collect()
    });
    if rows.is_empty() {
        return Ok(new_null_array(&callee.function.results[0].ty.to_arrow(), mask.len()));
    }
    let (mut parts, mut rest) = (Vec::new(), &rows[..]);
    while !rest.is_empty() {
        let (next, later) = rest.split_at(callee.rows().min(rest.len()));
        call_or_halve(callee, arguments, next, &mut parts)?;
        rest = later;
    }
    let mut values = concat(&Vec::from_iter(parts.iter().map(AsRef::as_ref)))?;
    if rows.len() < mask.len() {
        let mut places = vec![None; mask.len()];
        rows.iter().zip(0..).for_each(|(row, place)| places[*row as usize] = Some(place));
        values = take(&values, &UInt32Array::from(places), None)?;
    }
    drop(parts);
    budget::track(values)
}

fn call_or_halve(callee: &Callee, arguments: &[ArrayRef], rows: &[u32], parts: &mut Vec<ArrayRef>) -> Result<()> {
    let taken = take_arrays(arguments, &UInt32Array::from(rows.to_vec()), None)?;
    let call = v1::FunctionCall {
        arguments: batch::encode(taken, rows.len())?,
        rows: rows.len() as u32,
        ..Default::default()
    };
    let error = match callee.call(call, rows.len(), false) {
        Ok(reply) => {
            parts.push(budget::track(callee.values(&reply, rows.len())?)?);
            return reply
                .failures
                .into_iter()
                .try_for_each(|it| fail(rows[it.index as usize], Error::failed(it.message)));
        }
        Err(error) => error,
    };
    if error.kind() != ErrorKind::TooLarge && !(error.is_about_one_event() && FAILURES.with_borrow(Option::is_some)) {
        return Err(error);
    }
    if let [row] = rows {
        parts.push(new_null_array(&callee.function.results[0].ty.to_arrow(), 1));
        return fail(*row, error);
    }
    rows.chunks(rows.len().div_ceil(2)).try_for_each(|half| call_or_halve(callee, arguments, half, parts))
}
