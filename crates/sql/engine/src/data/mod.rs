//! SQL types and values, and their encodings.

pub mod arrow;

#[doc(inline)]
pub use keystead_sql_streaming::data::{Column, DefaultValue, Details, Row, SqlType, Value, json, text};
pub(crate) use keystead_sql_streaming::data::{calendar, cells, codec, decimal};
