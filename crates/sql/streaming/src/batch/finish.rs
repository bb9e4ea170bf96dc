//! Computes aggregates from the merged partial aggregates of all partitions.

use crate::data::arrow::{to_array, to_values};
use crate::data::{SqlType, Value, decimal};
use arrow::array::ArrayRef;
use keystead_stream::{Error, Result};

/// An aggregate whose merged values are not yet its result.
#[derive(Clone, Copy)]
pub enum Finish {
    /// From a count.
    Count,
    /// From a sum.
    Sum,
    /// From a sum and a count.
    Avg,
}

impl Finish {
    /// The results, of type `ty`, from merged values whose sum has this scale.
    pub fn apply(self, merged: &[ArrayRef], scale: i8, ty: &SqlType) -> Result<ArrayRef> {
        let columns = merged.iter().map(to_values).collect::<Result<Vec<_>>>()?;
        let overflow = |name: &str| {
            Error::failed(format!("{name} overflows {ty}")).with_remedy("cast its argument to a larger type")
        };
        let count = |column: usize, at: usize| columns[column][at].as_int().unwrap_or(0);
        let result = |at: usize| match self {
            Finish::Count => Ok(Value::Int(count(0, at))),
            Finish::Sum => quotient(&columns[0][at], scale, 1, ty).ok_or_else(|| overflow("SUM")),
            Finish::Avg => quotient(&columns[0][at], scale, count(1, at), ty).ok_or_else(|| overflow("AVG")),
        };
        let values = (0..columns.first().map_or(0, Vec::len)).map(result).collect::<Result<Vec<_>>>()?;
        to_array(ty, values.iter())
    }
}

/// A sum divided by a count, as a value of this type. `None` is an overflow.
fn quotient(sum: &Value, scale: i8, count: i64, ty: &SqlType) -> Option<Value> {
    let bits = match (sum, ty) {
        (Value::Null, _) => return Some(Value::Null),
        (Value::Float(sum), _) => return Some(Value::Float(sum / count as f64)),
        (Value::Decimal(sum), SqlType::Decimal(precision, to)) => {
            return decimal::divide(*sum, scale, count.into(), 0, *precision, *to).map(Value::Decimal);
        }
        (_, SqlType::TinyInt) => 8,
        (_, SqlType::SmallInt) => 16,
        (_, SqlType::Int) => 32,
        _ => 64,
    };
    let Value::Decimal(sum) = sum else { return None };
    let quotient = sum.checked_div(count.into())?;
    (-(1 << (bits - 1))..1 << (bits - 1)).contains(&quotient).then_some(Value::Int(quotient as i64))
}
