//! Keys whose bytes sort as their values do, with `NULL` first.
//!
//! Each value is 0 for `NULL`, or 1 followed by: an integer or a decimal's digits, big-endian with the sign inverted; a
//! float's bits, made to sort likewise; text with 0 escaped as 0 255, and ended by 0 0.

use crate::{Column, Kind};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::ops::Bound;

/// Longer keys are cut, so a search for one also finds those that differ only later.
pub const MAX_KEY_BYTES: usize = 128;
/// The key of an entry whose values are not in their usual form.
pub const IRREGULAR: &[u8] = &[0xFF];

const NULL: u8 = 0;
const PRESENT: u8 = 1;

/// A value of a [`Kind`].
#[derive(Clone, Debug, PartialEq)]
pub enum Scalar<'a> {
    /// `NULL`.
    Null,
    /// An integer, boolean, date, time or timestamp.
    Integer(i64),
    /// A decimal's digits.
    Decimal(i128),
    /// A float of either width.
    Float(f64),
    /// Text.
    Text(Cow<'a, str>),
}

impl Scalar<'_> {
    pub(crate) fn put(&self, key: &mut Vec<u8>) {
        key.push(if matches!(self, Scalar::Null) { NULL } else { PRESENT });
        match self {
            Scalar::Null => {}
            Scalar::Integer(number) => key.extend((number ^ i64::MIN).to_be_bytes()),
            Scalar::Decimal(digits) => key.extend((digits ^ i128::MIN).to_be_bytes()),
            Scalar::Float(number) => {
                // The zeros are equal, and so are all NaNs, which sort last.
                let bits = if number.is_nan() { i64::MAX } else { (number + 0.0).to_bits().cast_signed() };
                key.extend((if bits < 0 { !bits } else { bits ^ i64::MIN }).to_be_bytes());
            }
            Scalar::Text(text) => {
                for byte in text.bytes().take(MAX_KEY_BYTES) {
                    key.push(byte);
                    key.extend((byte == 0).then_some(0xFF));
                }
                key.extend([0, 0]);
            }
        }
    }
}

/// The bytes that these leading columns take of a key.
pub(crate) fn prefix_len(columns: &[Column], key: &[u8]) -> usize {
    let length = columns.iter().fold(0, |at, column| match (key.get(at..), column.kind) {
        (Some([PRESENT, text @ ..]), Kind::Text) => {
            text.windows(2).position(|pair| pair == [0, 0]).map_or(key.len(), |end| at + end + 3)
        }
        (Some([PRESENT, ..]), Kind::Decimal(_)) => at + 17,
        (Some([PRESENT, ..]), _) => at + 9,
        _ => at + 1,
    });
    length.min(key.len())
}

/// The keys from one up to, but without, another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Range {
    /// Its start.
    pub from: Bytes,
    /// Its end.
    pub to: Bytes,
}

/// The first key behind all those that start with these bytes.
fn successor(mut prefix: Vec<u8>) -> Vec<u8> {
    while prefix.pop_if(|last| *last == 0xFF).is_some() {}
    match prefix.last_mut() {
        Some(last) => *last += 1,
        None => prefix.push(PRESENT + 1),
    }
    prefix
}

impl Range {
    /// The keys that start with these values.
    pub fn equal(values: &[Scalar<'_>]) -> Range {
        Range::of(values, [Bound::Unbounded, Bound::Unbounded])
    }

    /// The keys that start with these values, and whose next one is within the bounds. A bound excludes `NULL`.
    pub fn of(values: &[Scalar<'_>], [low, high]: [Bound<&Scalar<'_>>; 2]) -> Range {
        let mut prefix = Vec::new();
        values.iter().for_each(|value| value.put(&mut prefix));
        // A key that was cut stands for values on both sides of the bound.
        let edge = |mut key: Vec<u8>, is_behind: bool, is_end: bool| {
            let is_behind = if key.len() > MAX_KEY_BYTES { is_end } else { is_behind };
            key.truncate(MAX_KEY_BYTES);
            Bytes::from(if is_behind { successor(key) } else { key })
        };
        let with = |value: &Scalar<'_>| {
            let mut key = prefix.clone();
            value.put(&mut key);
            key
        };
        let from = match (low, high) {
            (Bound::Included(value), _) => edge(with(value), false, false),
            (Bound::Excluded(value), _) => edge(with(value), true, false),
            (Bound::Unbounded, Bound::Unbounded) => edge(prefix.clone(), false, false),
            (Bound::Unbounded, _) => edge(with(&Scalar::Null), true, false),
        };
        let to = match high {
            Bound::Included(value) => edge(with(value), true, true),
            Bound::Excluded(value) => edge(with(value), false, true),
            Bound::Unbounded => edge(prefix.clone(), true, true),
        };
        Range { from, to }
    }

    /// The same keys in ascending, disjoint ranges.
    pub fn union(mut ranges: Vec<Range>) -> Vec<Range> {
        ranges.retain(|range| range.from < range.to);
        ranges.sort_unstable();
        ranges.dedup_by(|next, kept| {
            let overlaps = next.from <= kept.to;
            if overlaps && next.to > kept.to {
                kept.to = next.to.clone();
            }
            overlaps
        });
        ranges
    }
}
