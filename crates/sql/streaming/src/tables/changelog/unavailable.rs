//! Debezium's placeholder for a large value that an update has not changed, such as one in PostgreSQL's TOAST.

use crate::data::{Column, Row, Value};
use keystead_formats::sql::{bad, in_column};
use keystead_stream::Result;

const TEXT: &str = "__debezium_unavailable_value";
/// The forms for `hstore` as JSON and for an array of UUIDs.
const HSTORE: &str = r#"{"__debezium_unavailable_value":"__debezium_unavailable_value"}"#;
const UUID: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";

fn is_placeholder(value: &Value) -> bool {
    match value {
        Value::Text(text) => [TEXT, HSTORE, UUID].contains(&text.as_str()),
        Value::Bytes(bytes) => bytes == TEXT.as_bytes(),
        // An array of numbers has one for each byte.
        Value::List(values) if values.len() == TEXT.len() => values
            .iter()
            .zip(TEXT.bytes())
            .all(|(value, byte)| [Value::Int(byte.into()), Value::Float(byte.into())].contains(value)),
        Value::List(values) => !values.is_empty() && values.iter().all(is_placeholder),
        _ => false,
    }
}

/// A new row with the old row's values for its placeholders.
pub(super) fn completed(new: &[Value], old: Option<&[Value]>, columns: &[Column]) -> Result<Row> {
    let complete = |(at, value): (usize, &Value)| match old {
        _ if !is_placeholder(value) => Ok(value.clone()),
        Some(old) => Ok(old[at].clone()),
        None => {
            let error = bad("the change event leaves out an unchanged value, and no earlier row of its key is known");
            Err(in_column(error, &columns[at].name).with_remedy(
                "set REPLICA IDENTITY FULL in PostgreSQL, or declare the PRIMARY KEY and read from a snapshot on",
            ))
        }
    };
    new.iter().enumerate().map(complete).collect()
}
