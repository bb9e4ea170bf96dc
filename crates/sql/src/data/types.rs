//! The types of columns and expressions.

use serde::{Deserialize, Serialize};

/// A SQL type. Each variant names the [`Value`](super::Value) that holds it.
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
}

impl Column {
    /// A nullable column.
    pub fn new(name: impl Into<String>, ty: SqlType) -> Self {
        Column { name: name.into(), ty, nullable: true }
    }
}
