//! Postgres' text form of values.

use super::{Typed, array, element_of, interval, malformed};
use crate::{Error, Result, Type, Value};
use keystead_sql_streaming::data::json::write_json;
use keystead_sql_streaming::data::text::write_text;
use keystead_sql_streaming::data::{SqlType, decimal};
use keystead_sql_streaming::functions::cast::cast_value;
use std::fmt::{Display, LowerExp, Write};

/// Reads a value. The name of an object, as for `regclass`, stays a string.
pub fn read(text: &str, ty: Type) -> Result<Typed> {
    let (own, trimmed) = (ty.own(), text.trim_ascii());
    let cast = |text: &str| cast_value(&Value::Text(text.to_owned()), &SqlType::String, &own).ok();
    let value = match (ty, ty.element()) {
        (Type::UUID, _) => hex::FromHex::from_hex(trimmed.replace(['-', '{', '}'], "")).ok().map(uuid),
        _ if own == SqlType::String || ty.is_reference() => return Ok((Value::Text(text.to_owned()), SqlType::String)),
        (_, Some(element)) => {
            let parts = match ty.is_vector() {
                true => Some(text.split_whitespace().map(|part| Some(part.to_owned())).collect()),
                false => elements(trimmed),
            };
            let parts = parts.ok_or_else(|| malformed(text, ty))?.into_iter();
            let parts = parts.map(|part| part.map_or(Ok((Value::Null, SqlType::Null)), |part| read(&part, element)));
            return array(parts.collect::<Result<_>>()?, element);
        }
        (Type::NUMERIC, _) => return numeric(trimmed),
        (Type::INTERVAL, _) => return interval::read(text),
        (Type::BOOL, _) if trimmed.eq_ignore_ascii_case("on") => Some(Value::Bool(true)),
        (Type::BOOL, _) if trimmed.eq_ignore_ascii_case("off") => Some(Value::Bool(false)),
        (Type::BYTEA, _) => bytes(text).map(Value::Bytes),
        // JDBC appends its offset to a time.
        (Type::TIME, _) => trimmed.split(['+', '-']).next().and_then(cast),
        _ if ty.is_integer() => trimmed.parse().ok().filter(|number| own.holds(*number)).map(Value::Int),
        _ => cast(text),
    };
    Ok((value.ok_or_else(|| malformed(text, ty))?, own))
}

/// A decimal with the digits that it is written with.
fn numeric(text: &str) -> Result<Typed> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let exponent: isize = exponent.parse::<i16>().map_err(|_| malformed(text, Type::NUMERIC))?.into();
    let scale = mantissa.split_once('.').map_or(0, |(_, fraction)| fraction.len()).saturating_add_signed(-exponent);
    // The scale yields to the digits before the point.
    let fitted = (0..=scale.min(38) as i8).rev().find_map(|scale| Some((decimal::parse(text, 38, scale)?, scale)));
    let (digits, scale) =
        fitted.ok_or_else(|| Error::new("22P02", "a numeric must be a number of at most 38 digits"))?;
    let precision = digits.unsigned_abs().checked_ilog10().map_or(1, |log| log as u8 + 1);
    Ok((Value::Decimal(digits), SqlType::Decimal(precision.max(scale.unsigned_abs()), scale)))
}

/// Drivers write a UUID in several ways, and it must equal the same one in a column of text.
pub(super) fn uuid(bytes: [u8; 16]) -> Value {
    Value::Text([0..4, 4..6, 6..8, 8..10, 10..16].map(|part| hex::encode(&bytes[part])).join("-"))
}

fn bytes(text: &str) -> Option<Vec<u8>> {
    if let Some(digits) = text.strip_prefix("\\x") {
        return hex::decode(digits).ok();
    }
    let (mut bytes, mut rest) = (Vec::new(), text);
    while let Some((plain, escaped)) = rest.split_once('\\') {
        let (byte, length) =
            if escaped.starts_with('\\') { (b'\\', 1) } else { (u8::from_str_radix(escaped.get(..3)?, 8).ok()?, 3) };
        bytes.extend(plain.bytes().chain([byte]));
        rest = &escaped[length..];
    }
    bytes.extend(rest.bytes());
    Some(bytes)
}

