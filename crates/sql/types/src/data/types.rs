//! The types of columns and expressions.

use super::{Details, Value, decimal};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A SQL type. Each variant names the [`Value`] that holds it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum SqlType {
    /// The type of an untyped `NULL`.
    Null,
    /// `Bool`.
    Boolean,
    /// `Int`, 8 bits.
    TinyInt,
    /// `Int`, 16 bits.
    SmallInt,
    /// `Int`, 32 bits.
    Int,
    /// `Int`, 64 bits.
    BigInt,
    /// `Float`, rounded to 32 bits.
    Float,
    /// `Float`.
    Double,
    /// `Decimal`, with its precision and scale.
    Decimal(u8, i8),
    /// `Text`.
    String,
    /// `Bytes`.
    Bytes,
    /// `Int`: days since 1970-01-01.
    Date,
    /// `Int`: microseconds since midnight.
    Time,
    /// `Int`: microseconds since 1970-01-01 00:00 UTC, with the declared number of fractional digits.
    Timestamp(u8),
    /// `Int`: microseconds.
    IntervalDay,
    /// `Int`: months.
    IntervalMonth,
    /// `List` of the elements.
    Array(Box<SqlType>),
    /// `List` of keys and values, alternating.
    Map(Box<SqlType>, Box<SqlType>),
    /// `List` of the fields.
    Row(Vec<Column>),
    /// `List` of the distinct elements in their order, each followed by its count as an `Int`.
    Multiset(Box<SqlType>),
}

impl SqlType {
    /// Whether it is one of the four integer types.
    pub fn is_integer(&self) -> bool {
        self.integer_bits().is_some()
    }

    /// Whether it is an integer, decimal or floating-point type.
    pub fn is_numeric(&self) -> bool {
        self.digits().is_some() || self.is_float()
    }

    #[doc(hidden)]
    pub fn is_float(&self) -> bool {
        matches!(self, SqlType::Float | SqlType::Double)
    }

    /// Whether all its precisions and scales are in range.
    #[doc(hidden)]
    pub fn is_valid(&self) -> bool {
        match self {
            SqlType::Decimal(precision, scale) => {
                (1..=decimal::MAX_PRECISION).contains(precision) && (0..=precision.cast_signed()).contains(scale)
            }
            SqlType::Timestamp(precision) => *precision <= 9,
            SqlType::Array(element) | SqlType::Multiset(element) => element.is_valid(),
            SqlType::Map(key, value) => key.is_valid() && value.is_valid(),
            SqlType::Row(fields) => fields.iter().all(|field| field.ty.is_valid()),
            _ => true,
        }
    }

    #[doc(hidden)]
    pub fn is_nested(&self) -> bool {
        matches!(self, SqlType::Array(_) | SqlType::Map(..) | SqlType::Row(_) | SqlType::Multiset(_))
    }

    /// The fields of a `ROW`; none for another type.
    #[doc(hidden)]
    pub fn fields(&self) -> &[Column] {
        if let SqlType::Row(fields) = self { fields } else { &[] }
    }

    /// The types of a map's keys and values, or of a multiset's elements and counts.
    #[doc(hidden)]
    pub fn entry(&self) -> [&SqlType; 2] {
        match self {
            SqlType::Map(key, value) => [key, value],
            SqlType::Multiset(element) => [element, &SqlType::Int],
            _ => [&SqlType::Null; 2],
        }
    }

    pub(crate) fn integer_bits(&self) -> Option<u32> {
        match self {
            SqlType::TinyInt => Some(8),
            SqlType::SmallInt => Some(16),
            SqlType::Int => Some(32),
            SqlType::BigInt => Some(64),
            _ => None,
        }
    }

    /// Whether an integer type has this number.
    #[inline]
    #[doc(hidden)]
    pub fn holds(&self, number: i64) -> bool {
        match self {
            SqlType::TinyInt => i8::try_from(number).is_ok(),
            SqlType::SmallInt => i16::try_from(number).is_ok(),
            SqlType::Int | SqlType::Date | SqlType::IntervalMonth => i32::try_from(number).is_ok(),
            _ => true,
        }
    }

    /// Whether the value is `NULL` or of the variant and range of this type. The parts of a `List` are not looked at.
    #[inline]
    #[doc(hidden)]
    pub fn admits(&self, value: &Value) -> bool {
        use SqlType::*;
        match (value, self) {
            (Value::Null, _) | (Value::Bool(_), Boolean) | (Value::Float(_), Float | Double) => true,
            (Value::Text(_), String) | (Value::Bytes(_), Bytes) | (Value::List(_), Array(_)) => true,
            (Value::Int(_), BigInt | Time | Timestamp(_) | IntervalDay) => true,
            (Value::Int(number), TinyInt | SmallInt | Int | Date | IntervalMonth) => self.holds(*number),
            (Value::Decimal(digits), Decimal(precision, _)) => decimal::rescale(*digits, 0, *precision, 0).is_some(),
            (Value::List(parts), Map(..) | Multiset(_)) => parts.len().is_multiple_of(2),
            (Value::List(parts), Row(fields)) => parts.len() == fields.len(),
            _ => false,
        }
    }

