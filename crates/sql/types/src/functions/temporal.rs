//! Functions of dates and times.

use super::library::{Builtin, function, syntax};
use super::site::{Bound, Site, overflow};
use super::zones::{self, Zone};
use crate::data::SqlType::{BigInt, Date, IntervalDay, IntervalMonth, String as Text, Time, Timestamp};
use crate::data::calendar::unit;
use crate::data::calendar::{self, DAY, HOUR, MILLISECOND, MINUTE, SECOND};
use crate::data::{SqlType, Value};
use chrono::{Datelike, NaiveDate};
use keystead_stream::{Error, Result};

pub(super) const FUNCTIONS: &[Builtin] = &[
    function(&["extract"], |site| extract(site, &site.keyword(0)?, 1)),
    function(&["year", "quarter", "month", "week", "hour", "minute", "second"], |site| {
        extract(site, &site.name.to_uppercase(), 0)
    }),
    function(&["dayofyear"], |site| extract(site, "DOY", 0)),
    function(&["dayofmonth"], |site| extract(site, "DAY", 0)),
    function(&["dayofweek"], |site| extract(site, "DOW", 0)),
    function(&["timestampadd"], add),
    function(&["timestampdiff"], difference),
    syntax(&["time for cast"], time_for_cast),
];

/// The type of a date or time argument. A string constant is a timestamp.
fn time_type(site: &Site<'_>, at: usize) -> Result<SqlType> {
    match site.types.get(at) {
        Some(ty @ (Date | Time | Timestamp(_))) => Ok(ty.clone()),
        Some(Text | SqlType::Null) => Ok(Timestamp(3)),
        _ => Err(site.mismatch()),
    }
}

/// Prepares the operand of a cast to `TIME(digits)`, since the type has no precision that the cast could keep.
fn time_for_cast(site: &Site<'_>) -> Result<Bound> {
    match &site.types[..] {
        [ty @ (Time | Timestamp(_)), _] => site.function(&[ty.clone(), BigInt], 2, Time, |a| {
            Ok(Value::Int(calendar::truncate(a.int(0).rem_euclid(DAY), a.int(1).clamp(0, 6) as u8)))
        }),
        [ty, _] => Ok(Bound::new(site.types.clone(), ty.clone(), |a| Ok(a.value(0).clone()))),
        _ => Err(site.mismatch()),
    }
}

fn time_unit(site: &Site<'_>, at: usize) -> Result<(i64, SqlType)> {
    let name = site.keyword(at)?;
    unit(&name)
        .ok_or_else(|| site.refuse(&format!("does not know the unit {name:?}")).with_remedy("use YEAR to MICROSECOND"))
}

/// Moves a timestamp by months.
fn add_months(micros: i64, months: i64) -> Option<i64> {
    calendar::add_months(micros.div_euclid(DAY), months)?.checked_mul(DAY)?.checked_add(micros.rem_euclid(DAY))
}

/// What adds an interval to a value of this type. It takes `None` for an interval that is too long.
pub(super) fn shift(ty: &SqlType, interval: &SqlType) -> Option<impl Fn(i64, Option<i64>) -> Result<Value> + use<>> {
    let add: fn(i64, i64) -> Option<i64> = match (ty, interval) {
        (Timestamp(_), IntervalDay) => i64::checked_add,
        (Timestamp(_), _) => add_months,
        (Date, IntervalDay) => |days, micros| Some(days + micros / DAY),
        (Date, _) => calendar::add_months,
        (Time, IntervalDay) => |time, micros| Some((time + micros % DAY).rem_euclid(DAY)),
        _ => return None,
    };
    let (digits, ty) = (if let Timestamp(digits) = ty { *digits } else { 6 }, ty.clone());
    Some(move |time, size: Option<i64>| {
        let moved = size.and_then(|size| add(time, size)).filter(|moved| ty.holds(*moved));
        moved.map(|moved| Value::Int(calendar::truncate(moved, digits))).ok_or_else(|| overflow(&ty))
    })
}

