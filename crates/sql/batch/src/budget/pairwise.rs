//! Hands long arguments of DataFusion's quadratic functions to [`pairwise`].

use super::carry;
use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::arrow::compute::{cast, concat};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs};
use keystead_sql_types::budget::size;
use keystead_sql_types::functions::pairwise;

/// For one row. A batch of such rows ends soon enough.
const MAX_UNCHECKED_PAIRS: usize = 1 << 16;

/// The result of a call, or `None` if it is left to DataFusion.
pub(super) fn evaluate(function: &str, call: &ScalarFunctionArgs) -> Result<Option<ColumnarValue>> {
    let (Some(kernel), [first, second]) = (pairwise::kernel(function), &call.args[..]) else { return Ok(None) };
    let constants = call.args.iter().filter(|argument| matches!(argument, ColumnarValue::Scalar(_))).count();
    // It hashes a constant.
    if function == "array_has_any" && constants > 0 {
        return Ok(None);
    }
    // A constant is an array of one row.
    let (first, second) = (first.to_array(1)?, second.to_array(1)?);
    let cell = |array: &ArrayRef, row: usize| row.min(array.len() - 1);
    let length = |array: &ArrayRef, row| size::length(array, cell(array, row));
    let rows = 0..if constants == 2 { 1 } else { call.number_rows };
    if rows.clone().all(|row| length(&first, row).saturating_mul(length(&second, row)) <= MAX_UNCHECKED_PAIRS) {
        return Ok(None);
    }
    let result = |row| carry(kernel(&first.slice(cell(&first, row), 1), &second.slice(cell(&second, row), 1)));
    let results = rows.map(result).collect::<Result<Vec<_>>>()?;
    let results = cast(&concat(&results.iter().map(AsRef::as_ref).collect::<Vec<_>>())?, call.return_type())?;
    Ok(Some(match constants {
        2 => ColumnarValue::Scalar(ScalarValue::try_from_array(&results, 0)?),
        _ => ColumnarValue::Array(results),
    }))
}
