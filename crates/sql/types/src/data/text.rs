//! Values as text, as Flink's casts to and from `STRING` have it.

use super::calendar::{self, DAY};
use super::{SqlType, Value, decimal};
use keystead_stream::{Error, Result};
use std::fmt::{Display, LowerExp, Write};

/// Error messages quote this many characters of a value.
const QUOTED: usize = 100;

/// A value as text. `NULL` is `NULL`.
pub fn to_text(value: &Value, ty: &SqlType) -> String {
    let mut out = String::new();
    write_text(&mut out, value, ty);
    out
}

/// Appends what [`to_text`] gives.
pub fn write_text(out: &mut String, value: &Value, ty: &SqlType) {
    match (value, ty) {
        (Value::Null, _) => out.push_str("NULL"),
        (Value::Bool(value), _) => out.push_str(if *value { "TRUE" } else { "FALSE" }),
        (Value::Int(days), SqlType::Date) => calendar::write_date(out, *days),
        (Value::Int(time), SqlType::Time) => calendar::write_time(out, *time, calendar::significant_digits(*time)),
        (Value::Int(time), SqlType::Timestamp(digits)) => calendar::write_timestamp(out, *time, ' ', *digits),
        (Value::Int(micros), SqlType::IntervalDay) => {
            let _ = write!(out, "{}{} ", sign(*micros), (micros / DAY).abs());
            calendar::write_time(out, (micros % DAY).abs(), calendar::significant_digits(*micros).max(3));
        }
        (Value::Int(months), SqlType::IntervalMonth) => {
            let _ = write!(out, "{}{}-{:02}", sign(*months), (months / 12).abs(), (months % 12).abs());
        }
        (Value::Int(number), _) => calendar::write_padded(out, *number, 1),
        (Value::Float(number), SqlType::Float) => write_float(out, *number, *number as f32),
        (Value::Float(number), _) => write_float(out, *number, *number),
        (Value::Decimal(digits), _) => decimal::write(out, *digits, ty.digits().map_or(0, |(_, scale)| scale)),
        (Value::Text(text), _) => out.push_str(text),
        (Value::Bytes(bytes), _) => out.push_str(&String::from_utf8_lossy(bytes)),
        (Value::List(values), _) => {
            let (open, close) = match ty {
                SqlType::Map(..) | SqlType::Multiset(_) => ('{', '}'),
                SqlType::Row(_) => ('(', ')'),
                _ => ('[', ']'),
            };
            out.push(open);
            for (at, value) in values.iter().enumerate() {
                if at > 0 {
                    out.push_str(if open == '{' && at % 2 == 1 { "=" } else { ", " });
                }
                write_text(out, value, part_type(ty, at));
            }
            out.push(close);
        }
    }
}

/// The type of the value at this index in the `List` of a nested type.
pub(crate) fn part_type(ty: &SqlType, at: usize) -> &SqlType {
    match ty {
        SqlType::Array(element) => element,
        SqlType::Map(..) | SqlType::Multiset(_) => ty.entry()[at % 2],
        SqlType::Row(fields) => fields.get(at).map_or(&SqlType::Null, |field| &field.ty),
        _ => &SqlType::Null,
    }
}

fn sign(number: i64) -> char {
    if number < 0 { '-' } else { '+' }
}

/// Writes the shortest digits that read back, laid out as Java does.
fn write_float(out: &mut String, number: f64, shown: impl Display + LowerExp) {
    if !number.is_finite() {
        let infinity = if number < 0.0 { "-Infinity" } else { "Infinity" };
        return out.push_str(if number.is_nan() { "NaN" } else { infinity });
    }
    let is_plain = number == 0.0 || (1e-3..1e7).contains(&number.abs());
    let text = if is_plain { shown.to_string() } else { format!("{shown:e}") };
    let (digits, exponent) = text.split_once('e').unwrap_or((&text, ""));
    out.extend([digits, if digits.contains('.') { "" } else { ".0" }, if is_plain { "" } else { "E" }, exponent]);
}

/// Reads a value of a type that is not nested.
pub fn parse_text(text: &str, ty: &SqlType) -> Result<Value> {
    read(text, ty).ok_or_else(|| {
        Error::failed(format!("{} is not a valid {ty}", quoted(text)))
            .with_remedy("correct the value, or use TRY_CAST to get NULL for it")
    })
}

/// The start of a user's text, escaped, for an error message.
pub fn quoted(text: &str) -> String {
    match text.char_indices().nth(QUOTED) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}

fn read(whole: &str, ty: &SqlType) -> Option<Value> {
    let text = whole.trim_ascii();
    let is_any = |words: [&str; 5]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    Some(match ty {
        SqlType::String => Value::Text(whole.to_owned()),
        SqlType::Bytes => Value::Bytes(whole.into()),
        SqlType::Boolean if is_any(["true", "t", "yes", "y", "1"]) => Value::Bool(true),
        SqlType::Boolean if is_any(["false", "f", "no", "n", "0"]) => Value::Bool(false),
        SqlType::TinyInt | SqlType::SmallInt | SqlType::Int | SqlType::BigInt => {
            let (number, fraction) = text.split_once('.').unwrap_or((text, ""));
            let is_digits = fraction.bytes().all(|byte| byte.is_ascii_digit());
            Value::Int(number.parse().ok().filter(|number| is_digits && ty.holds(*number))?)
        }
        SqlType::Float => Value::Float(text.parse::<f32>().ok()?.into()),
        SqlType::Double => Value::Float(text.parse().ok()?),
        SqlType::Decimal(precision, scale) => Value::Decimal(decimal::parse(text, *precision, *scale)?),
        SqlType::Date => Value::Int(calendar::parse_date(text.split([' ', 'T']).next()?)?),
        SqlType::Time => Value::Int(calendar::parse_time(text)?),
        SqlType::Timestamp(digits) => Value::Int(calendar::truncate(calendar::parse_timestamp(text)?, *digits)),
        SqlType::IntervalDay | SqlType::IntervalMonth => {
            let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
            let (large, small) = unsigned.split_once(if *ty == SqlType::IntervalDay { ' ' } else { '-' })?;
            let large = i64::from(calendar::number(large)?);
            let size = match ty {
                SqlType::IntervalDay => large.checked_mul(DAY)?.checked_add(calendar::parse_time(small)?)?,
                _ => large * 12 + i64::from(calendar::number(small)?),
            };
            Value::Int(Some(if text.starts_with('-') { -size } else { size }).filter(|size| ty.holds(*size))?)
        }
        _ => return None,
    })
}
