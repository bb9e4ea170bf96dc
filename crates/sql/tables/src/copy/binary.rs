//! The format `binary`. A field has the Postgres type that a query gives for its column.

use super::{Record, check_width};
use crate::assign::{convert, in_column, of_text};
use crate::bad;
use bytes::Buf;
use keystead_sql_streaming::data::{Column, SqlType, Value};
use keystead_stream::Result;

const SIGNATURE: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0";
/// Postgres counts from 2000-01-01.
const EPOCH_DAYS: i64 = 10_957;
const DAY_MICROS: i64 = 86_400_000_000;
/// The days from 1970 of the years 0 to 9999.
const DAYS: std::ops::Range<i64> = -719_528..2_932_897;

pub(super) fn header(data: &[u8]) -> Result<Option<(usize, Record)>> {
    if data.iter().zip(SIGNATURE).any(|(a, b)| a != b) {
        return Err(bad("the data lacks the header of the binary format").with_remedy("check FORMAT"));
    }
    // Two bytes of flags that may be ignored, and an extension.
    let mut rest = data.get(SIGNATURE.len() + 2..).unwrap_or_default();
    Ok(field(&mut rest).map(|_| (data.len() - rest.len(), Record::Skipped)))
}

/// `None` if it is incomplete.
fn field<'a>(rest: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match rest.try_get_u32().ok()? {
        u32::MAX => Some(None),
        length => rest.split_off(..length as usize).map(Some),
    }
}

pub(super) fn record(data: &[u8], columns: &[Column]) -> Result<Option<(usize, Record)>> {
    let mut rest = data;
    match rest.try_get_u16() {
        Err(_) => return Ok(None),
        Ok(u16::MAX) => return Ok(Some((2, Record::End))),
        Ok(count) => check_width(count.into(), columns)?,
    }
    let Some(fields) = columns.iter().map(|_| field(&mut rest)).collect::<Option<Vec<_>>>() else { return Ok(None) };
    let read = |(field, column): (_, &Column)| value(field, &column.ty).map_err(|error| in_column(&error, column));
    let row = fields.into_iter().zip(columns).map(read).collect::<Result<_>>()?;
    Ok(Some((data.len() - rest.len(), Record::Row(row))))
}

fn value(field: Option<&[u8]>, ty: &SqlType) -> Result<Value> {
    let Some(mut bytes) = field else { return Ok(Value::Null) };
    let invalid = || bad(format!("the field is no binary {ty}"));
    let (value, from) = match (ty, bytes.len()) {
        (SqlType::Boolean, 1) => return Ok(Value::Bool(bytes[0] != 0)),
        (SqlType::Bytes, _) => return Ok(Value::Bytes(bytes.to_vec())),
        (SqlType::Float, 4) => return Ok(Value::Float(bytes.get_f32().into())),
        (SqlType::Double, 8) => return Ok(Value::Float(bytes.get_f64())),
        (SqlType::Decimal(..), _) => return of_text(&numeric(bytes).ok_or_else(invalid)?, ty),
        (SqlType::Array(element), _) if !element.is_nested() => {
            let items = elements(bytes).ok_or_else(invalid)?.into_iter().map(|item| value(item, element));
            return items.collect::<Result<_>>().map(Value::List);
        }
        _ if ty.is_nested() || *ty == SqlType::String => {
            return of_text(str::from_utf8(bytes).map_err(|_| invalid())?, ty);
        }
        (_, length @ (1 | 2 | 4 | 8)) if ty.is_integer() => (Some(bytes.get_int(length)), SqlType::BigInt),
        (SqlType::Date, 4) => (Some(bytes.get_int(4) + EPOCH_DAYS).filter(|days| DAYS.contains(days)), SqlType::Date),
        (SqlType::Time, 8) => (Some(bytes.get_i64()).filter(|time| (0..DAY_MICROS).contains(time)), SqlType::Time),
        (SqlType::Timestamp(_), 8) => {
            let micros = bytes.get_i64().checked_add(EPOCH_DAYS * DAY_MICROS);
            (micros.filter(|micros| DAYS.contains(&micros.div_euclid(DAY_MICROS))), SqlType::Timestamp(6))
        }
        _ => return Err(invalid()),
    };
    convert(&Value::Int(value.ok_or_else(invalid)?), &from, ty)
}

/// A `numeric` as text. Its digits have the base 10,000, and `weight` is the exponent of the first.
fn numeric(mut bytes: &[u8]) -> Option<String> {
    let mut head = bytes.split_off(..8)?;
    let (count, weight, sign) = (head.get_u16(), head.get_i16(), head.get_u16());
    let digits: Vec<u16> = bytes.as_chunks::<2>().0.iter().map(|digit| u16::from_be_bytes(*digit)).collect();
    if bytes.len() != 2 * usize::from(count) || sign & !0x4000 != 0 || digits.iter().any(|digit| *digit > 9_999) {
        return None;
    }
    let digits: Vec<String> = digits.iter().map(|digit| format!("{digit:04}")).collect();
    let exponent = 4 * (i32::from(weight) + 1 - i32::from(count));
    Some(format!("{}0{}e{exponent}", if sign == 0 { "" } else { "-" }, digits.concat()))
}

/// The fields of an array with at most one dimension.
fn elements(mut bytes: &[u8]) -> Option<Vec<Option<&[u8]>>> {
    let count = match bytes.split_off(..12)?.get_u32() {
        0 => 0,
        1 => bytes.split_off(..8)?.get_u32(),
        _ => return None,
    };
    (0..count).map(|_| field(&mut bytes)).collect::<Option<_>>().filter(|_| bytes.is_empty())
}
