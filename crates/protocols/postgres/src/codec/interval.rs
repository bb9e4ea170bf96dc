//! Intervals in Postgres' style, such as `1 day 02:30:00` and `5m`.

use super::{Typed, malformed};
use crate::{Error, Result, Type, Value};
use keystead_sql_streaming::data::calendar::{DAY, HOUR, MILLISECOND, MINUTE, SECOND};
use keystead_sql_streaming::data::{SqlType, decimal};

/// The names of each unit, and its months and microseconds.
const UNITS: [(&str, i64, i64); 9] = [
    ("y yr yrs year years", 12, 0),
    ("mon mons month months", 1, 0),
    ("w week weeks", 0, 7 * DAY),
    ("d day days", 0, DAY),
    ("h hr hrs hour hours", 0, HOUR),
    ("m min mins minute minutes", 0, MINUTE),
    ("s sec secs second seconds", 0, SECOND),
    ("ms msec msecs millisecond milliseconds", 0, MILLISECOND),
    ("us usec usecs microsecond microseconds", 0, 1),
];

pub(super) fn of(months: i64, micros: i64) -> Result<Typed> {
    match (months, micros) {
        (0, _) => Ok((Value::Int(micros), SqlType::IntervalDay)),
        (_, 0) => Ok((Value::Int(months), SqlType::IntervalMonth)),
        _ => Err(Error::unsupported("an interval of both months and days")),
    }
}

pub(super) fn read(text: &str) -> Result<Typed> {
    let (months, micros) = parts(text.to_ascii_lowercase().trim()).ok_or_else(|| malformed(text, Type::INTERVAL))?;
    of(months, micros)
}

/// `None` unless the product is whole.
fn times(count: &str, size: i64) -> Option<i64> {
    const BILLION: i128 = 1_000_000_000;
    let billionths = decimal::parse(count, 38, 9)?.checked_mul(size.into())?;
    i64::try_from(billionths / BILLION).ok().filter(|_| billionths % BILLION == 0)
}

fn parts(text: &str) -> Option<(i64, i64)> {
    let (mut rest, sign) = text.strip_suffix(" ago").map_or((text, 1), |rest| (rest, -1));
    let (mut months, mut micros) = (0_i64, 0_i64);
    loop {
        let after_count = rest.trim_start_matches(|letter: char| letter.is_ascii_digit() || "+-.:".contains(letter));
        let after_unit = after_count.trim_start().trim_start_matches(char::is_alphabetic);
        let (count, unit) = (rest.strip_suffix(after_count)?, after_count.strip_suffix(after_unit)?.trim());
        rest = after_unit.trim_start_matches([' ', ',']);
        if count.contains(':') && unit.is_empty() {
            let (clock, sign) = count.strip_prefix('-').map_or((count, sign), |clock| (clock, -sign));
            let lacks_hours = clock.contains('.') && clock.matches(':').count() == 1;
            for (count, size) in clock.splitn(3, ':').zip(&[HOUR, MINUTE, SECOND][usize::from(lacks_hours)..]) {
                micros = micros.checked_add(times(count, sign * size)?)?;
            }
        } else {
            let unit = if !unit.is_empty() {
                unit
            } else if rest.is_empty() {
                "s"
            } else {
                "d"
            };
            let (_, in_months, in_micros) =
                UNITS.iter().find(|(names, ..)| names.split(' ').any(|name| name == unit))?;
            months = months.checked_add(times(count, sign * in_months)?)?;
            micros = micros.checked_add(times(count, sign * in_micros)?)?;
        }
        if rest.is_empty() {
            return SqlType::IntervalMonth.holds(months).then_some((months, micros));
        }
    }
}

pub(super) fn to_text(size: i64, own: &SqlType) -> String {
    let (months, micros) = if *own == SqlType::IntervalMonth { (size, 0) } else { (0, size) };
    let counts = [(months / 12, "year"), (months % 12, "mon"), (micros / DAY, "day")];
    let counted = |(count, unit): &(i64, &str)| format!("{count} {unit}{}", if *count == 1 { "" } else { "s" });
    let mut words: Vec<String> = counts.iter().filter(|(count, _)| *count != 0).map(counted).collect();
    if micros % DAY != 0 || words.is_empty() {
        let clock = super::text::to_text(&Value::Int((micros % DAY).abs()), Type::TIME);
        words.push(if micros < 0 { format!("-{clock}") } else { clock });
    }
    words.join(" ")
}
