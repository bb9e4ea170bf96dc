//! Converts single values between a schema's types and SQL's, exactly or not at all.

use crate::avro::schema::MICROS;
use crate::errors::{bad, invalid};
use keystead_connectors::errors::quoted;
use keystead_sql_types::data::{SqlType, Value, decimal, multiset, text};
use keystead_stream::{Error, Result};
use std::collections::BTreeMap;

const DAY_MICROS: i64 = 86_400 * MICROS;
/// How far from 1970 a date may be. The calendar ends soon after; Debezium's `infinity` is beyond it.
const MAX_DAYS: u64 = 90_000_000;

/// A value that has been read.
#[derive(Clone, Copy)]
pub(super) enum Scalar<'a> {
    Bool(bool),
    Int(i64),
    Float(f64),
    /// Digits and scale.
    Decimal(i128, i32),
    Text(&'a str),
    Bytes(&'a [u8]),
    Date(i64),
    /// These two have a number and its units per second.
    Time(i64, i64),
    Timestamp(i64, i64),
}

impl Scalar<'_> {
    /// A decimal from its digits in two's complement, the highest byte first.
    pub(super) fn decimal(bytes: &[u8], scale: i32) -> Result<Self> {
        let sign = bytes.first().map_or(0, |first| i128::from(first.cast_signed() >> 7));
        let digits = bytes.iter().try_fold(sign, |high, byte| Some(high.checked_mul(256)? | i128::from(*byte)));
        digits
            .map(|digits| Scalar::Decimal(digits, scale))
            .ok_or_else(|| bad("a decimal has more than 38 digits", "leave the column out"))
    }

    #[inline]
    pub(super) fn to_sql(self, ty: &SqlType) -> Result<Value> {
        self.converted(ty).ok_or_else(|| unreadable(&self.describe(), ty))
    }

    #[inline]
    fn converted(self, ty: &SqlType) -> Option<Value> {
        use Scalar::*;
        let micros = |number: i64, unit: i64| {
            if unit > MICROS { Some(number.div_euclid(unit / MICROS)) } else { number.checked_mul(MICROS / unit) }
        };
        Some(match (self, ty) {
            (Bool(value), SqlType::Boolean) => Value::Bool(value),
            (Int(number) | Date(number) | Time(number, _) | Timestamp(number, _), _) if ty.is_integer() => {
                ty.holds(number).then_some(Value::Int(number))?
            }
            (Int(number), SqlType::Float | SqlType::Double) if number as f64 as i128 == i128::from(number) => {
                Float(number as f64).converted(ty)?
            }
            (Int(number), SqlType::Decimal(..)) => Decimal(number.into(), 0).converted(ty)?,
            (Float(number), SqlType::Double) => Value::Float(number),
            (Float(number), SqlType::Float) if number.is_nan() || f64::from(number as f32) == number => {
                Value::Float(number)
            }
            (Decimal(digits, from), SqlType::Decimal(precision, scale)) => {
                Value::Decimal(rescale(digits, from, (*precision).into(), (*scale).into())?)
            }
            (Decimal(digits, from), _) if ty.is_integer() => {
                Int(rescale(digits, from, 19, 0)?.try_into().ok()?).converted(ty)?
            }
            (Decimal(digits, scale), SqlType::String) => Value::Text(decimal_text(digits, scale)),
            (Text(text), SqlType::String) => Value::Text(text.to_owned()),
            (Text(text), SqlType::Bytes) => Value::Bytes(text.into()),
            (Text(text), SqlType::Date | SqlType::Time | SqlType::Timestamp(_)) => text::parse_text(text, ty).ok()?,
            (Text(text), SqlType::Decimal(..)) => {
                let (whole, fraction) =
                    text.split_once('.').filter(|(_, it)| !it.starts_with(['+', '-'])).unwrap_or((text, ""));
                Decimal([whole, fraction].concat().parse().ok()?, fraction.len().try_into().ok()?).converted(ty)?
            }
            (Bytes(bytes), SqlType::Bytes) => Value::Bytes(bytes.to_vec()),
            (Bytes(bytes), SqlType::String) => Value::Text(str::from_utf8(bytes).ok()?.to_owned()),
            (Date(days), SqlType::Date) if days.unsigned_abs() < MAX_DAYS => Value::Int(days),
            (Time(number, unit), SqlType::Time) => {
                Value::Int(micros(number, unit).filter(|it| (0..DAY_MICROS).contains(it))?)
            }
            (Timestamp(number, unit), SqlType::Timestamp(digits)) => {
                let micros = micros(number, unit).filter(|it| (it / DAY_MICROS).unsigned_abs() < MAX_DAYS)?;
                Value::Int(micros - micros.rem_euclid(10_i64.pow(6_u32.saturating_sub((*digits).into()))))
            }
            _ => return None,
        })
    }

    #[cold]
    fn describe(self) -> String {
        match self {
            Scalar::Bool(_) => "a boolean".to_owned(),
            Scalar::Int(number) => format!("the number {number}"),
            Scalar::Float(number) => format!("the floating-point number {number:?}"),
            Scalar::Decimal(digits, scale) => format!("the decimal {}", decimal_text(digits, scale)),
            Scalar::Text(text) => format!("the string {}", quoted(text)),
            Scalar::Bytes(_) => "a byte string".to_owned(),
            Scalar::Date(days) => format!("the date {days}"),
            Scalar::Time(number, _) => format!("the time {number}"),
            Scalar::Timestamp(number, _) => format!("the timestamp {number}"),
        }
    }
}

