//! Reads and writes single values as text, for all text formats. The common types have fast paths.

use super::bad;
use crate::csv::Notation;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chrono::{Datelike, NaiveDate};
use keystead_connectors::sql::options::printable;
use keystead_sql_types::data::{Column, SqlType, Value, text};
use keystead_stream::{Error, Result};
use std::borrow::Cow;

pub(super) const DAY_MICROS: i64 = 86_400_000_000;
/// The days from the year 1 to 1970, as chrono counts them.
const EPOCH_DAYS: i32 = 719_163;

/// Text, which must be UTF-8.
#[inline]
pub fn utf8(bytes: &[u8]) -> Result<Cow<'_, str>> {
    str::from_utf8(bytes).map(Cow::Borrowed).map_err(|_| {
        bad("the text is not UTF-8").with_remedy("convert it, or name a file's encoding in 'source.encoding'")
    })
}

/// Reads a value of a type without elements. Unlike a cast, it does not drop the fraction of a number.
#[inline]
pub fn parse(bytes: &[u8], ty: &SqlType) -> Result<Value> {
    let trimmed = bytes.trim_ascii();
    let whole = |most: i64| {
        integer(trimmed)
            .or_else(|| scientific(trimmed))
            .filter(|number| (-most - 1..=most).contains(number))
            .map(Value::Int)
    };
    let text = || str::from_utf8(trimmed).ok();
    let value = match ty {
        SqlType::String => return Ok(Value::Text(utf8(bytes)?.into_owned())),
        SqlType::BigInt | SqlType::IntervalDay => whole(i64::MAX),
        SqlType::Int | SqlType::IntervalMonth => whole(i32::MAX.into()),
        SqlType::SmallInt => whole(i16::MAX.into()),
        SqlType::TinyInt => whole(i8::MAX.into()),
        SqlType::Timestamp(digits) => timestamp(trimmed).map(|micros| Value::Int(truncate(micros, *digits))),
        SqlType::Double => text().and_then(|text| text.parse().ok()).map(Value::Float),
        SqlType::Float => text().and_then(|text| text.parse::<f32>().ok()).map(|number| Value::Float(number.into())),
        SqlType::Boolean if trimmed.eq_ignore_ascii_case(b"true") || trimmed == b"1" => Some(Value::Bool(true)),
        SqlType::Boolean if trimmed.eq_ignore_ascii_case(b"false") || trimmed == b"0" => Some(Value::Bool(false)),
        SqlType::Bytes => STANDARD.decode(trimmed).ok().map(Value::Bytes),
        SqlType::Null => Some(Value::Null),
        _ => text().and_then(|text| text::parse_text(text, ty).ok()).filter(|value| !value.is_null()),
    };
    value.ok_or_else(|| mismatch(bytes, ty))
}

#[cold]
pub(super) fn mismatch(bytes: &[u8], ty: &SqlType) -> Error {
    let error = bad(format!("'{}' is not a valid {ty}", printable(&String::from_utf8_lossy(bytes))));
    error.with_remedy(match ty {
        SqlType::Timestamp(_) | SqlType::Date => {
            "write it like 2024-01-31 08:15:00, or read it as STRING and convert it in a computed column"
        }
        _ => "correct the value, or read it as STRING and convert it in a computed column",
    })
}

/// Drops the digits that a timestamp's Arrow type does not have.
#[inline]
pub(super) fn truncate(micros: i64, digits: u8) -> i64 {
    match digits {
        0 => micros - micros.rem_euclid(1_000_000),
        1..=3 => micros - micros.rem_euclid(1_000),
        _ => micros,
    }
}

/// A whole number, which may end in a fraction of zeros.
#[inline]
pub fn integer(text: &[u8]) -> Option<i64> {
    let (is_negative, digits) = match text {
        [b'-', digits @ ..] => (true, digits),
        [b'+', digits @ ..] | digits => (false, digits),
    };
    let mut magnitude: u64 = 0;
    for (at, byte) in digits.iter().enumerate() {
        if !byte.is_ascii_digit() {
            (at > 0 && *byte == b'.' && digits[at + 1..].iter().all(|byte| *byte == b'0')).then_some(())?;
            break;
        }
        magnitude = magnitude.checked_mul(10)?.checked_add(u64::from(byte - b'0'))?;
    }
    digits.first()?;
    if is_negative { 0_i64.checked_sub_unsigned(magnitude) } else { magnitude.try_into().ok() }
}

/// A whole number such as `1.3047E+04`, if it has all its digits.
#[cold]
fn scientific(text: &[u8]) -> Option<i64> {
    let text = str::from_utf8(text).ok().filter(|text| text.contains(['e', 'E']) && text.parse::<f64>().is_ok())?;
    Notation::default().integer(text).ok()?.try_into().ok()
}

#[inline]
fn digits(text: &[u8]) -> Option<u32> {
    text.iter().try_fold(0, |sum, byte| byte.is_ascii_digit().then(|| sum * 10 + u32::from(byte - b'0')))
}

