//! Functions that write and read dates and times as text.

use super::java_time::Dialect::{self, Formatter, Simple};
use super::java_time::{Parser, Pattern};
use super::library::{Builtin, function};
use super::site::{Bound, Site, text};
use super::temporal::from_epoch;
use super::zones::Zone;
use crate::data::SqlType::{BigInt, Date, String as Text, Timestamp};
use crate::data::calendar::{self, DAY, SECOND};
use crate::data::text::quoted;
use crate::data::{SqlType, Value};
use keystead_stream::Result;

const DEFAULT_PATTERN: &str = "yyyy-MM-dd HH:mm:ss";

pub(super) const FUNCTIONS: &[Builtin] = &[
    function(&["date_format"], |site| match site.types.first() {
        Some(Text) => format(site, Text, Simple),
        Some(ty @ Timestamp(_)) => format(site, ty.clone(), Formatter),
        _ => format(site, Timestamp(3), Formatter),
    }),
    function(&["from_unixtime"], |site| format(site, BigInt, Simple)),
    function(&["to_timestamp"], |site| parse(site, Timestamp(3), Formatter)),
    function(&["to_timestamp_ltz"], |site| match site.types.first().is_some_and(SqlType::is_numeric) {
        true => from_epoch(site),
        false => parse(site, Timestamp(3), Formatter),
    }),
    function(&["to_date"], |site| parse(site, Date, Simple)),
    function(&["unix_timestamp"], |site| parse(site, BigInt, Simple)),
    function(&["convert_tz"], convert_zone),
];

/// What reads a time for which no pattern is given.
fn standard_reader(dialect: Dialect) -> Result<impl Fn(&str) -> Result<Option<i64>>> {
    let (with_time, alone) = (Parser::new(DEFAULT_PATTERN, dialect)?, Parser::new("yyyy-MM-dd", Formatter)?);
    Ok(move |text: &str| match calendar::parse_timestamp(text) {
        None if dialect == Simple || text.contains(':') => with_time.parse(text),
        None => alone.parse(text),
        time => Ok(time),
    })
}

/// Formats a timestamp, a string, or a `BIGINT` of seconds.
fn format(site: &Site<'_>, ty: SqlType, dialect: Dialect) -> Result<Bound> {
    let (pattern, read) = (site.prepare(1, move |source| Pattern::new(source, dialect))?, standard_reader(dialect)?);
    let (factor, required) = if ty == BigInt { (SECOND, 1) } else { (1, 2) };
    site.function(&[ty, Text], required, Text, move |a| {
        let micros = a.optional_text(0).map_or(Ok(a.int(0).checked_mul(factor)), &read)?;
        pattern.with(a.optional_text(1).unwrap_or(DEFAULT_PATTERN), |pattern| {
            Ok(text(micros.and_then(|micros| pattern.format(micros))))
        })
    })
}

fn parse(site: &Site<'_>, result: SqlType, dialect: Dialect) -> Result<Bound> {
    let (parser, read) = (site.prepare(1, move |source| Parser::new(source, dialect))?, standard_reader(dialect)?);
    site.function(&[Text, Text], 1, result.clone(), move |a| {
        let time = match a.optional_text(1) {
            Some(source) => parser.with(source, |parser| parser.parse(a.text(0)))?,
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

fn convert_zone(site: &Site<'_>) -> Result<Bound> {
    if let Some(name) = (1..3).filter_map(|at| site.planned_text(at)).find(|name| Zone::named(name).is_none()) {
        let error = site.refuse(&format!("does not know the time zone {}", quoted(name)));
        return Err(error.with_remedy("use a name such as Europe/Berlin, or an offset such as GMT+05:30"));
    }
    let read = standard_reader(Simple)?;
    site.function(&[Text, Text, Text], 3, Text, move |a| {
        Ok(text(read(a.text(0))?.and_then(|time| {
            let local = Zone::named(a.text(2))?.to_local(Zone::named(a.text(1))?.to_utc(time)?)?;
            let mut converted = String::new();
            calendar::write_timestamp(&mut converted, local, ' ', 0);
            Some(converted)
        })))
    })
}
