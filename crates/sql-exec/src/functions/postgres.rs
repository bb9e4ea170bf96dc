//! PostgreSQL's meaning of functions that DataFusion offers to batch queries under its names.

use super::search::Search;
use super::site::text;
use super::to_char::Template;
use crate::data::arrow::{to_array, to_values};
use crate::data::{SqlType, Value};
use arrow::array::ArrayRef;
use keystead_stream::Result;

/// Formats times. `original` gives DataFusion's results, which are taken for the patterns that are its own.
pub fn to_char(times: &ArrayRef, patterns: &ArrayRef, original: &dyn Fn() -> Result<ArrayRef>) -> Result<ArrayRef> {
    let (ty, patterns) = (SqlType::from_arrow(times.data_type())?, to_values(patterns)?);
    let is_original = |source: &str| match ty {
        SqlType::IntervalDay => ["pretty", "ISO8601"].iter().any(|name| name.eq_ignore_ascii_case(source)),
        _ => source.contains('%'),
    };
    let mut results = match patterns.iter().any(|pattern| matches!(pattern, Value::Text(source) if is_original(source)))
    {
        true => to_values(&original()?)?,
        false => vec![Value::Null; patterns.len()],
    };
    let mut last: Option<Template<'_>> = None;
    for ((time, pattern), result) in to_values(times)?.iter().zip(&patterns).zip(&mut results) {
        match (time, pattern) {
            (_, Value::Text(source)) if is_original(source) => {}
            (Value::Int(time), Value::Text(source)) if !source.is_empty() => {
                let known = last.take().filter(|template| template.source == source);
                *result = last.insert(known.map_or_else(|| Template::new(source, &ty), Ok)?).format(*time)?;
            }
            _ => *result = Value::Null,
        }
    }
    to_array(&SqlType::String, results.iter())
}

/// How many `unit`s of microseconds times or intervals have beyond a multiple of `period`, as a `DOUBLE` or `INT`.
pub fn time_part(times: &ArrayRef, unit: i64, period: i64, result: &SqlType) -> Result<ArrayRef> {
    let is_interval = SqlType::from_arrow(times.data_type())? == SqlType::IntervalDay;
    let part = |time: i64| {
        let rest = if is_interval { time % period } else { time.rem_euclid(period) };
        if *result == SqlType::Double { Value::Float(rest as f64 / unit as f64) } else { Value::Int(rest / unit) }
    };
    let parts: Vec<Value> = to_values(times)?.iter().map(|time| time.as_int().map_or(Value::Null, part)).collect();
    to_array(result, parts.iter())
}

/// The groups of the first match, or the match if there are none. A group that took no part in it is `NULL`.
pub fn regexp_match(texts: &ArrayRef, patterns: &ArrayRef, flags: Option<&ArrayRef>) -> Result<ArrayRef> {
    let (patterns, flags) = (to_values(patterns)?, flags.map(to_values).transpose()?.unwrap_or_default());
    let (mut results, mut last) = (to_values(texts)?, None);
    for (at, (result, pattern)) in results.iter_mut().zip(&patterns).enumerate() {
        let (Value::Text(all), Value::Text(source)) = (std::mem::take(result), pattern) else { continue };
        let key = (source, flags.get(at));
        let regex = match (last.take(), flags.get(at)) {
            (Some((known, regex)), _) if known == key => regex,
            (_, Some(Value::Null)) => continue,
            (_, Some(Value::Text(flags))) if !flags.is_empty() => Search::new(&format!("(?{flags}){source}"), source)?,
            _ => Search::new(source, source)?,
        };
        if let Some(whole) = regex.find(&all, 0, 0)? {
            let groups = regex.groups();
            let group = |at: &usize| Ok(text(regex.find(&all, whole.range.start, *at)?.and_then(|found| found.group)));
            *result = Value::List(groups[usize::from(groups.len() > 1)..].iter().map(group).collect::<Result<_>>()?);
        }
        last = Some((key, regex));
    }
    to_array(&SqlType::Array(Box::new(SqlType::String)), results.iter())
}
