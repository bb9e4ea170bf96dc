//! Predicts what a call of one of DataFusion's functions allocates. A failed allocation would abort the process, so
//! counting afterwards is too late.
//!
//! A result is about as large as the arguments, except for the functions that multiply one argument by another.

use super::weight;
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs};
use keystead_sql_types::budget::size;

const DAY_NANOS: i128 = 86_400_000_000_000;
/// These search a constant without copying it for each row.
const SEARCHES: [&str; 4] = ["array_has", "array_has_any", "contains", "regexp_like"];

/// The bytes that a function adds for one row.
fn multiplier(function: &str) -> Option<fn(&Row<'_>) -> usize> {
    Some(match function {
        // It also builds an index for each element.
        "array_repeat" => |row| row.count(1).saturating_mul(row.bytes(0) + size_of::<u64>()),
        "array_resize" => |row| row.count(1).saturating_mul(row.bytes(2).max(row.null_element_bytes(0))),
        "range" | "generate_series" => |row| row.series_length().saturating_mul(size_of::<i64>()),
        "array_to_string" => |row| (row.bytes(0) / 4).max(row.length(0)).saturating_mul(row.length(1) + row.length(2)),
        "array_replace_all" | "array_replace_n" | "replace" => |row| row.length(0).saturating_mul(row.bytes(2)),
        "regexp_replace" => |row| row.bytes(0).saturating_mul(row.bytes(2)),
        "regexp_match" => |row| row.length(0).saturating_mul(row.groups(1)),
        "arrays_zip" | "concat_ws" => {
            |row| row.arguments.len() * (0..row.arguments.len()).map(|at| row.bytes(at)).max().unwrap_or(0)
        }
        "repeat" => |row| row.count(1).saturating_mul(row.length(0)),
        "lpad" | "rpad" => |row| row.count(1).saturating_mul(size_of::<char>()),
        _ => return None,
    })
}

/// The bytes that a call allocates.
pub(super) fn of_call(function: &str, call: &ScalarFunctionArgs) -> Result<usize> {
    let copies = if SEARCHES.contains(&function) { 1 } else { call.number_rows };
    let copied = call.args.iter().map(|argument| match argument {
        ColumnarValue::Array(array) => size::of_array(array, 0..array.len()),
        ColumnarValue::Scalar(scalar) => weight::of_scalar(scalar).saturating_mul(copies),
    });
    let mut bytes = copied.fold(0, usize::saturating_add);
    if let Some(multiplier) = multiplier(function) {
        let arguments = call.args.iter().map(|argument| argument.to_array(1)).collect::<Result<Vec<_>>>()?;
        let added = (0..call.number_rows).map(|at| multiplier(&Row { arguments: &arguments, at }));
        bytes = added.fold(bytes, usize::saturating_add);
    }
    Ok(bytes)
}

/// The arguments for one row. A constant is an array of one row.
struct Row<'a> {
    arguments: &'a [ArrayRef],
    at: usize,
}

impl Row<'_> {
    fn cell(&self, argument: usize) -> Option<(&ArrayRef, usize)> {
        let array = self.arguments.get(argument)?;
        Some((array, self.at.min(array.len().checked_sub(1)?)))
    }

    fn scalar(&self, argument: usize) -> Option<ScalarValue> {
        self.cell(argument).and_then(|(array, at)| ScalarValue::try_from_array(array, at).ok())
    }

    fn bytes(&self, argument: usize) -> usize {
        self.cell(argument).map_or(0, |(array, at)| size::of_array(array, at..at + 1))
    }

    fn length(&self, argument: usize) -> usize {
        self.cell(argument).map_or(0, |(array, at)| size::length(array, at))
    }

    fn groups(&self, argument: usize) -> usize {
        self.scalar(argument).and_then(|pattern| Some(pattern.try_as_str()??.matches('(').count())).unwrap_or(0)
    }

    fn null_element_bytes(&self, argument: usize) -> usize {
        match self.arguments.get(argument).map(|array| array.data_type()) {
            Some(DataType::List(item) | DataType::LargeList(item)) => {
                size::of_array(&datafusion::arrow::array::new_null_array(item.data_type(), 1), 0..1)
            }
            _ => size_of::<i64>(),
        }
    }

    fn count(&self, argument: usize) -> usize {
        usize::try_from(self.number(argument).unwrap_or(0).max(0)).unwrap_or(usize::MAX)
    }

    /// An integer, or a time or interval in nanoseconds.
    fn number(&self, argument: usize) -> Option<i128> {
        Some(match self.scalar(argument)? {
            ScalarValue::Date32(days) => i128::from(days?) * DAY_NANOS,
            ScalarValue::TimestampSecond(time, _) => i128::from(time?) * 1_000_000_000,
            ScalarValue::TimestampMillisecond(time, _) | ScalarValue::Date64(time) => i128::from(time?) * 1_000_000,
            ScalarValue::TimestampMicrosecond(time, _) => i128::from(time?) * 1_000,
            ScalarValue::TimestampNanosecond(number, _) | ScalarValue::Int64(number) => number?.into(),
            ScalarValue::UInt64(number) => number?.into(),
            ScalarValue::IntervalMonthDayNano(step) => {
                let step = step?;
                let parts = [
                    i128::from(step.months) * 28 * DAY_NANOS,
                    i128::from(step.days) * DAY_NANOS,
                    step.nanoseconds.into(),
                ];
                // Parts with different signs may cancel out.
                let is_mixed = parts.iter().any(|part| *part < 0) && parts.iter().any(|part| *part > 0);
                if is_mixed { 1 } else { parts.iter().sum() }
            }
            other => i64::try_from(other.cast_to(&DataType::Int64).ok()?).ok()?.into(),
        })
    }

    fn series_length(&self) -> usize {
        let length = || match self.arguments.len() {
            1 => self.number(0),
            2 => Some(self.number(1)? - self.number(0)?),
            _ => (self.number(1)? - self.number(0)?).checked_div(self.number(2)?),
        };
        usize::try_from(length().unwrap_or(0).max(0)).unwrap_or(usize::MAX)
    }
}