    /// The precision and scale of an exact numeric type.
    #[doc(hidden)]
    pub fn digits(&self) -> Option<(u8, i8)> {
        match self {
            SqlType::TinyInt => Some((3, 0)),
            SqlType::SmallInt => Some((5, 0)),
            SqlType::Int => Some((10, 0)),
            SqlType::BigInt => Some((19, 0)),
            SqlType::Decimal(precision, scale) => Some((*precision, *scale)),
            _ => None,
        }
    }

    /// The least restrictive type that both convert to, as for the branches of a `CASE`.
    pub fn common(&self, other: &SqlType) -> Option<SqlType> {
        use SqlType::*;
        Some(match (self, other) {
            (a, b) if a == b => a.clone(),
            (Null, known) | (known, Null) => known.clone(),
            (a, b) if a.is_integer() && b.is_integer() => {
                if a.integer_bits() > b.integer_bits() { a } else { b }.clone()
            }
            (Float, integer) | (integer, Float) if integer.is_integer() => Float,
            (a, b) if a.is_numeric() && b.is_numeric() => match a.digits().zip(b.digits()) {
                Some(((p1, s1), (p2, s2))) => {
                    let whole = (p1.cast_signed() - s1).max(p2.cast_signed() - s2).min(38);
                    let scale = s1.max(s2).min(38 - whole);
                    Decimal((whole + scale).cast_unsigned(), scale)
                }
                None => Double,
            },
            (Timestamp(a), Timestamp(b)) => Timestamp(*a.max(b)),
            (Timestamp(precision), Date) | (Date, Timestamp(precision)) => Timestamp(*precision),
            (Array(a), Array(b)) => Array(Box::new(a.common(b)?)),
            (Multiset(a), Multiset(b)) => Multiset(Box::new(a.common(b)?)),
            (Map(k1, v1), Map(k2, v2)) => Map(Box::new(k1.common(k2)?), Box::new(v1.common(v2)?)),
            (Row(a), Row(b)) if a.len() == b.len() => {
                let field = |(a, b): (&Column, &Column)| Some(Column::new(&a.name, a.ty.common(&b.ty)?));
                Row(a.iter().zip(b).map(field).collect::<Option<_>>()?)
            }
            _ => return None,
        })
    }
}

/// The type as SQL.
impl fmt::Display for SqlType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            SqlType::Null => "NULL",
            SqlType::Boolean => "BOOLEAN",
            SqlType::TinyInt => "TINYINT",
            SqlType::SmallInt => "SMALLINT",
            SqlType::Int => "INT",
            SqlType::BigInt => "BIGINT",
            SqlType::Float => "FLOAT",
            SqlType::Double => "DOUBLE",
            SqlType::String => "STRING",
            SqlType::Bytes => "BYTES",
            SqlType::Date => "DATE",
            SqlType::Time => "TIME",
            SqlType::IntervalDay => "INTERVAL DAY TO SECOND",
            SqlType::IntervalMonth => "INTERVAL YEAR TO MONTH",
            SqlType::Decimal(precision, scale) => return write!(f, "DECIMAL({precision}, {scale})"),
            SqlType::Timestamp(precision) => return write!(f, "TIMESTAMP({precision})"),
            SqlType::Array(element) => return write!(f, "ARRAY<{element}>"),
            SqlType::Multiset(element) => return write!(f, "MULTISET<{element}>"),
            SqlType::Map(key, value) => return write!(f, "MAP<{key}, {value}>"),
            SqlType::Row(fields) => {
                let field = |field: &Column| format!("`{}` {}", field.name.replace('`', "``"), field.ty);
                return write!(f, "ROW<{}>", fields.iter().map(field).collect::<Vec<_>>().join(", "));
            }
        })
    }
}

/// A column of a table or result, or a field of a `ROW`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Column {
    /// Its name. Names are case-sensitive.
    pub name: String,
    /// Its type.
    pub ty: SqlType,
    /// Whether it may be `NULL`.
    pub nullable: bool,
    /// Only a table's own columns have any.
    #[serde(default, skip_serializing_if = "Details::is_empty")]
    pub details: Details,
}

impl Column {
    /// A nullable column.
    pub fn new(name: impl Into<String>, ty: SqlType) -> Self {
        Column { name: name.into(), ty, nullable: true, details: Details::default() }
    }

    /// The column as a query has it.
    #[must_use]
    pub fn without_details(&self) -> Self {
        Column { name: self.name.clone(), ty: self.ty.clone(), nullable: self.nullable, details: Details::default() }
    }
}
