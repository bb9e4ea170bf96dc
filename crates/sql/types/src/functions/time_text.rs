//! Functions that write and read dates and times as text.

use super::java_time::Dialect::{self, Formatter, Simple};
use super::java_time::{Parser, Pattern};
use super::library::{Builtin, function};
use super::site::{Bound, Site, text};
use super::temporal::from_epoch;
use super::zones::{self, Zone};
use crate::data::SqlType::{BigInt, Date, String as Text, Timestamp};
use crate::data::calendar::{self, DAY, SECOND};
use crate::data::{SqlType, Value};
use keystead_stream::Result;

const DEFAULT_PATTERN: &str = "yyyy-MM-dd HH:mm:ss";

pub(super) const FUNCTIONS: &[Builtin] = &[
    function(&["date_format"], |site| date_format(site, Zone::UTC)),
    function(&["from_unixtime"], |site| from_unixtime(site, Zone::UTC)),
    function(&["to_timestamp"], |site| parse(site, Timestamp(3), Formatter, Zone::UTC)),
    function(&["to_timestamp_ltz"], |site| match &site.types[..] {
        [number, ..] if number.is_numeric() => from_epoch(site),
        [SqlType::Null, digits] if digits.is_integer() => from_epoch(site),
        [_, _, _] => parse_in_zone(site),
        _ => parse(site, Timestamp(3), Formatter, Zone::UTC),
    }),
    function(&["to_date"], |site| parse(site, Date, Simple, Zone::UTC)),
    function(&["unix_timestamp"], |site| unix_timestamp(site, Zone::UTC)),
    function(&["convert_tz"], convert_zone),
];

pub(super) fn date_format(site: &Site<'_>, zone: Zone) -> Result<Bound> {
    match site.types.first() {
        Some(Text) => format(site, Text, Simple, zone),
        Some(ty @ Timestamp(_)) => format(site, ty.clone(), Formatter, zone),
        _ => format(site, Timestamp(3), Formatter, zone),
    }
}

pub(super) fn from_unixtime(site: &Site<'_>, zone: Zone) -> Result<Bound> {
    format(site, BigInt, Simple, zone)
}

pub(super) fn unix_timestamp(site: &Site<'_>, zone: Zone) -> Result<Bound> {
    parse(site, BigInt, Simple, zone)
}

/// What reads a time for which no pattern is given.
fn standard_reader(dialect: Dialect, zone: Zone) -> Result<impl Fn(&str) -> Result<Option<i64>>> {
    let (with_time, alone) = (Parser::new(DEFAULT_PATTERN, dialect)?, Parser::new("yyyy-MM-dd", Formatter)?);
    Ok(move |text: &str| match zones::parse_standard(text, |local| zones::to_instants(zone, local)[1]) {
        None if dialect == Simple || text.contains(':') => with_time.parse(text, zone),
        None => alone.parse(text, zone),
        time => Ok(time),
    })
}

/// Formats a timestamp, a string, or a `BIGINT` of seconds.
fn format(site: &Site<'_>, ty: SqlType, dialect: Dialect, zone: Zone) -> Result<Bound> {
    let (pattern, read) =
        (site.prepare(1, move |source| Pattern::new(source, dialect))?, standard_reader(dialect, zone)?);
    let (factor, required) = if ty == BigInt { (SECOND, 1) } else { (1, 2) };
    site.function(&[ty, Text], required, Text, move |a| {
        let micros = a.optional_text(0).map_or(Ok(a.int(0).checked_mul(factor)), &read)?;
        pattern.with(a.optional_text(1).unwrap_or(DEFAULT_PATTERN), |pattern| {
            Ok(text(micros.and_then(|micros| pattern.format(micros, zone))))
        })
    })
}

fn parse(site: &Site<'_>, result: SqlType, dialect: Dialect, zone: Zone) -> Result<Bound> {
    let (parser, read) =
        (site.prepare(1, move |source| Parser::new(source, dialect))?, standard_reader(dialect, zone)?);
    site.function(&[Text, Text], 1, result.clone(), move |a| {
        let time = match a.optional_text(1) {
            Some(source) => parser.with(source, |parser| parser.parse(a.text(0), zone))?,
            None if result == Date => calendar::parse_partial_date(a.text(0)).map(|day| day * DAY),
            None => read(a.text(0))?,
        };
        Ok(match (time, &result) {
            (Some(time), BigInt) => Value::Int(time.div_euclid(SECOND)),
            (None, BigInt) => Value::Int(i64::MIN),
            (Some(time), Date) => Value::Int(time.div_euclid(DAY)),
            (Some(time), _) => Value::Int(calendar::truncate(time, 3)),
            (None, _) => Value::Null,
        })
    })
}

/// `TO_TIMESTAMP_LTZ(text, pattern, zone)`. A constant pattern decides how many digits are kept.
fn parse_in_zone(site: &Site<'_>) -> Result<Bound> {
    site.planned_text(2).map(|name| zones::known(site, name)).transpose()?;
    let digits = if matches!(site.constant(1), Some(Value::Text(it)) if it.contains("SSSS")) { 6 } else { 3 };
    let parser = site.prepare(1, |source| Parser::new(source, Formatter))?;
    site.function(&[Text, Text, Text], 3, Timestamp(digits), move |a| {
        let Some(zone) = zones::named(a.text(2)) else { return Ok(Value::Null) };
        let time = parser.with(a.text(1), |parser| parser.parse(a.text(0), zone))?;
        Ok(time.map_or(Value::Null, |time| Value::Int(calendar::truncate(time, digits))))
    })
}

fn convert_zone(site: &Site<'_>) -> Result<Bound> {
    (1..3).filter_map(|at| site.planned_text(at)).try_for_each(|name| zones::known(site, name).map(drop))?;
    let read = standard_reader(Simple, Zone::UTC)?;
    site.function(&[Text, Text, Text], 3, Text, move |a| {
        Ok(text(read(a.text(0))?.and_then(|time| {
            let [_, instant] = zones::to_instants(zones::named(a.text(1))?, time);
            let local = zones::to_local(zones::named(a.text(2))?, instant);
            let mut converted = String::new();
            calendar::write_timestamp(&mut converted, local, ' ', 0);
            Some(converted)
        })))
    })
}
