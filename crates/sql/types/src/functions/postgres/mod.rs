//! PostgreSQL's meaning of functions that DataFusion offers to batch queries under its names.

pub(super) mod overloads;

use super::search::Search;
use super::site::text;
use super::to_char::Template;
use crate::budget;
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

/// Whether each text has a match. A constant is an array of one row.
pub fn regexp_like(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    /// A join may alternate between patterns.
    const KEPT_PATTERNS: usize = 16;
    let arguments = arguments.iter().map(to_values).collect::<Result<Vec<_>>>()?;
    let (mut results, mut known) = (vec![Value::Null; rows], Vec::new());
    for (row, result) in results.iter_mut().enumerate() {
        let text = |at: usize| match arguments.get(at).and_then(|cells| cells.get(row).or(cells.first())) {
            Some(Value::Text(text)) => Some(text.as_str()),
            _ => None,
        };
        let (Some(all), Some(source), flags) = (text(0), text(1), text(2).unwrap_or_default()) else { continue };
        budget::check()?;
        let at = match known.iter().position(|(key, _)| *key == (source, flags)) {
            Some(at) => at,
            None => {
                known.truncate(KEPT_PATTERNS - 1);
                known.push(((source, flags), with_flags(source, flags)?));
                known.len() - 1
            }
        };
        *result = Value::Bool(known[at].1.is_match(all)?);
    }
    to_array(&SqlType::Boolean, results.iter())
}

/// A regular expression whose searches a cancellation ends.
pub struct Pattern(Search);

impl Pattern {
    pub fn new(source: &str, flags: &str) -> Result<Pattern> {
        with_flags(source, flags).map(Pattern)
    }

    pub fn is_match(&self, text: &str) -> Result<bool> {
        self.0.is_match(text)
    }

    /// Replaces the first match, or all. `\1` in the replacement is a group.
    pub fn replace(&self, text: &str, replacement: &str, is_global: bool) -> Result<Value> {
        overloads::replace(&self.0, text, replacement, is_global)
    }

    /// The first group of the first match, or the match if there is no group.
    pub fn extract<'a>(&self, text: &'a str) -> Result<Option<&'a str>> {
        Ok(self.0.find(text, 0, self.0.groups().get(1).copied().unwrap_or(0))?.and_then(|found| found.group))
    }
}

fn with_flags(source: &str, flags: &str) -> Result<Search> {
    if flags.is_empty() { Search::new(source, source) } else { Search::new(&format!("(?{flags}){source}"), source) }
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
            (_, Some(Value::Text(flags))) => with_flags(source, flags)?,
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
