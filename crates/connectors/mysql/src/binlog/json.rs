//! Writes MySQL's binary JSON exactly as the server prints it.

use super::values;
use base64::Engine;
use mysql_common::binlog::jsonb::{Array, ComplexValue, Object, OpaqueValue, StorageFormat, Value};
use mysql_common::constants::ColumnType;
use mysql_common::io::ParseBuf;

/// The server's limit.
const MAX_DEPTH: usize = 100;

pub(super) fn text(raw: &[u8]) -> Option<String> {
    value(&ParseBuf(raw).parse(()).ok()?, 0)
}

fn value(value: &Value<'_>, depth: usize) -> Option<String> {
    Some(match value {
        _ if depth > MAX_DEPTH => return None,
        Value::Null => "null".to_owned(),
        Value::Bool(it) => it.to_string(),
        Value::I16(it) => it.to_string(),
        Value::U16(it) => it.to_string(),
        Value::I32(it) => it.to_string(),
        Value::U32(it) => it.to_string(),
        Value::I64(it) => it.to_string(),
        Value::U64(it) => it.to_string(),
        Value::F64(it) => double(*it),
        Value::String(it) => string(&it.str())?,
        Value::SmallArray(it) => array(it, depth + 1)?,
        Value::LargeArray(it) => array(it, depth + 1)?,
        Value::SmallObject(it) => object(it, depth + 1)?,
        Value::LargeObject(it) => object(it, depth + 1)?,
        Value::Opaque(it) => opaque(it)?,
    })
}

fn string(text: &str) -> Option<String> {
    serde_json::to_string(text).ok()
}

fn array<T: StorageFormat>(array: &ComplexValue<'_, T, Array>, depth: usize) -> Option<String> {
    let elements = array.iter().map(|element| value(&element.ok()?, depth));
    Some(format!("[{}]", elements.collect::<Option<Vec<_>>>()?.join(", ")))
}

fn object<T: StorageFormat>(object: &ComplexValue<'_, T, Object>, depth: usize) -> Option<String> {
    let members = object.iter().map(|member| {
        let (name, member) = member.ok()?;
        Some(format!("{}: {}", string(&name.value())?, value(&member, depth)?))
    });
    Some(format!("{{{}}}", members.collect::<Option<Vec<_>>>()?.join(", ")))
}

fn double(number: f64) -> String {
    match (number.abs(), number.fract() == 0.0) {
        (..1e15, true) => format!("{number:.1}"),
        (1e-15.., false) => number.to_string(),
        _ => format!("{number:e}"),
    }
}

/// A value of one of SQL's types.
fn opaque(value: &OpaqueValue<'_>) -> Option<String> {
    let data = value.data_raw();
    let packed = || data.first_chunk().map(|bytes| i64::from_le_bytes(*bytes));
    string(&match value.value_type() {
        ColumnType::MYSQL_TYPE_NEWDECIMAL => return values::decimal(data.get(2..)?, data[0].into(), data[1].into()),
        ColumnType::MYSQL_TYPE_DATE => values::date(packed()?),
        ColumnType::MYSQL_TYPE_TIME => values::time(packed()?, 6),
        ColumnType::MYSQL_TYPE_DATETIME | ColumnType::MYSQL_TYPE_TIMESTAMP => values::date_time(packed()?, 6),
        ColumnType::MYSQL_TYPE_VAR_STRING => value.data().into_owned(),
        other => {
            let lines = data.chunks(57).map(|line| base64::engine::general_purpose::STANDARD.encode(line));
            format!("base64:type{}:{}", other as u8, Vec::from_iter(lines).join("\n"))
        }
    })
}