/// Microseconds since 1970 of `2024-01-31[( |T)08:15[:00[.123]][Z|+01[:00]]]`.
#[inline]
pub(super) fn timestamp(text: &[u8]) -> Option<i64> {
    let (date @ [_, _, _, _, b'-', _, _, b'-', _, _], rest) = text.split_first_chunk::<10>()? else { return None };
    let date = NaiveDate::from_ymd_opt(digits(&date[..4])? as i32, digits(&date[5..7])?, digits(&date[8..])?)?;
    let midnight = i64::from(date.num_days_from_ce() - EPOCH_DAYS) * DAY_MICROS;
    if rest.is_empty() {
        return Some(midnight);
    }
    let (time @ [b' ' | b'T', _, _, b':', _, _], mut rest) = rest.split_first_chunk::<6>()? else { return None };
    let (hour, minute) = (digits(&time[1..3]).filter(|hour| *hour < 24)?, digits(&time[4..]).filter(|m| *m < 60)?);
    let mut micros = i64::from(hour * 60 + minute) * 60_000_000;
    if let [b':', tens, ones, after @ ..] = rest {
        micros += i64::from(digits(&[*tens, *ones]).filter(|second| *second < 60)?) * 1_000_000;
        rest = after;
        if let [b'.', after @ ..] = rest {
            let length = after.iter().take_while(|byte| byte.is_ascii_digit()).count();
            let kept = length.min(6);
            micros += i64::from(digits(&after[..kept])? * 10_u32.pow(6 - kept as u32));
            rest = &after[length..];
        }
    }
    Some(midnight + micros - offset_minutes(rest.trim_ascii_start())? * 60_000_000)
}

#[inline]
fn offset_minutes(zone: &[u8]) -> Option<i64> {
    let (sign, hours, minutes) = match *zone {
        [] | [b'Z'] | [b'U', b'T', b'C'] => return Some(0),
        [sign @ (b'+' | b'-'), a, b] => (sign, digits(&[a, b])?, 0),
        [sign @ (b'+' | b'-'), a, b, c, d] | [sign @ (b'+' | b'-'), a, b, b':', c, d] => {
            (sign, digits(&[a, b])?, digits(&[c, d])?)
        }
        _ => return None,
    };
    (hours <= 18 && minutes < 60).then(|| i64::from(hours * 60 + minutes) * if sign == b'-' { -1 } else { 1 })
}

/// Appends a value that is neither `NULL` nor has elements, as [`parse`] reads it.
#[inline]
pub fn write(out: &mut Vec<u8>, value: &Value, ty: &SqlType) -> Result<()> {
    match (value, ty) {
        (Value::Int(micros), SqlType::Timestamp(_)) => write_timestamp(out, *micros, b' ')?,
        (Value::Int(_), SqlType::Date | SqlType::Time) => out.extend_from_slice(text::to_text(value, ty).as_bytes()),
        (Value::Int(number), _) => serde_json::to_writer(out, number)?,
        (Value::Text(text), _) => out.extend_from_slice(text.as_bytes()),
        (Value::Bool(value), _) => serde_json::to_writer(out, value)?,
        (Value::Float(number), SqlType::Float) if number.is_finite() => serde_json::to_writer(out, &(*number as f32))?,
        (Value::Float(number), _) if number.is_finite() => serde_json::to_writer(out, number)?,
        (Value::Bytes(bytes), _) => out.extend_from_slice(STANDARD.encode(bytes).as_bytes()),
        _ => out.extend_from_slice(text::to_text(value, ty).as_bytes()),
    }
    Ok(())
}

/// Appends a timestamp with as many fractional digits as it needs, as Flink's formats do.
pub(super) fn write_timestamp(out: &mut Vec<u8>, micros: i64, separator: u8) -> Result<()> {
    let date = NaiveDate::from_num_days_from_ce_opt(micros.div_euclid(DAY_MICROS) as i32 + EPOCH_DAYS);
    let date = date.filter(|date| (0..=9999).contains(&date.year()));
    let date = date.ok_or_else(|| Error::failed("a timestamp is outside the years 0 to 9999"))?;
    let (seconds, fraction) = ((micros.rem_euclid(DAY_MICROS) / 1_000_000) as u32, micros.rem_euclid(1_000_000) as u32);
    let mut text = *b"0000-00-00 00:00:00.000000";
    text[10] = separator;
    let day = [(0..4, date.year() as u32), (5..7, date.month()), (8..10, date.day())];
    let time = [(11..13, seconds / 3_600), (14..16, seconds / 60 % 60), (17..19, seconds % 60), (20..26, fraction)];
    for (place, mut number) in day.into_iter().chain(time) {
        for digit in text[place].iter_mut().rev() {
            *digit += (number % 10) as u8;
            number /= 10;
        }
    }
    let zeros = if fraction == 0 { 7 } else { text.iter().rev().take_while(|digit| **digit == b'0').count() };
    out.extend_from_slice(&text[..text.len() - zeros]);
    Ok(())
}

/// Which timestamps within a type are instants: a bit for each, in the order of writing.
#[derive(Clone, Copy, Debug, Default)]
pub struct Instants(u128);

impl Instants {
    pub(super) fn of(column: &Column) -> Instants {
        Instants(column.details.instants.bytes().rev().fold(0, |bits, digit| (bits << 1) | u128::from(digit == b'1')))
    }

    /// Those that are left after a part of this type.
    pub(super) fn after(self, ty: &SqlType) -> Instants {
        match ty {
            _ if self.0 == 0 => self,
            SqlType::Timestamp(_) => Instants(self.0 >> 1),
            SqlType::Array(element) => self.after(element),
            SqlType::Row(fields) => fields.iter().fold(self, |rest, field| rest.after(&field.ty)),
            SqlType::Map(..) | SqlType::Multiset(_) => ty.entry().into_iter().fold(self, Instants::after),
            _ => self,
        }
    }

    /// Appends the zone to a value of this type that has just been written, if it is an instant.
    #[inline]
    pub(super) fn write_zone(self, out: &mut Vec<u8>, ty: &SqlType) {
        if self.0 & 1 == 1 && matches!(ty, SqlType::Timestamp(_)) {
            out.push(b'Z');
        }
    }
}
