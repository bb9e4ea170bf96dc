//! Reads an index's columns from a map's entry.

use crate::{Column, IRREGULAR, KeyPart, Kind, MAX_KEY_BYTES, Scalar};
use chrono::{NaiveDate, NaiveTime};
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt;

const DAY_MICROS: i64 = 86_400_000_000;

/// The index's key for an entry with this key and this JSON value.
pub fn key_of(columns: &[Column], key: &[u8], value: &[u8]) -> Vec<u8> {
    regular_key(columns, key, value).unwrap_or_else(|| IRREGULAR.to_vec())
}

fn regular_key(columns: &[Column], key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
    let mut parser = serde_json::Deserializer::from_slice(value);
    let members = parser.deserialize_map(Members(columns)).ok().filter(|_| parser.end().is_ok())?;
    let mut sortable = Vec::with_capacity(32);
    for (column, member) in columns.iter().zip(members) {
        let scalar = match column.in_key {
            None => member.map_or(Some(Scalar::Null), |json| scalar(json.get(), column.kind))?,
            Some(KeyPart::Text) => Scalar::Text(str::from_utf8(key).ok()?.into()),
            Some(KeyPart::Integer) => Scalar::Integer(i64::from_be_bytes(key.try_into().ok()?) ^ i64::MIN),
            Some(KeyPart::Json) => scalar(serde_json::from_slice::<&RawValue>(key).ok()?.get(), column.kind)?,
            Some(KeyPart::Element(at)) => {
                scalar(serde_json::from_slice::<Vec<&RawValue>>(key).ok()?.get(at)?.get(), column.kind)?
            }
        };
        scalar.put(&mut sortable);
    }
    sortable.truncate(MAX_KEY_BYTES);
    Some(sortable)
}

/// Finds the text of each column's member. Of several, the last counts.
struct Members<'a>(&'a [Column]);

impl<'de> Visitor<'de> for Members<'_> {
    type Value = Vec<Option<&'de RawValue>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut found = vec![None; self.0.len()];
        while let Some((name, json)) = map.next_entry::<&RawValue, &RawValue>()? {
            let name = string(name.get());
            if let Some(at) = self.0.iter().position(|column| Some(&*column.name) == name.as_deref()) {
                found[at] = Some(json);
            }
        }
        Ok(found)
    }
}

fn string(json: &str) -> Option<Cow<'_, str>> {
    let text = json.strip_prefix('"')?.strip_suffix('"')?;
    if text.contains('\\') { serde_json::from_str(json).ok().map(Cow::Owned) } else { Some(text.into()) }
}

fn scalar(json: &str, kind: Kind) -> Option<Scalar<'_>> {
    Some(match kind {
        _ if json == "null" => Scalar::Null,
        Kind::Boolean => Scalar::Integer(json.parse::<bool>().ok()?.into()),
        Kind::Integer => Scalar::Integer(json.parse().ok()?),
        Kind::Decimal(scale) => Scalar::Decimal(scaled(json, scale)?),
        Kind::Real => Scalar::Float(json.parse::<f32>().ok()?.into()),
        Kind::Double => Scalar::Float(json.parse().ok()?),
        Kind::Text => Scalar::Text(string(json)?),
        Kind::Date => Scalar::Integer(days(&string(json)?)?),
        Kind::Time => Scalar::Integer(micros(&string(json)?, 6)?),
        Kind::Timestamp(digits) => {
            let text = string(json)?;
            let (date, time) = text.split_once([' ', 'T'])?;
            Scalar::Integer(days(date)? * DAY_MICROS + micros(time.strip_suffix('Z').unwrap_or(time), digits)?)
        }
    })
}

/// The digits of a plain number that needs no rounding.
fn scaled(text: &str, scale: u8) -> Option<i128> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let missing = u32::from(scale).checked_sub(fraction.len().try_into().ok()?)?;
    [whole, fraction].concat().parse::<i128>().ok()?.checked_mul(10_i128.checked_pow(missing)?)
}

/// Three numbers with these numbers of digits.
fn numbers(text: &str, separator: char, widths: [usize; 3]) -> Option<[u32; 3]> {
    let mut parts = text.split(separator);
    let mut next = |width| parts.next().filter(|part| part.len() == width && is_digits(part))?.parse().ok();
    let numbers = [next(widths[0])?, next(widths[1])?, next(widths[2])?];
    parts.next().is_none().then_some(numbers)
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

fn days(text: &str) -> Option<i64> {
    let [year, month, day] = numbers(text, '-', [4, 2, 2])?;
    Some((NaiveDate::from_ymd_opt(year.cast_signed(), month, day)? - NaiveDate::default()).num_days())
}

fn micros(text: &str, digits: u8) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let ([hour, minute, second], fraction) = (numbers(whole, ':', [2, 2, 2])?, fraction.trim_end_matches('0'));
    let seconds = (NaiveTime::from_hms_opt(hour, minute, second)? - NaiveTime::MIN).num_seconds();
    let missing = 6_u32.checked_sub(fraction.len().try_into().ok()?)?;
    let number = fraction.bytes().fold(0, |number, digit| number * 10 + i64::from(digit & 0xF));
    (is_digits(fraction) && fraction.len() <= digits.into()).then(|| seconds * 1_000_000 + number * 10_i64.pow(missing))
}