fn decimal_text(digits: i128, scale: i32) -> String {
    match scale {
        0..=38 => text::to_text(&Value::Decimal(digits), &SqlType::Decimal(38, scale as i8)),
        _ => format!("{digits}e{}", -i64::from(scale)),
    }
}

/// The digits at another scale, unless some would be lost.
pub(super) fn rescale(digits: i128, from: i32, precision: i32, scale: i32) -> Option<i128> {
    let factor = decimal::power(scale.checked_sub(from)?.checked_abs()?)?;
    let digits =
        if scale >= from { digits.checked_mul(factor)? } else { (digits % factor == 0).then_some(digits / factor)? };
    decimal::power(precision).is_none_or(|limit| digits.unsigned_abs() < limit.cast_unsigned()).then_some(digits)
}

/// The inverse of [`Scalar::decimal`], in as few bytes as possible or in `size`.
pub(super) fn decimal_bytes(digits: i128, size: Option<usize>) -> Option<Vec<u8>> {
    let needed = (128 - (digits ^ (digits >> 127)).leading_zeros() as usize) / 8 + 1;
    let padding = size.unwrap_or(needed).checked_sub(needed).filter(|padding| *padding < 256)?;
    Some([&vec![(digits >> 127) as u8; padding][..], &digits.to_be_bytes()[16 - needed..]].concat())
}

/// Rows with either zero, or with any NaN, are equal, and so must their bytes be.
pub(super) fn canonical(number: f64) -> f64 {
    if number.is_nan() { f64::NAN } else { number + 0.0 }
}

/// A map in the order of its keys, since writers keep none.
pub(super) fn map(entries: BTreeMap<Value, Value>, ty: &SqlType) -> Result<Value> {
    let parts = Vec::from_iter(entries.into_iter().flat_map(|(key, value)| [key, value]));
    if matches!(ty, SqlType::Multiset(_)) { multiset::from_entries(&parts) } else { Ok(Value::List(parts)) }
}

#[cold]
pub(super) fn unreadable(what: &str, ty: &SqlType) -> Error {
    bad(
        format!("{what} cannot be read as {ty}"),
        "declare the column as the schema has it, and convert it in the query",
    )
}

/// No value of a type can be written as the schema's.
pub(super) fn mismatch(ty: &SqlType, target: &str) -> Error {
    invalid(format!("{ty} does not match the schema's {target}"), "change the column's type or the schema")
}

#[cold]
pub(super) fn unwritable(value: &Value, ty: &SqlType, target: &str) -> Error {
    let shown = if value.is_null() { "NULL".to_owned() } else { quoted(&text::to_text(value, ty)) };
    Error::failed(format!("{shown} does not fit the schema's {target}"))
        .with_remedy("convert the value in the query, or give a schema that holds it")
}
