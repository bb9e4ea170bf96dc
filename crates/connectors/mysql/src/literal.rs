//! Writes names and values into statements. Text is hexadecimal, so no mode or character set can end it early.

use crate::catalog::{Attribute, Kind};
use keystead_connectors::errors::quoted;
use keystead_stream::{Error, Result};
use serde_json::value::RawValue;

pub(crate) fn identifier(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

pub(crate) fn table(database: &str, table: &str) -> String {
    format!("{}.{}", identifier(database), identifier(table))
}

pub(crate) fn text(text: impl AsRef<[u8]>) -> String {
    format!("_utf8mb4 x'{}'", hex::encode(text))
}

pub(crate) fn bytes(bytes: impl AsRef<[u8]>) -> String {
    format!("_binary x'{}'", hex::encode(bytes))
}

/// The server would compare any other text with a number as 0.
pub(crate) fn number(text: &str) -> Option<String> {
    text.parse().is_ok_and(f64::is_finite).then(|| text.to_owned())
}

/// The bytes that a JSON value stands for, given its text without quotes.
pub(crate) fn bytes_of(content: &str, is_string: bool) -> Option<Vec<u8>> {
    match content.strip_prefix("\\x") {
        Some(digits) => hex::decode(digits).ok(),
        None if is_string => None,
        None => serde_json::from_str(content).ok(),
    }
}

/// A JSON value for a column.
pub(crate) fn of_json(value: &RawValue, column: &Attribute) -> Result<String> {
    let json = value.get();
    let string = json.starts_with('"').then(|| serde_json::from_str::<String>(json)).transpose()?;
    let content = string.as_deref().unwrap_or(json);
    let numeric = || match json {
        "true" | "false" => Some(json.to_owned()),
        _ => number(content),
    };
    let binary = || bytes_of(content, string.is_some());
    let literal = match &column.kind {
        _ if json == "null" => Some("NULL".to_owned()),
        Kind::Signed | Kind::Unsigned | Kind::Decimal | Kind::Double => numeric(),
        // A comparison needs the stored value, and the shortest text of the largest is out of range.
        Kind::Float => content.parse::<f32>().ok().and_then(|it| number(&format!("{:e}", f64::from(it)))),
        Kind::Flag if matches!(content, "t" | "f") => Some((content == "t").to_string()),
        Kind::Flag | Kind::Bits => match binary() {
            Some(bits) => (bits.len() <= 8).then(|| crate::binlog::big_endian(&bits).to_string()),
            None => numeric(),
        },
        Kind::Bytes => Some(binary().map_or_else(|| bytes(content), bytes)),
        Kind::Date | Kind::Time | Kind::DateTime | Kind::Timestamp => {
            match chrono::DateTime::parse_from_rfc3339(content) {
                Ok(instant) => Some(text(instant.naive_utc().to_string())),
                Err(_) => {
                    let content = content.strip_suffix("+00").unwrap_or(content);
                    let is_time =
                        content.contains(['-', ':']) && content.bytes().all(|it| b"0123456789-:. T".contains(&it));
                    (string.is_some() && is_time).then(|| text(content))
                }
            }
        }
        Kind::Json if serde_json::from_str::<&RawValue>(content).is_err() => Some(text(json)),
        // The server would store the label with this number.
        Kind::Enum(labels) | Kind::Set(labels) if content.trim().parse::<i128>().is_ok() => {
            labels.iter().any(|label| label == content.trim_end()).then(|| text(content))
        }
        _ => Some(text(content)),
    };
    literal.ok_or_else(|| Error::failed(format!("the column {} cannot hold {}", quoted(&column.name), quoted(content))))
}
