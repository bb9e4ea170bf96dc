//! Rows by column name, so that they can be fitted to the schema that the table has at their commit.

use crate::fatal;
use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime, Utc};
use keystead_connectors::Decimal;
use keystead_stream::{Result, Timestamp};
use serde::{Deserialize, Serialize};

/// The first byte of a stored row. MessagePack follows, with the short names below.
const VERSION: u8 = 1;

/// The value of a column.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Value {
    /// For any optional column.
    #[serde(rename = "0")]
    Null,
    /// For `boolean`.
    #[serde(rename = "b")]
    Bool(bool),
    /// For `int`, `long` and `decimal`.
    #[serde(rename = "i")]
    Int(i64),
    /// For `double`, and for `float` if that holds it exactly.
    #[serde(rename = "f")]
    Float(f64),
    /// For `decimal`: the digits, and how many of them follow the point.
    #[serde(rename = "n")]
    Decimal(i128, u8),
    /// For `string` and `uuid`.
    #[serde(rename = "s")]
    Text(String),
    /// For `binary`, `fixed` and `uuid`.
    #[serde(rename = "x")]
    Bytes(Vec<u8>),
    /// Days since 1970.
    #[serde(rename = "d")]
    Date(i64),
    /// Microseconds since midnight.
    #[serde(rename = "t")]
    Time(i64),
    /// Microseconds since 1970, for `timestamp` and `timestamptz`.
    #[serde(rename = "T")]
    Timestamp(i64),
    /// For `list`.
    #[serde(rename = "l")]
    List(Vec<Value>),
    /// For `map`.
    #[serde(rename = "m")]
    Map(Vec<(Value, Value)>),
    /// For `struct`.
    #[serde(rename = "r")]
    Struct(Row),
}

macro_rules! conversions {
    ($($($ty:ty),+ => |$it:ident| $value:expr;)+) => {$($(
        impl From<$ty> for Value {
            fn from($it: $ty) -> Value {
                $value
            }
        }
    )+)+};
}

conversions! {
    bool => |it| Value::Bool(it);
    i8, i16, i32, u16, u32 => |it| Value::Int(it.into());
    i64 => |it| Value::Int(it);
    u64 => |it| i64::try_from(it).map_or(Value::Decimal(it.into(), 0), Value::Int);
    f32 => |it| Value::Float(it.into());
    f64 => |it| Value::Float(it);
    Decimal => |it| decimal(it.to_string());
    &str, &String => |it| Value::Text(it.to_owned());
    String => |it| Value::Text(it);
    &[u8] => |it| Value::Bytes(it.to_vec());
    Vec<u8> => |it| Value::Bytes(it);
    NaiveDate => |it| Value::Date((it - DateTime::UNIX_EPOCH.date_naive()).num_days());
    NaiveTime => |it| Value::Time((it - NaiveTime::MIN).num_microseconds().unwrap_or(i64::MAX));
    NaiveDateTime => |it| it.and_utc().into();
    DateTime<Utc> => |it| Value::Timestamp(it.timestamp_micros());
    Timestamp => |it| Value::Timestamp(it.0.saturating_mul(1_000));
    Row => |it| Value::Struct(it);
}

fn decimal(text: String) -> Value {
    let scale = text.split_once('.').map_or(0, |(_, fraction)| fraction.len() as u8);
    text.replace('.', "").parse().map_or(Value::Text(text), |digits| Value::Decimal(digits, scale))
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Value {
        value.map_or(Value::Null, Into::into)
    }
}

impl<T: Into<Value>> From<Vec<T>> for Value {
    fn from(items: Vec<T>) -> Value {
        Value::List(items.into_iter().map(Into::into).collect())
    }
}

/// Values by the names of their columns. Optional columns may be left out.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[must_use]
pub struct Row(pub(crate) Vec<(String, Value)>);

impl Row {
    /// A row without values.
    pub fn new() -> Row {
        Row::default()
    }

    /// Sets a column. Names are case-sensitive.
    pub fn set(mut self, column: impl Into<String>, value: impl Into<Value>) -> Row {
        self.0.push((column.into(), value.into()));
        self
    }

    /// Appends the form in which SQL stores a row until its commit.
    #[doc(hidden)]
    pub fn encode(&self, out: &mut Vec<u8>) -> Result<()> {
        out.push(VERSION);
        Ok(rmp_serde::encode::write(out, self)?)
    }

    #[doc(hidden)]
    pub fn decode(bytes: &[u8]) -> Result<Row> {
        let row = bytes.strip_prefix(&[VERSION]).and_then(|bytes| rmp_serde::from_slice(bytes).ok());
        row.ok_or_else(|| fatal("a row that waits for its commit cannot be read", "run the version that wrote it"))
    }
}

/// What an event does to the table.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum RowChange {
    /// Appends a row. With an [upsert key](crate::IcebergTable::upsert) it replaces that key's rows.
    Write(Row),
    /// Deletes the rows with this one's upsert key. Its other columns are ignored.
    Delete(Row),
}
