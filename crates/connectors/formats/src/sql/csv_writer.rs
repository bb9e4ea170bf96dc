//! Writes rows as CSV.

use super::csv::Dialect;
use super::scalar::Instants;
use super::{Field, in_column, scalar};
use crate::DecimalMark;
use crate::csv::Unwritable;
use keystead_sql_types::data::{SqlType, Value};
use keystead_stream::{Error, Result};

/// Appends a row, without a line break.
pub(super) fn write_row(out: &mut Vec<u8>, row: &[Value], fields: &[Field], dialect: &Dialect) -> Result<()> {
    let first = out.len();
    for (at, Field { column, slot }) in fields.iter().enumerate() {
        out.extend((at > 0).then_some(dialect.syntax.delimiter));
        let (start, value) = (out.len(), slot.map_or(&Value::Null, |slot| &row[slot]));
        write_value(out, value, &column.ty, Instants::of(column), dialect)
            .map_err(|error| in_column(error, &column.name))?;
        if dialect.decimal == Some(DecimalMark::Comma) && column.ty.is_numeric() && !value.is_null() {
            out[start..].iter_mut().filter(|byte| **byte == b'.').for_each(|byte| *byte = b',');
        }
        close_cell(out, start, matches!(value, Value::Text(_) | Value::List(_)), dialect)
            .map_err(|error| in_column(error, &column.name))?;
        if dialect.has_bare_nulls && out.len() == start {
            if !value.is_null() {
                dialect.syntax.close_record(out, start);
            } else if fields.len() == 1 && can_be_empty(&column.ty) {
                // Readers skip an empty line, and two quotes are the empty value.
                return Err(in_column(needs_null_literal("the only column"), &column.name));
            }
        }
    }
    dialect.syntax.close_record(out, first);
    Ok(())
}

/// The line with the names of the columns, if it is wanted.
pub(super) fn header(fields: &[Field], dialect: &Dialect) -> Vec<u8> {
    let mut line = Vec::new();
    for field in fields.iter().filter(|_| dialect.writes_header) {
        let start = line.len();
        line.extend_from_slice(field.column.name.as_bytes());
        // Without quotes and escapes, a name is cut at a delimiter.
        let _ = close_cell(&mut line, start, true, dialect);
        line.push(dialect.syntax.delimiter);
    }
    if let Some(last) = line.last_mut() {
        *last = b'\n';
    }
    line
}

fn write_value(
    out: &mut Vec<u8>,
    value: &Value,
    ty: &SqlType,
    mut instants: Instants,
    dialect: &Dialect,
) -> Result<()> {
    match value {
        Value::Null => out.extend_from_slice(dialect.null.as_deref().unwrap_or_default().as_bytes()),
        Value::List(values) => {
            let is_row = matches!(ty, SqlType::Row(_));
            for (at, value) in values.iter().enumerate() {
                let ty = match ty {
                    SqlType::Array(element) => element,
                    SqlType::Row(fields) => &fields[at].ty,
                    other => other,
                };
                if dialect.has_bare_nulls && value.is_null() && (values.len() == 1 || can_be_empty(ty)) {
                    return Err(needs_null_literal("this element"));
                }
                out.extend((at > 0).then_some(dialect.element_delimiter));
                let start = out.len();
                write_value(out, value, ty, instants, dialect)?;
                if is_row {
                    instants = instants.after(ty);
                }
                if out[start..].contains(&dialect.element_delimiter) {
                    return Err(Error::failed("an element contains the delimiter of elements")
                        .with_remedy("choose another 'csv.array-element-delimiter', or the format 'json'"));
                }
            }
        }
        _ => {
            scalar::write(out, value, ty)?;
            instants.write_zone(out, ty);
        }
    }
    Ok(())
}

fn can_be_empty(ty: &SqlType) -> bool {
    matches!(ty, SqlType::String | SqlType::Bytes | SqlType::Array(_))
}

fn needs_null_literal(place: &str) -> Error {
    Error::failed(format!("CSV cannot tell NULL from an empty value in {place}"))
        .with_remedy("set 'csv.null-literal', or use the format 'json'")
}

fn close_cell(out: &mut Vec<u8>, start: usize, is_text: bool, dialect: &Dialect) -> Result<()> {
    dialect.style.close_cell(dialect.syntax, out, start, is_text).map_err(|Unwritable| {
        Error::failed("a value contains the delimiter or a line break, and quotes are disabled")
            .with_remedy("allow quotes, or set 'csv.escape-character'")
    })
}
