//! The stored encodings of values: a compact one for rows, and one for keys whose bytes sort like the values.
//!
//! In both, a value is a tag byte and its content, and a row is its values in order.

use super::value::{Row, Value, canonical};
use keystead_stream::engine::varint;
use keystead_stream::{Error, ErrorKind, Result};

const NULL: u8 = 0;
const FALSE: u8 = 1;
const TRUE: u8 = 2;
const INT: u8 = 3;
const FLOAT: u8 = 4;
const DECIMAL: u8 = 5;
const TEXT: u8 = 6;
const BYTES: u8 = 7;
const LIST: u8 = 8;
/// Marks a `NULL` that sorts last.
const LAST: u8 = 0xFF;
/// Deeper lists are damage: the parser refuses such types.
const MAX_DEPTH: usize = 64;

/// Appends a row.
#[inline]
pub fn put_row(out: &mut Vec<u8>, row: &[Value]) {
    for value in row {
        // `put_value` is recursive, and so is not inlined.
        if let Value::Int(number) = value { put_int(out, *number) } else { put_value(out, value) }
    }
}

/// The same for equal rows.
pub fn hash_row(row: &[Value]) -> [u8; 16] {
    let mut canonical = Vec::new();
    row.iter().for_each(|value| put_key(&mut canonical, value));
    xxhash_rust::xxh3::xxh3_128(&canonical).to_be_bytes()
}

/// Appends a value.
#[inline]
pub fn put_value(out: &mut Vec<u8>, value: &Value) {
    match value {
        Value::Null => out.push(NULL),
        Value::Bool(value) => put_bool(out, *value),
        Value::Int(value) => put_int(out, *value),
        Value::Float(value) => {
            out.push(FLOAT);
            out.extend_from_slice(&value.to_le_bytes());
        }
        Value::Decimal(value) => {
            out.push(DECIMAL);
            let low = *value as i64;
            varint::put_signed(out, low);
            varint::put_signed(out, (value.wrapping_sub(low.into()) >> 64) as i64);
        }
        Value::Text(value) => put_text(out, value),
        Value::Bytes(value) => {
            out.push(BYTES);
            varint::put_bytes(out, value);
        }
        Value::List(values) => {
            out.push(LIST);
            varint::put(out, values.len() as u64);
            put_row(out, values);
        }
    }
}

/// Appends one column of a key. Equal values have equal bytes, and [`read_row`] decodes a key.
#[inline]
pub fn put_key(out: &mut Vec<u8>, value: &Value) {
    match value {
        Value::Float(value) => put_value(out, &Value::Float(canonical(*value))),
        Value::List(values) => {
            out.push(LIST);
            varint::put(out, values.len() as u64);
            values.iter().for_each(|value| put_key(out, value));
        }
        other => put_value(out, other),
    }
}

#[inline]
pub(crate) fn put_bool(out: &mut Vec<u8>, value: bool) {
    out.push(if value { TRUE } else { FALSE });
}

/// Appends an `Int`.
#[inline]
pub fn put_int(out: &mut Vec<u8>, value: i64) {
    out.push(INT);
    varint::put_signed(out, value);
}

/// Appends a `Text`.
#[inline]
pub(crate) fn put_text(out: &mut Vec<u8>, value: &str) {
    out.push(TEXT);
    varint::put_bytes(out, value.as_bytes());
}

/// Decodes all of `bytes` and appends the values to `row`.
#[inline]
pub fn read_row(mut bytes: &[u8], row: &mut Row) -> Result<()> {
    while !bytes.is_empty() {
        row.push(take_value(&mut bytes)?);
    }
    Ok(())
}

