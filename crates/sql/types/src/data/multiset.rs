//! Multisets. One is held as a map from each element to its count, ordered by element.

use super::Value;
use crate::budget;
use keystead_stream::{Error, ErrorKind, Result};
use std::collections::BTreeMap;

/// The memory of the elements of one multiset, when each is repeated.
const MAX_EXPANDED_BYTES: usize = 256 << 20;

pub(crate) fn counts(parts: &[Value]) -> impl Iterator<Item = (&Value, i64)> {
    parts
        .as_chunks::<2>()
        .0
        .iter()
        .map(|entry| (&entry[0], entry[1].as_int().unwrap_or(0)))
        .filter(|(_, count)| *count > 0)
}

/// A count as an `INT`.
pub(crate) fn count(count: i64) -> Result<Value> {
    i32::try_from(count).map(|_| Value::Int(count)).map_err(|_| Error::failed("a count of a multiset overflows INT"))
}

/// The multiset of the entries of a map, which may have any order and equal keys.
pub fn from_entries(parts: &[Value]) -> Result<Value> {
    let mut merged = BTreeMap::new();
    counts(parts).for_each(|(element, count)| *merged.entry(element).or_insert(0) += count);
    from_ordered(merged.into_iter())
}

pub(crate) fn from_ordered<'a>(counts: impl Iterator<Item = (&'a Value, i64)>) -> Result<Value> {
    counts.flat_map(|(element, times)| [Ok(element.clone()), count(times)]).collect::<Result<_>>().map(Value::List)
}

/// Each element as often as it counts.
pub(crate) fn elements(parts: &[Value]) -> Result<Vec<Value>> {
    let bytes = counts(parts).map(|(element, count)| memory(element).saturating_mul(count as usize));
    let bytes = bytes.fold(0, usize::saturating_add);
    if bytes > MAX_EXPANDED_BYTES {
        let cause = format!("the elements of a multiset would exceed {MAX_EXPANDED_BYTES} bytes");
        return Err(Error::new(ErrorKind::TooLarge, cause).with_remedy("cast it to a MAP to get each with its count"));
    }
    budget::fits(bytes)?;
    let repeated = counts(parts).flat_map(|(element, count)| std::iter::repeat_n(element, count as usize));
    Ok(repeated.cloned().collect())
}

/// The memory of a value with all its parts.
pub(crate) fn memory(value: &Value) -> usize {
    size_of::<Value>()
        + match value {
            Value::Text(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            Value::List(parts) => parts.iter().map(memory).sum(),
            _ => 0,
        }
}
