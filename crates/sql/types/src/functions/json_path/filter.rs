//! The conditions of `[?(...)]` in a JSON path.

use super::{Outcome, Search, Steps};
use crate::functions::java_regex::JavaRegex;
use keystead_stream::{Error, Result};
use serde_json::value::RawValue;
use serde_json::{Number, Value as Json};
use std::borrow::Cow;
use std::cmp::Ordering;

pub(super) enum Filter {
    Any(Vec<Filter>),
    All(Vec<Filter>),
    Not(Box<Filter>),
    Exists(Operand),
    Compare(Operand, Relation, Operand),
    Matches(Operand, Box<JavaRegex>),
}

pub(super) enum Operand {
    Constant(Json),
    /// From `@`.
    Current(Steps),
    /// From `$`.
    Root(Steps),
}

/// No relation holds if an operand is missing.
type Relation = fn(&Json, &Json) -> bool;

/// Each operator, whether it is negated, and its relation. An operator precedes those that it starts with.
pub(super) const OPERATORS: [(&str, bool, Relation); 16] = [
    ("===", false, is_identical),
    ("!==", true, is_identical),
    ("==", false, is_equal),
    ("!=", true, is_equal),
    ("<=", false, |a, b| order(a, b).is_some_and(Ordering::is_le)),
    (">=", false, |a, b| order(a, b).is_some_and(Ordering::is_ge)),
    ("<", false, |a, b| order(a, b).is_some_and(Ordering::is_lt)),
    (">", false, |a, b| order(a, b).is_some_and(Ordering::is_gt)),
    ("in", false, is_in),
    ("nin", true, |a, b| !b.is_array() || is_in(a, b)),
    ("subsetof", false, |a, b| shared(a, b).is_some_and(|count| Some(count) == size(a))),
    ("anyof", false, |a, b| shared(a, b).is_some_and(|count| count > 0)),
    ("noneof", false, |a, b| shared(a, b) == Some(0)),
    ("contains", false, |a, b| a.as_str().zip(b.as_str()).map_or_else(|| is_in(b, a), |(a, b)| a.contains(b))),
    ("size", false, |a, b| size(a).is_some_and(|size| b.as_u64() == Some(size as u64))),
    ("empty", false, |a, b| {
        size(a).or(a.as_object().map(serde_json::Map::len)).is_some_and(|size| b.as_bool() == Some(size == 0))
    }),
];

fn order_of_numbers(a: &Number, b: &Number) -> Option<Ordering> {
    a.as_i128().zip(b.as_i128()).map(|(a, b)| a.cmp(&b)).or_else(|| a.as_f64().partial_cmp(&b.as_f64()))
}

fn order(a: &Json, b: &Json) -> Option<Ordering> {
    match (a, b) {
        (Json::Number(a), Json::Number(b)) => order_of_numbers(a, b),
        (Json::String(a), Json::String(b)) => Some(a.cmp(b)),
        _ => None,
    }
}

fn is_identical(a: &Json, b: &Json) -> bool {
    order(a, b).map_or_else(|| a == b, Ordering::is_eq)
}

/// Between a number and a string, the right operand takes the type of the left.
fn is_equal(a: &Json, b: &Json) -> bool {
    match (a, b) {
        (Json::Number(a), Json::String(b)) => b.parse().is_ok_and(|b| order_of_numbers(a, &b) == Some(Ordering::Equal)),
        (Json::String(a), Json::Number(b)) => *a == b.to_string(),
        _ => is_identical(a, b),
    }
}

fn is_in(value: &Json, all: &Json) -> bool {
    all.as_array().is_some_and(|all| all.iter().any(|other| is_equal(value, other)))
}

/// How many elements of one array are in another.
fn shared(a: &Json, b: &Json) -> Option<usize> {
    Some(a.as_array().filter(|_| b.is_array())?.iter().filter(|value| is_in(value, b)).count())
}

fn size(json: &Json) -> Option<usize> {
    json.as_array().map(Vec::len).or(json.as_str().map(|text| text.chars().count()))
}

impl Operand {
    /// With `is_lax`, what is missing counts as `null`.
    fn value<'a>(&self, search: &mut Search<'a>, current: &'a RawValue, is_lax: bool) -> Result<Option<Cow<'_, Json>>> {
        let outcome = match self {
            Operand::Constant(json) => return Ok(Some(Cow::Borrowed(json))),
            Operand::Current(steps) => search.follow(steps, current, is_lax)?,
            Operand::Root(steps) => search.follow(steps, search.root, is_lax)?,
        };
        let Outcome::Found(json) = outcome else { return Ok(is_lax.then_some(Cow::Owned(Json::Null))) };
        search.charge(json.get().len())?;
        let unreadable = |error| Error::failed(format!("the filter of a JSON path cannot read a value: {error}"));
        Ok(Some(Cow::Owned(serde_json::from_str(json.get()).map_err(unreadable)?)))
    }
}

impl Filter {
    pub(super) fn accepts<'a>(&self, search: &mut Search<'a>, current: &'a RawValue) -> Result<bool> {
        let is_lax = search.is_lax;
        match self {
            Filter::Any(parts) => parts.iter().try_fold(false, |any, part| Ok(any || part.accepts(search, current)?)),
            Filter::All(parts) => parts.iter().try_fold(true, |all, part| Ok(all && part.accepts(search, current)?)),
            Filter::Not(inner) => Ok(!inner.accepts(search, current)?),
            Filter::Exists(operand) => Ok(operand.value(search, current, false)?.is_some()),
            Filter::Compare(left, relation, right) => {
                let operands = left.value(search, current, is_lax)?.zip(right.value(search, current, is_lax)?);
                let Some((left, right)) = operands else { return Ok(false) };
                let count = |json: &Json| json.as_array().map_or(1, Vec::len);
                search.charge(count(&left) * count(&right))?;
                Ok(relation(&left, &right))
            }
            Filter::Matches(operand, regex) => {
                let value = operand.value(search, current, is_lax)?.unwrap_or_default();
                let candidates = value.as_array().map_or(std::slice::from_ref(&*value), Vec::as_slice);
                candidates.iter().try_fold(false, |any, json| match json {
                    _ if any => Ok(true),
                    Json::String(text) => regex.is_match(text),
                    Json::Number(_) | Json::Bool(_) => regex.is_match(&json.to_string()),
                    _ => regex.is_match(""),
                })
            }
        }
    }
}
