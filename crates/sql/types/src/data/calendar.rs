//! Dates and times as numbers since 1970, in the proleptic Gregorian calendar and without time zones.

use super::SqlType;
use chrono::{Datelike, Months, NaiveDate};

pub const MILLISECOND: i64 = 1_000;
pub const SECOND: i64 = 1_000_000;
pub const MINUTE: i64 = 60 * SECOND;
pub const HOUR: i64 = 60 * MINUTE;
pub const DAY: i64 = 24 * HOUR;

/// The days from the common era's day 0 to 1970-01-01.
const EPOCH: i64 = 719_163;

/// The date of a day since 1970; `None` beyond the year 262,142.
#[inline]
pub fn date(days: i64) -> Option<NaiveDate> {
    NaiveDate::from_num_days_from_ce_opt(i32::try_from(days.checked_add(EPOCH)?).ok()?)
}

/// The days since 1970.
#[inline]
pub fn days(date: NaiveDate) -> i64 {
    i64::from(date.num_days_from_ce()) - EPOCH
}

/// Moves a day by months, to the month's last day if that is earlier.
pub(crate) fn add_months(day: i64, months: i64) -> Option<i64> {
    let (from, count) = (date(day)?, Months::new(u32::try_from(months.unsigned_abs()).ok()?));
    if months < 0 { from.checked_sub_months(count) } else { from.checked_add_months(count) }.map(days)
}

/// Rounds microseconds down to a number of fractional digits.
#[inline]
pub fn truncate(micros: i64, precision: u8) -> i64 {
    match precision {
        3 => micros.saturating_sub(micros.rem_euclid(MILLISECOND)),
        6.. => micros,
        _ => micros.saturating_sub(micros.rem_euclid(10_i64.pow(6 - u32::from(precision)))),
    }
}

/// Appends a number with leading zeros.
#[inline]
pub(crate) fn write_padded(out: &mut String, number: i64, width: usize) {
    let (mut digits, mut start, mut rest) = ([b'0'; 20], 20, number.unsigned_abs());
    while rest > 0 {
        start -= 1;
        digits[start] += (rest % 10) as u8;
        rest /= 10;
    }
    if number < 0 {
        out.push('-');
    }
    out.extend(digits[start.min(20 - width.clamp(1, 20))..].iter().map(|digit| char::from(*digit)));
}

/// Appends `YYYY-MM-DD`, or the number of days for a date out of range.
pub(crate) fn write_date(out: &mut String, days: i64) {
    let Some(date) = date(days) else { return write_padded(out, days, 1) };
    write_padded(out, date.year().into(), 4);
    for part in [date.month(), date.day()] {
        out.push('-');
        write_padded(out, part.into(), 2);
    }
}

/// Appends `HH:MM:SS` and a number of fractional digits.
pub(crate) fn write_time(out: &mut String, micros: i64, digits: u8) {
    write_padded(out, micros / HOUR, 2);
    for part in [micros / MINUTE % 60, micros / SECOND % 60] {
        out.push(':');
        write_padded(out, part, 2);
    }
    if digits > 0 {
        out.push('.');
        write_fraction(out, micros % SECOND, digits.into());
    }
}

/// Appends the first digits of a fraction of a second.
pub(crate) fn write_fraction(out: &mut String, micros: i64, digits: usize) {
    let digits = digits.min(9);
    write_padded(out, micros * 1_000 / 10_i64.pow(9 - digits as u32), digits);
}

/// The number of fractional digits without trailing zeros.
pub(crate) fn significant_digits(micros: i64) -> u8 {
    (0..6).find(|digits| truncate(micros, *digits) == micros).unwrap_or(6)
}

/// Appends a date, `separator` and a time.
pub fn write_timestamp(out: &mut String, micros: i64, separator: char, digits: u8) {
    write_date(out, micros.div_euclid(DAY));
    out.push(separator);
    write_time(out, micros.rem_euclid(DAY), digits);
}

/// An unsigned number of one to nine digits.
pub fn number(text: &str) -> Option<u32> {
    let digit = |sum: u32, byte: u8| Some(sum * 10 + char::from(byte).to_digit(10)?);
    (1..=9).contains(&text.len()).then(|| text.bytes().try_fold(0, digit))?
}

