//! Dates and times, as text or as a number since 1970, to Unix milliseconds.

use super::{Problem, Rules, number};
use crate::{DateOrder, TimeUnit};
use chrono::format::{Item, Parsed, StrftimeItems};
use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime};
use keystead_connectors::decimal::Decimal;
use std::ops::Range;

const YEAR_FIRST: [&str; 3] = ["%Y-%m-%d", "%Y/%m/%d", "%Y.%m.%d"];
const DAY_FIRST: [&str; 3] = ["%d/%m/%Y", "%d-%m-%Y", "%d.%m.%Y"];
const MONTH_FIRST: [&str; 3] = ["%m/%d/%Y", "%m-%d-%Y", "%m.%d.%Y"];
const MONTH_NAMED: [&str; 5] = ["%d %B %Y", "%d-%B-%Y", "%d/%B/%Y", "%B %d, %Y", "%B %d %Y"];
const TIMES: [&str; 4] = ["%I:%M:%S%.f %p", "%I:%M %p", "%H:%M:%S%.f", "%H:%M"];

/// As seconds these are the years 2001 to 2039; as milliseconds, two weeks of January 1970.
const LIKELY_SECONDS: Range<i128> = 1_000_000_000..2_200_000_000;
/// As microseconds or nanoseconds these start in 1973; as milliseconds, after the year 5000.
const LIKELY_FINER: Range<i128> = 100_000_000_000_000..4_000_000_000_000_000_000;
/// A spreadsheet's day numbers for the years 1982 to 2064.
pub const DAY_NUMBERS: Range<u32> = 30_000..60_000;

pub fn millis(text: &str, rules: &Rules) -> Result<i64, Problem> {
    let text = text.trim();
    if text.is_empty() {
        return Err(Problem::new("the value is empty, but a time is required"));
    }
    let (local, offset) = if let Some(format) = &rules.date_format {
        formatted(text, format).ok_or_else(|| Problem::about(text, "does not match the option `date_format`"))?
    } else if let Some(local) = plain_iso(text.as_bytes()) {
        (local, None)
    } else if number::is_plain(text) || number::mark_shown(text).is_some() {
        return since_1970(text, rules);
    } else {
        written(text, rules)?
    };
    Ok(local.and_utc().timestamp_millis() - i64::from(offset.unwrap_or(rules.offset_seconds)) * 1000)
}

/// The order of day and month that this text proves, if it is a date in only one of them.
pub fn order_shown(text: &str) -> Option<DateOrder> {
    match (year_last(text, &DAY_FIRST), year_last(text, &MONTH_FIRST)) {
        (Some(_), None) => Some(DateOrder::DayFirst),
        (None, Some(_)) => Some(DateOrder::MonthFirst),
        _ => None,
    }
}

/// Seconds east of UTC, from `Z`, `UTC`, `+01`, `+0100`, `+01:00` or `GMT+01:00`.
pub fn zone(text: &str) -> Option<i32> {
    let offset = text.strip_prefix("UTC").or_else(|| text.strip_prefix("GMT"));
    if offset == Some("") {
        return Some(0);
    }
    let mut parsed = Parsed::new();
    chrono::format::parse(&mut parsed, offset.unwrap_or(text), StrftimeItems::new("%#z")).ok()?;
    Some(parsed.to_fixed_offset().ok()?.local_minus_utc())
}

pub fn is_format(format: &str) -> bool {
    format.contains('%') && StrftimeItems::new(format).all(|item| item != Item::Error)
}

/// The fast path: `YYYY-MM-DD HH:MM`, with a blank or `T`, with or without seconds.
fn plain_iso(text: &[u8]) -> Option<NaiveDateTime> {
    let [c0, c1, y0, y1, b'-', m0, m1, b'-', d0, d1, b' ' | b'T', h0, h1, b':', n0, n1, ref rest @ ..] = *text else {
        return None;
    };
    let pair = |tens: u8, ones: u8| Some(char::from(tens).to_digit(10)? * 10 + char::from(ones).to_digit(10)?);
    let second = match *rest {
        [] => 0,
        [b':', s0, s1] => pair(s0, s1)?,
        _ => return None,
    };
    let year = i32::try_from(pair(c0, c1)? * 100 + pair(y0, y1)?).ok()?;
    NaiveDate::from_ymd_opt(year, pair(m0, m1)?, pair(d0, d1)?)?.and_hms_opt(pair(h0, h1)?, pair(n0, n1)?, second)
}

fn formatted(text: &str, format: &str) -> Option<(NaiveDateTime, Option<i32>)> {
    let mut parsed = Parsed::new();
    chrono::format::parse(&mut parsed, text, StrftimeItems::new(format)).ok()?;
    if parsed.timestamp().is_some() {
        return Some((parsed.to_naive_datetime_with_offset(0).ok()?, Some(0)));
    }
    if parsed.hour_mod_12().is_none() {
        parsed.set_hour(0).ok()?;
    }
    if parsed.minute().is_none() {
        parsed.set_minute(0).ok()?;
    }
    Some((parsed.to_naive_datetime_with_offset(0).ok()?, parsed.offset()))
}

fn date<'a>(text: &'a str, formats: &[&str]) -> Option<(NaiveDate, &'a str)> {
    formats.iter().find_map(|format| NaiveDate::parse_and_remainder(text, format).ok())
}

