//! The format `raw`: a message is the value of a single column, as text, bytes or a binary number.

use super::columns::Columns;
use super::{Field, bad, in_column};
use keystead_connectors::sql::Table;
use keystead_sql_types::data::{SqlType, Value};
use keystead_stream::Result;

pub(super) const OPTIONS: [&str; 2] = ["charset", "endianness"];

/// Checks the options and the column. Returns whether numbers are little-endian.
pub(super) fn check(table: &Table, prefix: &str, fields: &[Field]) -> Result<bool> {
    let fits = |ty: &SqlType| width(ty).is_some() || matches!(ty, SqlType::String | SqlType::Bytes);
    if !matches!(fields, [field] if fits(&field.column.ty)) {
        return Err(table
            .invalid("the format 'raw' takes one column of type STRING, BYTES, BOOLEAN, an integer or a float")
            .with_remedy("use the format 'json' or 'csv'"));
    }
    table.choice(&format!("{prefix}charset"), &["UTF-8"])?;
    Ok(table.choice(&format!("{prefix}endianness"), &["big-endian", "little-endian"])? == Some("little-endian"))
}

fn width(ty: &SqlType) -> Option<usize> {
    match ty {
        SqlType::Boolean | SqlType::TinyInt => Some(1),
        SqlType::SmallInt => Some(2),
        SqlType::Int | SqlType::Float => Some(4),
        SqlType::BigInt | SqlType::Double => Some(8),
        _ => None,
    }
}

pub(super) fn read(message: &[u8], out: &mut Columns, slot: usize, little_endian: bool) -> Result<()> {
    let builder = &mut out.builders[slot];
    let (name, ty) = (&builder.column.name, &builder.column.ty);
    let value = match width(ty) {
        None if *ty == SqlType::Bytes => Value::Bytes(message.to_vec()),
        None => {
            let text = str::from_utf8(message).map_err(|_| in_column(bad("the text is not UTF-8"), name))?;
            builder.push_text(text);
            return Ok(());
        }
        Some(width) if width != message.len() => {
            return Err(in_column(bad(format!("a raw {ty} has {width} bytes, not {}", message.len())), name));
        }
        Some(width) => {
            let shift = |bits: u64, byte: &u8| bits << 8 | u64::from(*byte);
            let bits = if little_endian { message.iter().rfold(0, shift) } else { message.iter().fold(0, shift) };
            match ty {
                SqlType::Boolean => Value::Bool(bits != 0),
                SqlType::Float => Value::Float(f32::from_bits(bits as u32).into()),
                SqlType::Double => Value::Float(f64::from_bits(bits)),
                _ => Value::Int((bits << (64 - 8 * width)).cast_signed() >> (64 - 8 * width)),
            }
        }
    };
    builder.push(value);
    Ok(())
}

/// Appends the value of the only field; nothing for `NULL`.
pub(super) fn write(out: &mut Vec<u8>, row: &[Value], fields: &[Field], little_endian: bool) -> Result<()> {
    let [Field { column, slot: Some(slot) }] = fields else { return Ok(()) };
    let bits = match (&row[*slot], &column.ty) {
        (Value::Bool(value), _) => u64::from(*value),
        (Value::Int(number), _) => number.cast_unsigned(),
        (Value::Float(number), SqlType::Float) => (*number as f32).to_bits().into(),
        (Value::Float(number), _) => number.to_bits(),
        (other, _) => {
            match other {
                Value::Text(text) => out.extend_from_slice(text.as_bytes()),
                Value::Bytes(bytes) => out.extend_from_slice(bytes),
                _ => {}
            }
            return Ok(());
        }
    };
    let bytes = bits.to_le_bytes().into_iter().take(width(&column.ty).unwrap_or(8));
    if little_endian {
        out.extend(bytes)
    } else {
        out.extend(bytes.rev())
    }
    Ok(())
}