/// Decodes `bytes` over at most these columns of `row`, whose strings are reused. Returns where the values end, and
/// leaves later ones in place.
pub fn load_columns(mut bytes: &[u8], row: &mut Row, columns: std::ops::Range<usize>) -> Result<usize> {
    let mut at = columns.start;
    while let [tag, rest @ ..] = bytes
        && at < columns.end
    {
        match (*tag, row.get_mut(at)) {
            (INT, Some(value)) => {
                bytes = rest;
                value.set_int(varint::take_signed(&mut bytes).ok_or_else(damaged)?);
            }
            (TEXT, Some(value)) => {
                bytes = rest;
                let text = varint::take_bytes(&mut bytes).ok_or_else(damaged)?;
                // Comparing is cheaper than validating, and a join reads one partner many times.
                if !matches!(value, Value::Text(last) if last.as_bytes() == text) {
                    value.set_text(str::from_utf8(text).map_err(|_| damaged())?);
                }
            }
            (FALSE | TRUE, Some(Value::Bool(value))) => (*value, bytes) = (*tag == TRUE, rest),
            (_, Some(value)) => *value = take_value(&mut bytes)?,
            (_, None) => row.push(take_value(&mut bytes)?),
        }
        at += 1;
    }
    Ok(at)
}

#[cold]
fn damaged() -> Error {
    Error::new(ErrorKind::Fatal, "a SQL row is damaged")
}

/// Decodes the next value.
#[inline]
pub fn take_value(bytes: &mut &[u8]) -> Result<Value> {
    if let [INT, rest @ ..] = *bytes {
        *bytes = rest;
        return varint::take_signed(bytes).map(Value::Int).ok_or_else(damaged);
    }
    take(bytes, 0).ok_or_else(damaged)
}

fn take(bytes: &mut &[u8], depth: usize) -> Option<Value> {
    Some(match *bytes.split_off_first()? {
        NULL => Value::Null,
        FALSE => Value::Bool(false),
        TRUE => Value::Bool(true),
        INT => Value::Int(varint::take_signed(bytes)?),
        FLOAT => Value::Float(f64::from_le_bytes(bytes.split_off(..8)?.try_into().ok()?)),
        DECIMAL => {
            let (low, high) = (varint::take_signed(bytes)?, varint::take_signed(bytes)?);
            Value::Decimal((i128::from(high) << 64).wrapping_add(low.into()))
        }
        TEXT => Value::Text(str::from_utf8(varint::take_bytes(bytes)?).ok()?.to_owned()),
        BYTES => Value::Bytes(varint::take_bytes(bytes)?.to_vec()),
        LIST if depth < MAX_DEPTH => {
            Value::List((0..varint::take(bytes)?).map(|_| take(bytes, depth + 1)).collect::<Option<_>>()?)
        }
        _ => return None,
    })
}

/// Appends a value so that encodings compare as the values do. No encoding is a prefix of another.
pub fn put_sortable(out: &mut Vec<u8>, value: &Value, descending: bool, nulls_first: bool) {
    if value.is_null() {
        return out.push(if nulls_first { NULL } else { LAST });
    }
    let start = out.len();
    put_ascending(out, value);
    if descending {
        out[start..].iter_mut().for_each(|byte| *byte = !*byte);
    }
}

fn put_ascending(out: &mut Vec<u8>, value: &Value) {
    let mut tagged = |tag: u8, bytes: &[u8]| {
        out.push(tag);
        out.extend_from_slice(bytes);
    };
    match value {
        Value::Null | Value::Bool(_) => put_value(out, value),
        Value::Int(value) => tagged(INT, &(value ^ i64::MIN).to_be_bytes()),
        Value::Decimal(value) => tagged(DECIMAL, &(value ^ i128::MIN).to_be_bytes()),
        Value::Float(value) => {
            let bits = canonical(*value).to_bits().cast_signed();
            tagged(FLOAT, &(if bits < 0 { !bits } else { bits ^ i64::MIN }).to_be_bytes());
        }
        Value::Text(value) => put_escaped(out, TEXT, value.as_bytes()),
        Value::Bytes(value) => put_escaped(out, BYTES, value),
        Value::List(values) => {
            out.push(LIST);
            for value in values {
                out.push(1);
                put_ascending(out, value);
            }
            out.push(0);
        }
    }
}

fn put_escaped(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    out.push(tag);
    for byte in bytes {
        out.push(*byte);
        if *byte == 0 {
            out.push(0xFF);
        }
    }
    out.extend_from_slice(&[0, 0]);
}