/// The elements of an array of one dimension.
fn elements(text: &str) -> Option<Vec<Option<String>>> {
    let inner = text.strip_prefix('{')?.strip_suffix('}')?.trim_ascii();
    let (mut letters, mut all) = (inner.chars().peekable(), Vec::new());
    if inner.is_empty() {
        return Some(all);
    }
    loop {
        while letters.next_if(char::is_ascii_whitespace).is_some() {}
        let (is_quoted, mut element) = (letters.next_if_eq(&'"').is_some(), String::new());
        while let Some(letter) = letters.next_if(|letter| *letter != '"' && (is_quoted || !",{}".contains(*letter))) {
            element.push(if letter == '\\' { letters.next()? } else { letter });
        }
        all.push(match element.trim_ascii_end() {
            _ if is_quoted => letters.next().map(|_| Some(element))?,
            "" => return None,
            plain => (!plain.eq_ignore_ascii_case("null")).then(|| plain.to_owned()),
        });
        match letters.find(|letter| !letter.is_ascii_whitespace()) {
            Some(',') => {}
            other => return other.is_none().then_some(all),
        }
    }
}

/// Writes a value that is neither a decimal nor an interval.
pub fn to_text(value: &Value, ty: Type) -> String {
    let mut text = String::new();
    write(&mut text, value, ty, &ty.own());
    text
}

pub(super) fn write(out: &mut String, value: &Value, ty: Type, own: &SqlType) {
    match (value, ty) {
        (Value::Bool(value), _) => out.push(if *value { 't' } else { 'f' }),
        (Value::Bytes(bytes), _) => out.extend(["\\x", &hex::encode(bytes)]),
        (Value::Float(number), Type::FLOAT4) if number.is_finite() => write_float(out, *number as f32, 6),
        (Value::Float(number), _) if number.is_finite() => write_float(out, *number, 15),
        (Value::Int(size), Type::INTERVAL) => out.push_str(&interval::to_text(*size, own)),
        (Value::Int(_), Type::TIME | Type::TIMESTAMP | Type::TIMESTAMPTZ) => {
            let start = out.len();
            write_text(out, value, &ty.own());
            if out[start..].contains('.') {
                out.truncate(out.trim_end_matches('0').trim_end_matches('.').len());
            }
            out.extend((ty == Type::TIMESTAMPTZ).then_some("+00"));
        }
        (Value::List(values), _) => match ty.element() {
            Some(element) if ty.is_vector() => {
                out.push_str(&Vec::from_iter(values.iter().map(|value| to_text(value, element))).join(" "));
            }
            Some(element) => write_array(out, values, element, element_of(own)),
            None => {
                let mut json = Vec::new();
                write_json(&mut json, value, own);
                out.push_str(&String::from_utf8_lossy(&json));
            }
        },
        _ => write_text(out, value, own),
    }
}

fn write_float(out: &mut String, number: impl Display + LowerExp, plain_digits: i32) {
    let scientific = format!("{number:e}");
    let parts = scientific.split_once('e').and_then(|(digits, exponent)| Some((digits, exponent.parse::<i32>().ok()?)));
    let _ = match parts.filter(|(_, exponent)| !(-4..plain_digits).contains(exponent)) {
        Some((digits, exponent)) => write!(out, "{digits}e{exponent:+03}"),
        None => write!(out, "{number}"),
    };
}

fn write_array(out: &mut String, values: &[Value], ty: Type, own: &SqlType) {
    out.push('{');
    for (at, value) in values.iter().enumerate() {
        out.extend((at > 0).then_some(','));
        let start = out.len();
        write(out, value, ty, own);
        let (text, is_special) = (&out[start..], |letter| "{},\"\\ \t\n\r\x0b\x0c".contains(letter));
        if !value.is_null() && (text.is_empty() || text.eq_ignore_ascii_case("null") || text.chars().any(is_special)) {
            let escaped = out.split_off(start).replace('\\', "\\\\").replace('"', "\\\"");
            out.extend(["\"", &escaped, "\""]);
        }
    }
    out.push('}');
}
