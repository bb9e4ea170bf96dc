//! Values as JSON, for results. Nothing is lost: decimals and numbers that are not finite are strings.

use super::text::{parse_text, part_type, quoted, to_text};
use super::{Column, SqlType, Value, calendar};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use keystead_stream::{Error, ErrorKind, Result};
use serde::Serialize;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// Appends a value. Times are text, bytes are base64, and a map is an object if its keys are strings, else an array of
/// its keys and values, alternating.
pub fn write_json(out: &mut Vec<u8>, value: &Value, ty: &SqlType) {
    match (value, ty) {
        (Value::Null, _) => out.extend_from_slice(b"null"),
        (Value::Bool(value), _) => put(out, value),
        (Value::Int(micros), SqlType::Timestamp(_)) => {
            let mut text = String::with_capacity(26);
            calendar::write_timestamp(&mut text, *micros, ' ', if micros % 1_000 == 0 { 3 } else { 6 });
            put(out, &text);
        }
        (Value::Int(number), ty) if ty.is_integer() => put(out, number),
        (Value::Float(number), SqlType::Float) if number.is_finite() => put(out, &(*number as f32)),
        (Value::Float(number), _) if number.is_finite() => put(out, number),
        (Value::Text(text), _) => put(out, text),
        (Value::Bytes(bytes), _) => put(out, &BASE64_STANDARD.encode(bytes)),
        (Value::List(values), SqlType::Row(fields)) => write_object(out, values, fields),
        (Value::List(values), _) => {
            let has_text_keys = || values.iter().step_by(2).all(|key| matches!(key, Value::Text(_)));
            let is_object = *ty.entry()[0] == SqlType::String && has_text_keys();
            out.push(if is_object { b'{' } else { b'[' });
            for (at, value) in values.iter().enumerate() {
                if at > 0 {
                    out.push(if is_object && at % 2 == 1 { b':' } else { b',' });
                }
                write_json(out, value, part_type(ty, at));
            }
            out.push(if is_object { b'}' } else { b']' });
        }
        _ => put(out, &to_text(value, ty)),
    }
}

/// Appends a row as an object with the names of its columns.
pub fn write_object(out: &mut Vec<u8>, row: &[Value], columns: &[Column]) {
    out.push(b'{');
    for (at, (value, column)) in row.iter().zip(columns).enumerate() {
        if at > 0 {
            out.push(b',');
        }
        put(out, &column.name);
        out.push(b':');
        write_json(out, value, &column.ty);
    }
    out.push(b'}');
}

/// Appends a scalar, which cannot fail.
fn put(out: &mut Vec<u8>, scalar: &impl Serialize) {
    let _ = serde_json::to_writer(out, scalar);
}

/// Valid JSON without blanks between its tokens, and without escapes that its strings do not need.
pub(crate) fn minified(json: &str) -> Cow<'_, str> {
    if !json.bytes().any(|byte| byte <= b' ' || byte == b'\\') {
        return Cow::Borrowed(json);
    }
    let (mut out, mut rest) = (String::with_capacity(json.len()), json);
    loop {
        let (before, after) = rest.split_at(rest.find('"').unwrap_or(rest.len()));
        out.extend(before.split_ascii_whitespace());
        let Some(Ok(string)) = serde_json::Deserializer::from_str(after).into_iter::<&RawValue>().next() else {
            return Cow::Owned(out + after);
        };
        let string = string.get();
        let rewritten = || serde_json::to_string(&serde_json::from_str::<String>(string).ok()?).ok();
        out.push_str(string.contains('\\').then(rewritten).flatten().as_deref().unwrap_or(string));
        rest = &after[string.len()..];
    }
}

/// Reads what [`write_json`] writes. A number or boolean may also be a string, and a decimal a number.
pub fn parse_json(json: &str, ty: &SqlType) -> Result<Value> {
    let invalid = || Error::new(ErrorKind::BadInput, format!("the JSON {} is not a valid {ty}", quoted(json)));
    let json = json.trim_ascii();
    let object = || serde_json::from_str::<BTreeMap<String, &RawValue>>(json).map_err(|_| invalid());
    match (json.as_bytes().first(), ty) {
        _ if json == "null" => Ok(Value::Null),
        (Some(b'"'), _) => {
            let text: String = serde_json::from_str(json).map_err(|_| invalid())?;
            match ty {
                SqlType::String => Ok(Value::Text(text)),
                SqlType::Bytes => BASE64_STANDARD.decode(text).map(Value::Bytes).map_err(|_| invalid()),
                // The value keeps digits beyond the declared ones, as it had them.
                SqlType::Timestamp(_) => calendar::parse_timestamp(&text).map(Value::Int).ok_or_else(invalid),
                _ => parse_text(&text, ty).map_err(|_| invalid()),
            }
        }
        (Some(b'{'), SqlType::Row(fields)) => {
            let object = object()?;
            let field = |field: &Column| parse_json(object.get(&field.name).map_or("null", |raw| raw.get()), &field.ty);
            fields.iter().map(field).collect::<Result<_>>().map(Value::List)
        }
        (Some(b'{'), SqlType::Map(..) | SqlType::Multiset(_)) => {
            let [key_type, value_type] = ty.entry();
            // The entries keep their order, which is that of their positions in the text.
            let mut entries: Vec<_> = object()?.into_iter().collect();
            entries.sort_by_key(|(_, raw)| raw.get().as_ptr());
            let entry =
                |(key, raw): &(String, &RawValue)| [parse_text(key, key_type), parse_json(raw.get(), value_type)];
            entries.iter().flat_map(entry).collect::<Result<_>>().map(Value::List)
        }
        (Some(b'['), SqlType::Array(_) | SqlType::Map(..) | SqlType::Multiset(_)) => {
            let parts: Vec<&RawValue> = serde_json::from_str(json).map_err(|_| invalid())?;
            if matches!(ty, SqlType::Map(..) | SqlType::Multiset(_)) && !parts.len().is_multiple_of(2) {
                return Err(invalid());
            }
            let values = parts.iter().enumerate().map(|(at, raw)| parse_json(raw.get(), part_type(ty, at)));
            values.collect::<Result<_>>().map(Value::List)
        }
        _ if ty.is_numeric() || *ty == SqlType::Boolean => parse_text(json, ty).map_err(|_| invalid()),
        _ => Err(invalid()),
    }
}
