//! The bytes that a copy of a value or of some Arrow rows takes. Shared buffers count for each use.

use crate::data::Value;
use crate::expr::Expr;
use arrow::array::{Array, ArrayRef, AsArray, OffsetSizeTrait};
use arrow::datatypes::DataType;
use std::ops::Range;

/// The bytes that a value owns.
#[inline]
pub fn of_value(value: &Value) -> usize {
    match value {
        Value::Text(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::List(parts) => of_list(parts),
        _ => 0,
    }
}

/// The memory of a row.
pub fn of_row(row: &[Value]) -> usize {
    size_of_val(row) + row.iter().map(of_value).sum::<usize>()
}

fn of_list(parts: &[Value]) -> usize {
    let mut bytes = size_of_val(parts);
    for part in parts {
        bytes += of_value(part);
    }
    bytes
}

/// Whether the expressions stay small when each column is replaced by its definition.
pub fn can_inline<'a>(exprs: impl IntoIterator<Item = &'a Expr>, definitions: &[Expr]) -> bool {
    const MAX_INLINED_BYTES: usize = 8 << 20;
    fn of_expr(expr: &Expr, columns: &[usize]) -> usize {
        match expr {
            Expr::Column(at) => columns.get(*at).copied().unwrap_or(0),
            Expr::Literal(value, _) => of_value(value),
            Expr::Call(_, arguments, _) => {
                arguments.iter().map(|each| size_of::<Expr>() + of_expr(each, columns)).sum()
            }
        }
    }
    let columns: Vec<usize> = definitions.iter().map(|definition| of_expr(definition, &[])).collect();
    exprs.into_iter().map(|expr| of_expr(expr, &columns)).sum::<usize>() <= MAX_INLINED_BYTES
}

/// The bytes of some rows of an array.
pub fn of_array(array: &dyn Array, rows: Range<usize>) -> usize {
    measure(array, rows, 1)
}

/// The bytes of some rows once they are [`Value`]s.
pub fn as_values(array: &dyn Array, rows: Range<usize>) -> usize {
    measure(array, rows, size_of::<Value>())
}

/// The bytes of some rows of several columns.
pub fn of_rows(columns: &[ArrayRef], rows: Range<usize>) -> usize {
    columns.iter().map(|column| of_array(column, rows.clone())).sum()
}

/// The bytes of the largest row.
pub fn of_widest_row(columns: &[ArrayRef]) -> usize {
    let is_fixed =
        columns.iter().all(|column| column.data_type().is_primitive() || *column.data_type() == DataType::Boolean);
    let rows = columns.first().map_or(0, |column| if is_fixed { column.len().min(1) } else { column.len() });
    (0..rows).map(|row| of_rows(columns, row..row + 1)).max().unwrap_or(0)
}

/// The sum of each column's largest cell. It is at least [`of_widest_row`], and quicker to find.
pub fn of_widest_cells(columns: &[ArrayRef]) -> usize {
    let widest = |column: &ArrayRef| match column.as_string_opt::<i32>() {
        Some(texts) => size_of::<i32>() + texts.offsets().lengths().max().unwrap_or(0),
        None => of_widest_row(std::slice::from_ref(column)),
    };
    columns.iter().map(widest).sum()
}

/// The elements of a list, or the bytes of a string. Anything else has none.
pub fn length(array: &dyn Array, row: usize) -> usize {
    content(array, row..row + 1).1.len()
}

/// Where the elements or bytes of some rows are, with the array that holds the elements.
fn content(array: &dyn Array, rows: Range<usize>) -> (Option<&dyn Array>, Range<usize>) {
    fn span<O: OffsetSizeTrait>(offsets: &[O], rows: Range<usize>) -> Range<usize> {
        offsets[rows.start].as_usize()..offsets[rows.end].as_usize()
    }
    // The low bits of a view are its length.
    let viewed = |views: &[u128]| 0..views.iter().map(|view| *view as u32 as usize).sum();
    match array.data_type() {
        DataType::Utf8 => (None, span(array.as_string::<i32>().offsets(), rows)),
        DataType::LargeUtf8 => (None, span(array.as_string::<i64>().offsets(), rows)),
        DataType::Binary => (None, span(array.as_binary::<i32>().offsets(), rows)),
        DataType::LargeBinary => (None, span(array.as_binary::<i64>().offsets(), rows)),
        DataType::Utf8View => (None, viewed(&array.as_string_view().views()[rows])),
        DataType::BinaryView => (None, viewed(&array.as_binary_view().views()[rows])),
        DataType::FixedSizeBinary(width) => (None, 0..rows.len() * *width as usize),
        DataType::List(_) => (Some(array.as_list::<i32>().values()), span(array.as_list::<i32>().offsets(), rows)),
        DataType::LargeList(_) => (Some(array.as_list::<i64>().values()), span(array.as_list::<i64>().offsets(), rows)),
        DataType::Map(..) => (Some(array.as_map().entries()), span(array.as_map().offsets(), rows)),
        DataType::FixedSizeList(_, width) => {
            (Some(array.as_fixed_size_list().values()), rows.start * *width as usize..rows.end * *width as usize)
        }
        _ => (None, 0..0),
    }
}

/// `least` is the size of the smallest cell.
fn measure(array: &dyn Array, rows: Range<usize>, least: usize) -> usize {
    let cells = rows.len() * array.data_type().primitive_width().unwrap_or(size_of::<i32>()).max(least);
    let inner = match (array.as_struct_opt(), content(array, rows.clone())) {
        (Some(fields), _) => fields.columns().iter().map(|field| measure(field, rows.clone(), least)).sum(),
        (_, (Some(elements), range)) => measure(elements, range, least),
        (_, (None, bytes)) => bytes.len(),
    };
    cells + inner
}