fn add(site: &Site<'_>) -> Result<Bound> {
    let (size, interval) = time_unit(site, 0)?;
    let ty = match time_type(site, 2)? {
        Date if interval == IntervalDay && size < DAY => Timestamp(6),
        Timestamp(digits) if interval == IntervalDay && size < SECOND => {
            Timestamp(digits.max(if size == 1 { 6 } else { 3 }))
        }
        ty => ty,
    };
    let shift = shift(&ty, &interval).ok_or_else(|| site.mismatch())?;
    site.function(&[Text, BigInt, ty.clone()], 3, ty, move |a| shift(a.int(2), a.int(1).checked_mul(size)))
}

fn difference(site: &Site<'_>) -> Result<Bound> {
    let (size, interval) = time_unit(site, 0)?;
    let ty = if time_type(site, 1)? == Time && interval == IntervalDay { Time } else { Timestamp(6) };
    site.function(&[Text, ty.clone(), ty], 3, SqlType::Int, move |a| {
        let (from, to) = (a.int(1), a.int(2));
        let span = match interval {
            IntervalDay => to.checked_sub(from),
            _ if from <= to => whole_months(from, to),
            _ => whole_months(to, from).map(|months| -months),
        };
        let count = span.map(|span| span / size).filter(|count| SqlType::Int.holds(*count));
        count.map(Value::Int).ok_or_else(|| overflow(&SqlType::Int))
    })
}

/// The months since the year 0.
fn month_number(micros: i64) -> Option<i64> {
    calendar::date(micros.div_euclid(DAY)).map(|date| i64::from(date.year()) * 12 + i64::from(date.month0()))
}

fn whole_months(from: i64, to: i64) -> Option<i64> {
    let months = month_number(to)? - month_number(from)?;
    Some(months - i64::from(add_months(from, months)? > to))
}

fn extract(site: &Site<'_>, field: &str, at: usize) -> Result<Bound> {
    let ty = match site.types.get(at) {
        Some(ty @ (IntervalDay | IntervalMonth)) => ty.clone(),
        _ => time_type(site, at)?,
    };
    let parameters = site.takes(&[Text, ty.clone()][1 - at..], at + 1)?;
    let (factor, is_interval) = (if ty == Date { DAY } else { 1 }, matches!(ty, IntervalDay | IntervalMonth));
    let of_size: fn(i64) -> i64 = match (field, &ty) {
        ("YEAR", IntervalMonth) => |months| months / 12,
        ("MONTH", IntervalMonth) => |months| months % 12,
        (_, IntervalMonth) => return Err(site.mismatch()),
        ("DAY", IntervalDay) => |micros| micros / DAY,
        ("HOUR", _) => |micros| micros / HOUR % 24,
        ("MINUTE", _) => |micros| micros / MINUTE % 60,
        ("SECOND", _) => |micros| micros / SECOND % 60,
        ("MILLISECOND", _) => |micros| micros / MILLISECOND % 1_000,
        ("MICROSECOND", _) => |micros| micros % SECOND,
        ("NANOSECOND", _) => |micros| micros % SECOND * 1_000,
        ("EPOCH", _) => {
            return Ok(Bound::new(parameters, BigInt, move |a| {
                Ok(Value::Int(a.int(at).saturating_mul(factor).div_euclid(SECOND)))
            }));
        }
        (_, Time | IntervalDay) => return Err(site.mismatch()),
        _ => {
            let part = date_part(field).ok_or_else(|| site.refuse(&format!("does not know the field {field:?}")))?;
            return Ok(Bound::new(parameters, BigInt, move |a| {
                let date = calendar::date(a.int(at).div_euclid(DAY / factor)).ok_or_else(|| overflow(&Date))?;
                Ok(Value::Int(part(date)))
            }));
        }
    };
    Ok(Bound::new(parameters, BigInt, move |a| {
        Ok(Value::Int(of_size(if is_interval { a.int(at) } else { a.int(at).rem_euclid(DAY / factor) })))
    }))
}

