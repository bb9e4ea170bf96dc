//! Keeps a sink's keys apart where the server would round them, pad them or compare them by a collation.

use crate::catalog::{Attribute, Kind, Schema, Size};
use crate::literal::{self, identifier};
use keystead_connectors::connector_support::quoted;
use keystead_stream::{Error, Result};
use serde_json::value::RawValue;

/// The condition for the rows with exactly this value. A value that would be stored as another cannot be written,
/// and so deletes no row.
pub(crate) fn condition(schema: &Schema, name: &str, value: &RawValue, deletes: bool) -> Result<String> {
    let column = schema.attribute(name)?;
    let (size, written) = (&schema.sizes[&column.place], literal::of_json(value, column)?);
    let content = serde_json::from_str::<String>(value.get()).unwrap_or_else(|_| value.get().to_owned());
    let content = if size.is_padded { content.trim_end_matches(' ') } else { &content };
    match is_kept(column, size, content, &written) {
        true if column.kind == Kind::Text => {
            let (name, text, charset) = (identifier(name), literal::text(content), identifier(&column.charset));
            // The first comparison uses the index.
            Ok(format!("{name} = {text} AND CAST({name} AS BINARY) = CAST(CONVERT({text} USING {charset}) AS BINARY)"))
        }
        true => Ok(format!("{} = {written}", identifier(name))),
        false if deletes => Ok("false".to_owned()),
        false => {
            Err(Error::failed(format!("the key's column {} cannot hold {} exactly", quoted(name), quoted(content))))
        }
    }
}

/// The condition, in `ON DUPLICATE KEY UPDATE`, that the stored and the new row agree in this column.
pub(crate) fn is_unchanged(schema: &Schema, name: &str) -> String {
    if schema.attribute(name).is_ok_and(|column| column.kind == Kind::Text) {
        format!("CAST({0} AS BINARY) <=> CAST(VALUES({0}) AS BINARY)", identifier(name))
    } else {
        format!("{0} <=> VALUES({0})", identifier(name))
    }
}

/// Covers the changes that even a strict session makes without an error.
fn is_kept(column: &Attribute, size: &Size, content: &str, written: &str) -> bool {
    match &column.kind {
        Kind::Text => content.chars().count() <= size.length,
        Kind::Bytes => !size.is_padded || written.len() == literal::bytes(vec![0; size.length]).len(),
        Kind::Enum(labels) => {
            // The catalogue shows a character of four bytes as a question mark.
            labels.iter().any(|it| it == content || *it == content.replace(|it: char| it.len_utf8() == 4, "?"))
        }
        Kind::Date => {
            !content.split_once([' ', 'T']).is_some_and(|(_, time)| time.contains(|it| matches!(it, '1'..='9')))
        }
        _ => size.scale.is_none_or(|scale| fraction_digits(content) <= scale),
    }
}

/// Of a number or a time, without trailing zeros.
fn fraction_digits(text: &str) -> i64 {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let fraction = mantissa.split_once('.').unwrap_or_default().1;
    let digits = fraction.split(|it: char| !it.is_ascii_digit()).next().unwrap_or_default().trim_end_matches('0');
    (digits.len() as i64).saturating_sub(exponent.parse().unwrap_or(0))
}