/// The microseconds of the digits after a decimal point.
pub fn fraction(text: &str) -> Option<i64> {
    Some(i64::from(number(text)?) * 10_i64.pow(9 - text.len() as u32) / 1_000)
}

/// Reads `Y-M-D`.
pub(crate) fn parse_date(text: &str) -> Option<i64> {
    let mut parts = text.splitn(3, '-').map(number);
    let (year, month, day) = (parts.next()??, parts.next()??, parts.next()??);
    NaiveDate::from_ymd_opt(year.cast_signed(), month, day).filter(|_| year <= 9_999).map(days)
}

/// Reads `Y[-M[-D]]`, and ignores a time behind it.
pub(crate) fn parse_partial_date(text: &str) -> Option<i64> {
    let text = text.trim_ascii();
    // Only four digits are a year: `5` and `10-11` are no dates.
    let completed = |rest| text.get(..4).and_then(number).and_then(|_| parse_date(&format!("{text}{rest}")));
    parse_date(text.split([' ', 'T']).next()?).or_else(|| ["-1", "-1-1"].into_iter().find_map(completed))
}

/// Reads `H:M:S[.fraction]`.
pub(crate) fn parse_time(text: &str) -> Option<i64> {
    let (whole, part) = text.split_once('.').unwrap_or((text, "0"));
    let mut parts = whole.splitn(3, ':').map(|part| number(part).map(i64::from));
    let (hour, minute, second) = (parts.next()??, parts.next()??, parts.next()??);
    let micros = fraction(part)?;
    (hour < 24 && minute < 60 && second < 60).then(|| hour * HOUR + minute * MINUTE + second * SECOND + micros)
}

/// Reads `Z`, `+HH`, `+HHMM` or `+HH:MM`.
pub(crate) fn parse_offset(text: &str) -> Option<i64> {
    if text == "Z" {
        return Some(0);
    }
    let (hours, minutes) = text.strip_prefix(['+', '-'])?.split_at_checked(2)?;
    let minutes = if minutes.is_empty() { 0 } else { number(minutes.strip_prefix(':').unwrap_or(minutes))? };
    let hours = number(hours).filter(|hours| *hours <= 18 && minutes < 60)?;
    let offset = i64::from(hours) * HOUR + i64::from(minutes) * MINUTE;
    Some(if text.starts_with('-') { -offset } else { offset })
}

/// Reads a date, and after a blank or `T` a time with an optional offset from UTC.
pub(crate) fn parse_timestamp(text: &str) -> Option<i64> {
    // `05-03-24` is not in the year 5.
    text.as_bytes().get(..3).filter(|year| !year.contains(&b'-'))?;
    let Some((date, time)) = text.split_once([' ', 'T']) else { return Some(parse_date(text)? * DAY) };
    let (time, offset) = match time.find(['Z', '+', '-']) {
        Some(at) => (time[..at].trim_end(), parse_offset(&time[at..])?),
        None => (time, 0),
    };
    Some(parse_date(date)? * DAY + parse_time(time)? - offset)
}

/// The size of a unit of time, in months or microseconds as the type says.
pub fn unit(name: &str) -> Option<(i64, SqlType)> {
    let name = name.to_uppercase();
    let name = name.strip_prefix("SQL_TSI_").unwrap_or(&name);
    Some(match name.strip_suffix('S').unwrap_or(name) {
        "YEAR" => (12, SqlType::IntervalMonth),
        "QUARTER" => (3, SqlType::IntervalMonth),
        "MONTH" => (1, SqlType::IntervalMonth),
        "WEEK" => (7 * DAY, SqlType::IntervalDay),
        "DAY" => (DAY, SqlType::IntervalDay),
        "HOUR" => (HOUR, SqlType::IntervalDay),
        "MINUTE" => (MINUTE, SqlType::IntervalDay),
        "SECOND" => (SECOND, SqlType::IntervalDay),
        "MILLISECOND" => (MILLISECOND, SqlType::IntervalDay),
        "MICROSECOND" => (1, SqlType::IntervalDay),
        _ => return None,
    })
}