fn date_part(field: &str) -> Option<fn(NaiveDate) -> i64> {
    Some(match field {
        "MILLENNIUM" => |date| ((date.year() + 999) / 1_000).into(),
        "CENTURY" => |date| ((date.year() + 99) / 100).into(),
        "DECADE" => |date| (date.year() / 10).into(),
        "YEAR" => |date| date.year().into(),
        "ISOYEAR" => |date| date.iso_week().year().into(),
        "QUARTER" => |date| date.quarter().into(),
        "MONTH" => |date| date.month().into(),
        "WEEK" => |date| date.iso_week().week().into(),
        "DAY" => |date| date.day().into(),
        "DOY" | "DAYOFYEAR" => |date| date.ordinal().into(),
        "DOW" | "DAYOFWEEK" => |date| date.weekday().number_from_sunday().into(),
        "ISODOW" => |date| date.weekday().number_from_monday().into(),
        _ => return None,
    })
}

/// `FLOOR` or `CEIL` to a unit. Weeks start on Sunday. From weeks up, the time of day is ignored.
pub(super) fn round(site: &Site<'_>, is_up: bool) -> Result<Bound> {
    round_in(site, is_up, Zone::UTC)
}

/// Rounds an instant by a zone's clocks. An hour that they repeat is two hours, but a day has one start.
pub(super) fn round_in(site: &Site<'_>, is_up: bool, zone: Zone) -> Result<Bound> {
    let (ty, (size, interval)) = (time_type(site, 0)?, time_unit(site, 1)?);
    if ty == Time && (interval == IntervalMonth || size >= DAY) {
        return Err(site.mismatch());
    }
    let has_days = interval == IntervalMonth || size >= DAY;
    let rounded = move |micros: i64| {
        let day = micros.div_euclid(DAY);
        let is_past = |start: i64| i64::from(is_up && start < day);
        if interval == IntervalMonth {
            let date = calendar::date(day)?;
            let start = calendar::add_months(day - i64::from(date.day0()), -(i64::from(date.month0()) % size))?;
            calendar::add_months(start, size * is_past(start))?.checked_mul(DAY)
        } else if size > DAY {
            let start = day - (day + 4).rem_euclid(7);
            (start + 7 * is_past(start)).checked_mul(DAY)
        } else {
            let start = micros.checked_sub(micros.rem_euclid(size))?;
            start.checked_add(if is_up && start < micros { size } else { 0 })
        }
    };
    let rounded = move |instant: i64| {
        let local = zones::to_local(zone, instant);
        match has_days && zone != Zone::UTC {
            true => zone.first_from(rounded(local)? / MILLISECOND).checked_mul(MILLISECOND),
            false => rounded(local)?.checked_sub(local - instant),
        }
    };
    let factor = if ty == Date { DAY } else { 1 };
    site.function(&[ty.clone(), Text], 2, ty.clone(), move |a| {
        let micros = a.int(0).checked_mul(factor).and_then(&rounded).ok_or_else(|| overflow(&ty))?;
        Ok(Value::Int(if ty == Time { micros % DAY } else { micros / factor }))
    })
}

/// `TO_TIMESTAMP_LTZ(number, digits)`: the number counts units with that many fractional digits.
pub(super) fn from_epoch(site: &Site<'_>) -> Result<Bound> {
    let precision = match site.constant(1) {
        Some(Value::Int(digits @ 0..=9)) => (*digits as u8).max(3),
        Some(Value::Null) | None => 3,
        Some(_) => return Err(site.refuse("needs a constant from 0 to 9 as argument 2")),
    };
    let (ty, one) = if site.types[0].is_integer() { (BigInt, 1) } else { (SqlType::Decimal(38, 9), 1_000_000_000) };
    let parameters = [ty, BigInt][..site.types.len().min(2)].to_vec();
    site.takes(&[site.types[0].clone(), BigInt], 1)?;
    Ok(Bound::new(parameters, Timestamp(precision), move |a| {
        let digits @ 0..=9 = a.optional_int(1).unwrap_or(3) else {
            return Err(Error::failed("the precision of TO_TIMESTAMP_LTZ must be from 0 to 9"));
        };
        let nanos = 10_i128.pow(9 - digits as u32);
        let micros = a.digits(0).checked_mul(nanos).and_then(|nanos| i64::try_from(nanos.div_euclid(1_000 * one)).ok());
        // The years 0 to 9999.
        let micros = micros.filter(|micros| (-719_528 * DAY..2_932_897 * DAY).contains(micros));
        Ok(micros.map_or(Value::Null, |micros| Value::Int(calendar::truncate(micros, precision))))
    }))
}
