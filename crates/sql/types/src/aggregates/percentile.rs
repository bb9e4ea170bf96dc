//! The arithmetic of `PERCENTILE(value, percentage [, frequency])`, wherever its values are kept.

use super::bag::Bag;
use super::call::damaged;
use crate::budget;
use crate::data::text::to_text;
use crate::data::{SqlType, Value};
use keystead_stream::{Error, Result};

/// How often a row counts.
pub fn frequency(row: &[Value], columns: &[usize]) -> i64 {
    columns.get(2).map_or(1, |column| row[*column].as_int().unwrap_or(0).max(0))
}

/// The one percentage, or those of an array.
pub fn percentages(argument: &Value) -> Result<Vec<f64>> {
    let all = if let Value::List(all) = argument { all } else { std::slice::from_ref(argument) };
    let checked = |value: &Value| match value {
        Value::Float(share) if (0.0..=1.0).contains(share) => Ok(*share),
        _ => Err(Error::failed(format!("PERCENTILE cannot have the percentage {}", to_text(value, &SqlType::Double)))
            .with_remedy("use a number from 0 to 1, such as 0.95")),
    };
    all.iter().map(checked).collect()
}

pub fn overflow() -> Error {
    Error::failed("the frequencies of PERCENTILE overflow BIGINT").with_remedy("divide them by a constant")
}

/// The result over `total` values. `value_at` gets the index of a percentage and a rank from 0.
pub fn result(argument: &Value, total: i64, mut value_at: impl FnMut(usize, i64) -> Result<Value>) -> Result<Value> {
    if total == 0 {
        return Ok(Value::Null);
    }
    let mut results = Vec::new();
    for (index, share) in percentages(argument)?.into_iter().enumerate() {
        let position = share * (total - 1) as f64;
        let (lower, upper) = (position.floor(), position.ceil());
        let mut number_at = |rank: f64| match value_at(index, (rank as i64).min(total - 1))? {
            Value::Float(number) => Ok(number),
            _ => Err(damaged()),
        };
        let (low, high) = (number_at(lower)?, number_at(upper)?);
        let is_exact = low.total_cmp(&high).is_eq();
        results.push(Value::Float(if is_exact { low } else { (upper - position) * low + (position - lower) * high }));
    }
    Ok(match argument {
        Value::List(_) if !results.is_empty() => Value::List(results),
        _ => results.pop().unwrap_or_default(),
    })
}

pub(super) fn of_bag(bag: &Bag) -> Result<Value> {
    budget::check()?;
    let total = bag.counts().try_fold(0_i64, |total, (_, count)| total.checked_add(count)).ok_or_else(overflow)?;
    // Rising ranks take one pass.
    let (mut rest, mut below) = (bag.counts().peekable(), 0);
    result(&bag.parameter, total, |_, rank| {
        if rank < below {
            (rest, below) = (bag.counts().peekable(), 0);
        }
        while let Some((_, count)) = rest.next_if(|(_, count)| below + count <= rank) {
            below += count;
        }
        rest.peek().map(|(value, _)| (*value).clone()).ok_or_else(damaged)
    })
}