/// A date that ends in a year of four digits. The century of a shorter one is not known.
fn year_last<'a>(text: &'a str, formats: &[&str]) -> Option<(NaiveDate, &'a str)> {
    date(text, formats).filter(|(date, _)| chrono::Datelike::year(date) >= 1000)
}

pub fn written(text: &str, rules: &Rules) -> Result<(NaiveDateTime, Option<i32>), Problem> {
    let found = if text.bytes().take_while(u8::is_ascii_digit).count() == 4 {
        date(text, &YEAR_FIRST)
    } else {
        day_and_month(text, rules)?.or_else(|| year_last(text, &MONTH_NAMED))
    };
    let email_style = || {
        let time = DateTime::parse_from_rfc2822(text).ok().filter(|_| text.starts_with(char::is_alphabetic))?;
        Some((time.naive_utc(), Some(0)))
    };
    found.and_then(|(date, rest)| with_time(date, rest)).or_else(email_style).ok_or_else(|| {
        Problem::about(text, "is not a date or time")
            .remedy("write it like 2024-01-31 08:30:00, or set the option `date_format`")
    })
}

fn day_and_month<'a>(text: &'a str, rules: &Rules) -> Result<Option<(NaiveDate, &'a str)>, Problem> {
    const REMEDY: &str = "set the option `date_order` to `day-first` or `month-first`";
    let has_points = text.trim_start_matches(|c: char| c.is_ascii_digit()).starts_with('.');
    match (rules.date_order, year_last(text, &DAY_FIRST), year_last(text, &MONTH_FIRST)) {
        (_, None, None) => Ok(None),
        (Some(DateOrder::DayFirst), Some(date), _) | (Some(DateOrder::MonthFirst), _, Some(date)) => Ok(Some(date)),
        (Some(_), ..) => Err(Problem::about(text, "has day and month in another order than expected").remedy(REMEDY)),
        // Dates with points have the day first wherever they are in use.
        (None, Some(day), Some(month)) if day != month && !has_points => {
            Err(Problem::about(text, &format!("is ambiguous: it may mean {} or {}", day.0, month.0)).remedy(REMEDY))
        }
        (None, Some(date), _) | (None, _, Some(date)) => Ok(Some(date)),
    }
}

fn with_time(date: NaiveDate, rest: &str) -> Option<(NaiveDateTime, Option<i32>)> {
    if rest.is_empty() {
        return Some((date.and_time(NaiveTime::MIN), None));
    }
    // ISO 8601 also allows a comma before the fraction of a second.
    let rest = rest.strip_prefix([' ', 'T', 't', ':', ','])?.trim_start().replace(',', ".");
    let (time, rest) = TIMES.iter().find_map(|format| NaiveTime::parse_and_remainder(&rest, format).ok())?;
    let offset = if rest.is_empty() { None } else { Some(zone(rest.trim_start())?) };
    Some((date.and_time(time), offset))
}

fn since_1970(text: &str, rules: &Rules) -> Result<i64, Problem> {
    let out_of_range = || Problem::about(text, "is out of range for a time");
    let value: Decimal = number::canonical(text, rules)?.parse().map_err(|_| out_of_range())?;
    let (digits, scale) = match rules.time_unit {
        Some(TimeUnit::Seconds) => (1000, 0),
        Some(TimeUnit::Millis) => (1, 0),
        Some(TimeUnit::Micros) => (1, 3),
        Some(TimeUnit::Nanos) => (1, 6),
        None => return evident_millis(text, value, rules)?.try_into().map_err(|_| out_of_range()),
    };
    let exact = Decimal::new(digits, scale).and_then(|factor| value.checked_mul(factor)).ok_or_else(out_of_range)?;
    let nearest = exact.round_to_units(0).ok_or_else(out_of_range)?;
    // Round down, as for written times, so that an event stays in its window.
    Ok(nearest.saturating_sub((Decimal::from(nearest) > exact).into()))
}

/// The number as milliseconds, unless it is more likely something else.
fn evident_millis(text: &str, value: Decimal, rules: &Rules) -> Result<i128, Problem> {
    let is_date = || text.len() == 8 && (text.starts_with("19") || text.starts_with("20"));
    match value.to_integer() {
        _ if rules.day_numbers => Err(Problem::about(text, "looks like a spreadsheet's day number")
            .remedy("format the column as dates and export it again, or set the option `time_unit` to `millis`")),
        Some(_) if is_date() && formatted(text, "%Y%m%d").is_some() => {
            Err(Problem::about(text, "is ambiguous: it may be a date or Unix milliseconds")
                .remedy("set the option `date_format` to `%Y%m%d`, or `time_unit` to `millis`"))
        }
        Some(_) if text.len() == 14 && formatted(text, "%Y%m%d%H%M%S").is_some() => {
            Err(Problem::about(text, "is ambiguous: it may be a date and time or Unix milliseconds")
                .remedy("set the option `date_format` to `%Y%m%d%H%M%S`, or `time_unit` to `millis`"))
        }
        Some(millis) if !LIKELY_SECONDS.contains(&millis) && !LIKELY_FINER.contains(&millis) => Ok(millis),
        _ => Err(Problem::about(text, "is ambiguous: it does not look like Unix milliseconds")
            .remedy("set the option `time_unit` to `seconds`, `millis`, `micros` or `nanos`")),
    }
}
