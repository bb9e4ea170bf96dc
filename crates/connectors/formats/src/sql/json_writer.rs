//! Writes values as JSON, as Flink's format does: decimals are numbers, and timestamps and bytes are text.

use super::json::Style;
use super::scalar::Instants;
use super::{Field, in_column, scalar};
use keystead_connectors::sql::sink::Encode;
use keystead_sql_types::data::{SqlType, Value};
use keystead_stream::{Error, Result};

/// Writes the fields of a row as an object.
pub fn encoder(fields: &[Field], style: Style) -> Encode {
    let member = |field: &Field| {
        let label = format!("{}:", serde_json::Value::from(field.column.name.as_str()));
        let instants = if style.writes_zones { Instants::of(&field.column) } else { Instants::default() };
        field.slot.map(|slot| (label, slot, field.column.clone(), Style { instants, ..style }))
    };
    let members: Vec<_> = fields.iter().filter_map(member).collect();
    Box::new(move |row, out| {
        out.push(b'{');
        for (label, slot, column, style) in
            members.iter().filter(|(_, slot, ..)| !style.omits_nulls || !row[*slot].is_null())
        {
            out.extend_from_slice(label.as_bytes());
            write(out, &row[*slot], &column.ty, *style).map_err(|error| in_column(error, &column.name))?;
            out.push(b',');
        }
        close(out, b'}');
        Ok(())
    })
}

/// Replaces the comma after the last item, if there is one, with a bracket.
fn close(out: &mut Vec<u8>, bracket: u8) {
    out.pop_if(|last| *last == b',');
    out.push(bracket);
}

/// Appends some values as an array.
pub fn write_array<'a>(
    out: &mut Vec<u8>,
    values: impl IntoIterator<Item = (&'a Value, &'a SqlType)>,
    style: Style,
) -> Result<()> {
    out.push(b'[');
    for (value, ty) in values {
        write(out, value, ty, style)?;
        out.push(b',');
    }
    close(out, b']');
    Ok(())
}

/// Appends a value.
pub fn write(out: &mut Vec<u8>, value: &Value, ty: &SqlType, style: Style) -> Result<()> {
    match (value, ty) {
        (Value::Null, _) => out.extend_from_slice(b"null"),
        (Value::Text(text), _) => serde_json::to_writer(out, text)?,
        (Value::List(values), SqlType::Array(element)) => {
            write_array(out, values.iter().zip(std::iter::repeat(&**element)), style)?;
        }
        (Value::List(values), SqlType::Row(fields)) => {
            out.push(b'{');
            let mut style = style;
            for (value, field) in values.iter().zip(fields) {
                if !style.omits_nulls || !value.is_null() {
                    write_member(out, &field.name, value, &field.ty, style)?;
                }
                style.instants = style.instants.after(&field.ty);
            }
            close(out, b'}');
        }
        (Value::List(values), SqlType::Map(..) | SqlType::Multiset(_)) => {
            let [key, element] = ty.entry();
            out.push(b'{');
            for entry in values.as_chunks::<2>().0 {
                if entry[0].is_null() {
                    return Err(Error::failed("JSON cannot hold a map whose key is NULL"));
                }
                let mut name = Vec::new();
                scalar::write(&mut name, &entry[0], key)?;
                style.instants.write_zone(&mut name, key);
                let style = Style { instants: style.instants.after(key), ..style };
                write_member(out, &String::from_utf8_lossy(&name), &entry[1], element, style)?;
            }
            close(out, b'}');
        }
        (Value::Int(micros), SqlType::Timestamp(_)) => {
            quoted(out, |out| {
                scalar::write_timestamp(out, *micros, if style.iso { b'T' } else { b' ' })?;
                style.instants.write_zone(out, ty);
                Ok(())
            })?;
        }
        (Value::Bytes(bytes), _) if style.hex => quoted(out, |out| {
            out.extend_from_slice(b"\\\\x");
            out.extend_from_slice(hex::encode(bytes).as_bytes());
            Ok(())
        })?,
        (Value::Float(number), _) if !number.is_finite() => quoted(out, |out| scalar::write(out, value, ty))?,
        (_, SqlType::Date | SqlType::Time | SqlType::Bytes) => quoted(out, |out| scalar::write(out, value, ty))?,
        _ => scalar::write(out, value, ty)?,
    }
    Ok(())
}

fn write_member(out: &mut Vec<u8>, name: &str, value: &Value, ty: &SqlType, style: Style) -> Result<()> {
    serde_json::to_writer(&mut *out, name)?;
    out.push(b':');
    write(out, value, ty, style)?;
    out.push(b',');
    Ok(())
}

/// Appends text that needs no escapes as a string.
fn quoted(out: &mut Vec<u8>, text: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> Result<()> {
    out.push(b'"');
    text(out)?;
    out.push(b'"');
    Ok(())
}
