//! Writes rows as CSV.

use super::csv::Dialect;
use super::{Field, in_column, scalar};
use crate::data::{SqlType, Value};
use keystead_connectors::text::is_formula;
use keystead_stream::{Error, Result};

/// Appends a row, without a line break.
pub(super) fn write_row(out: &mut Vec<u8>, row: &[Value], fields: &[Field], dialect: &Dialect) -> Result<()> {
    let first = out.len();
    for (at, Field { column, slot }) in fields.iter().enumerate() {
        out.extend((at > 0).then_some(dialect.delimiter));
        let (start, value) = (out.len(), slot.map_or(&Value::Null, |slot| &row[slot]));
        write_value(out, value, &column.ty, dialect)
            .and_then(|()| close_cell(out, start, matches!(value, Value::Text(_) | Value::List(_)), dialect))
            .map_err(|error| in_column(error, &column.name))?;
    }
    // Readers skip an empty line.
    if out.len() == first {
        out.extend(dialect.quote.into_iter().flat_map(|quote| [quote; 2]));
    }
    Ok(())
}

/// The line with the names of the columns, if it is wanted.
pub(super) fn header(fields: &[Field], dialect: &Dialect) -> Vec<u8> {
    let mut line = Vec::new();
    for field in fields.iter().filter(|_| dialect.writes_header) {
        let start = line.len();
        line.extend_from_slice(field.column.name.as_bytes());
        // Without quotes, a name is written as it is.
        let _ = close_cell(&mut line, start, true, dialect);
        line.push(dialect.delimiter);
    }
    if let Some(last) = line.last_mut() {
        *last = b'\n';
    }
    line
}

fn write_value(out: &mut Vec<u8>, value: &Value, ty: &SqlType, dialect: &Dialect) -> Result<()> {
    match value {
        Value::Null => out.extend_from_slice(dialect.null.as_deref().unwrap_or_default().as_bytes()),
        Value::List(values) => {
            for (at, value) in values.iter().enumerate() {
                let ty = match ty {
                    SqlType::Array(element) => element,
                    SqlType::Row(fields) => &fields[at].ty,
                    other => other,
                };
                out.extend((at > 0).then_some(dialect.element_delimiter));
                let start = out.len();
                write_value(out, value, ty, dialect)?;
                if out[start..].contains(&dialect.element_delimiter) {
                    return Err(Error::failed("an element contains the delimiter of elements")
                        .with_remedy("choose another 'csv.array-element-delimiter', or the format 'json'"));
                }
            }
        }
        _ => scalar::write(out, value, ty)?,
    }
    Ok(())
}

/// Quotes the cell that begins at `start` if it needs that, and keeps a spreadsheet from evaluating text.
fn close_cell(out: &mut Vec<u8>, start: usize, is_text: bool, dialect: &Dialect) -> Result<()> {
    if is_text && dialect.escapes_formulas && str::from_utf8(&out[start..]).is_ok_and(is_formula) {
        out.insert(start, b'\'');
    }
    // A spreadsheet may also split at a semicolon or tab, and evaluate what follows.
    let may_split = |byte: u8| dialect.escapes_formulas && dialect.quote.is_some() && matches!(byte, b';' | b'\t');
    let ends_cell = |byte: u8| byte == dialect.delimiter || matches!(byte, b'\r' | b'\n');
    let is_mark = |byte: u8| Some(byte) == dialect.quote || Some(byte) == dialect.escape;
    let is_comment = dialect.quote.is_some() && out.get(start) == Some(&b'#');
    if !is_comment && !out[start..].iter().any(|byte| ends_cell(*byte) || is_mark(*byte) || may_split(*byte)) {
        return Ok(());
    }
    let text = out.split_off(start);
    out.extend(dialect.quote);
    for byte in text {
        if is_mark(byte) {
            out.push(byte);
        } else if ends_cell(byte) && dialect.quote.is_none() {
            out.push(dialect.escape.ok_or_else(|| {
                Error::failed("a value contains the delimiter or a line break, and quotes are disabled")
                    .with_remedy("allow quotes, or set 'csv.escape-character'")
            })?);
        }
        out.push(byte);
    }
    out.extend(dialect.quote);
    Ok(())
}
