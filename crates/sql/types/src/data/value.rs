//! One SQL value.

use keystead_stream::Timestamp;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

/// The values of one row, in the order of its columns.
pub type Row = Vec<Value>;

/// A value without its type. [`SqlType`](super::SqlType) says how each type is held.
///
/// Equality and order are those of `GROUP BY` and `ORDER BY`: `NULL` equals itself and sorts first, NaN equals itself
/// and sorts last, and the two zeros are equal.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Value {
    /// `NULL`.
    #[default]
    Null,
    /// A boolean.
    Bool(bool),
    /// An integer, date, time, timestamp or interval.
    Int(i64),
    /// A floating-point number.
    Float(#[serde(with = "as_text")] f64),
    /// A decimal's digits; its type has the scale.
    Decimal(#[serde(with = "as_text")] i128),
    /// A string.
    Text(String),
    /// A byte string.
    Bytes(Vec<u8>),
    /// An array, map or row.
    List(Vec<Value>),
}

impl Value {
    /// The `TIMESTAMP` of an event time.
    pub fn timestamp(time: Timestamp) -> Value {
        Value::Int(time.0.saturating_mul(1_000))
    }

    /// The event time of a `TIMESTAMP`, rounded down to milliseconds.
    pub fn event_time(&self) -> Option<Timestamp> {
        self.as_int().map(|micros| Timestamp(micros.div_euclid(1_000)))
    }

    /// Whether it is `NULL`.
    pub fn is_null(&self) -> bool {
        matches!(self, Value::Null)
    }

    /// The number in an `Int`.
    pub fn as_int(&self) -> Option<i64> {
        if let Value::Int(number) = self { Some(*number) } else { None }
    }

    /// Becomes this string, in the buffer that it has if it is one.
    #[inline]
    pub(crate) fn set_text(&mut self, text: &str) {
        match self {
            Value::Text(buffer) => {
                buffer.clear();
                buffer.push_str(text);
            }
            other => *other = Value::Text(text.to_owned()),
        }
    }

    /// Becomes this number. Unlike an assignment, it usually calls no destructor.
    #[inline]
    pub(crate) fn set_int(&mut self, number: i64) {
        match self {
            Value::Int(own) => *own = number,
            other => *other = Value::Int(number),
        }
    }

    /// Becomes a copy of `other`, without allocating for a string that fits.
    #[inline]
    #[doc(hidden)]
    pub fn set(&mut self, other: &Value) {
        match other {
            Value::Int(number) => self.set_int(*number),
            Value::Text(text) => self.set_text(text),
            other => *self = other.clone(),
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Value::Null => 0,
            Value::Bool(_) => 1,
            Value::Int(_) => 2,
            Value::Float(_) => 3,
            Value::Decimal(_) => 4,
            Value::Text(_) => 5,
            Value::Bytes(_) => 6,
            Value::List(_) => 7,
        }
    }
}

/// Maps all NaNs to one, and both zeros to one.
pub(crate) fn canonical(number: f64) -> f64 {
    if number.is_nan() { f64::NAN } else { number + 0.0 }
}

impl Ord for Value {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Value::Int(a), Value::Int(b)) => a.cmp(b),
            (Value::Text(a), Value::Text(b)) => a.cmp(b),
            (Value::Bool(a), Value::Bool(b)) => a.cmp(b),
            (Value::Float(a), Value::Float(b)) => canonical(*a).total_cmp(&canonical(*b)),
            (Value::Decimal(a), Value::Decimal(b)) => a.cmp(b),
            (Value::Bytes(a), Value::Bytes(b)) => a.cmp(b),
            (Value::List(a), Value::List(b)) => a.cmp(b),
            _ => self.rank().cmp(&other.rank()),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        if let (Value::Int(a), Value::Int(b)) = (self, other) { a == b } else { self.cmp(other).is_eq() }
    }
}

impl Eq for Value {}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Value::Null => state.write_u8(0),
            Value::Bool(value) => value.hash(state),
            Value::Int(value) => value.hash(state),
            Value::Float(value) => canonical(*value).to_bits().hash(state),
            Value::Decimal(value) => value.hash(state),
            Value::Text(value) => value.hash(state),
            Value::Bytes(value) => value.hash(state),
            Value::List(values) => values.hash(state),
        }
    }
}

/// Plans are stored as JSON, whose numbers hold neither 128 bits nor NaN.
mod as_text {
    use serde::{Deserialize, Deserializer, Serializer, de};
    use std::fmt::Display;
    use std::str::FromStr;

    pub(super) fn serialize<S: Serializer>(value: &impl Display, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(value)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(from: D) -> Result<T, D::Error> {
        String::deserialize(from)?.parse().map_err(de::Error::custom)
    }
}
