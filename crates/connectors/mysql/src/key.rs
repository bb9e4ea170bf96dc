//! Keeps a sink's keys apart where the server would convert, round or pad them, or compare them by a collation.

use crate::catalog::{Attribute, Kind, Schema, Size};
use crate::literal::{self, identifier};
use keystead_connectors::errors::quoted;
use keystead_stream::{Error, Result};
use serde_json::value::RawValue;
use std::net::{Ipv4Addr, Ipv6Addr};

/// The first that a `year` keeps as it is.
const FIRST_YEAR: f64 = 1901.0;

/// What a key's JSON value is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Given {
    /// A number, a boolean or an array of bytes.
    Plain,
    /// A string, which may be a notation of a time or of bytes.
    Notation,
    /// A string that stands only for itself.
    Text,
}

/// The condition for the rows with exactly this value. A value that would be stored as another cannot be written,
/// and so deletes no row.
pub(crate) fn condition(schema: &Schema, name: &str, value: &RawValue, deletes: bool) -> Result<String> {
    let column = schema.attribute(name)?;
    let (size, written) = (&schema.sizes[&column.place], literal::of_json(value, column)?);
    let content = serde_json::from_str::<String>(value.get()).unwrap_or_else(|_| value.get().to_owned());
    let content = if size.is_padded { content.trim_end_matches(' ') } else { &content };
    let given = match value.get().starts_with('"') {
        true if schema.text_keys.contains(&column.place) => Given::Text,
        true => Given::Notation,
        false => Given::Plain,
    };
    match is_kept(column, size, content, &written) && is_only_form(column, size, content, given) {
        true if column.kind == Kind::Text => {
            let (name, text, charset) = (identifier(name), literal::text(content), identifier(&column.charset));
            // The first comparison uses the index.
            Ok(format!("{name} = {text} AND CAST({name} AS BINARY) = CAST(CONVERT({text} USING {charset}) AS BINARY)"))
        }
        true => Ok(format!("{} = {written}", identifier(name))),
        false if deletes => Ok("false".to_owned()),
        false => Err(Error::failed(format!(
            "the key's column {} cannot hold {} exactly, so another key could share its row; give the key the \
             column's type, or write it as the server shows it",
            quoted(name),
            quoted(content)
        ))),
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
        Kind::Enum(labels) => labels.iter().any(|label| is_label(label, content)),
        Kind::Date => {
            !content.split_once([' ', 'T']).is_some_and(|(_, time)| time.contains(|it| matches!(it, '1'..='9')))
        }
        _ => size.scale.is_none_or(|scale| fraction_digits(content) <= scale),
    }
}

/// Of all values of one type that the column converts to the same, this accepts at most one.
fn is_only_form(column: &Attribute, size: &Size, content: &str, given: Given) -> bool {
    let (scale, bytes) = (size.scale.unwrap_or(0) as usize, literal::bytes_of(content, given != Given::Plain));
    let shape = content.replace(|it: char| it.is_ascii_digit(), "9");
    let fraction = if scale == 0 { String::new() } else { format!(".{}", "9".repeat(scale)) };
    let has_digits_of =
        |shortest: serde_json::Result<String>| shortest.is_ok_and(|it| significant(&it) == significant(content));
    match (&column.kind, given) {
        _ if size.is_year && !content.parse().is_ok_and(|year: f64| year >= FIRST_YEAR) => false,
        (Kind::Float | Kind::Double, Given::Notation | Given::Text) => false,
        (Kind::Float, _) => content.parse().is_ok_and(|it: f32| has_digits_of(serde_json::to_string(&it))),
        (Kind::Double, _) => content.parse().ok().is_none_or(|it: f64| has_digits_of(serde_json::to_string(&it))),
        (Kind::Flag | Kind::Bits | Kind::Bytes, Given::Text) if bytes.is_some() => false,
        (Kind::Flag | Kind::Bits, _) if bytes.is_some() => bytes.is_some_and(|it| it.len() == size.length.div_ceil(8)),
        (Kind::Flag, Given::Notation) if matches!(content, "t" | "f") => true,
        (Kind::Signed | Kind::Unsigned | Kind::Decimal | Kind::Flag | Kind::Bits, Given::Notation | Given::Text) => {
            let unsigned = content.strip_prefix('-').filter(|rest| !significant(rest).is_empty()).unwrap_or(content);
            let whole = unsigned.split('.').next().unwrap_or_default();
            (whole == "0" || whole.starts_with(|it| matches!(it, '1'..='9')))
                && shape.trim_start_matches('-').trim_start_matches('9') == fraction
        }
        (Kind::Date, Given::Text) => shape == "9999-99-99",
        (Kind::Time, Given::Text) => {
            let sign = usize::from(content.starts_with('-') && content.contains(|it| matches!(it, '1'..='9')));
            let hundreds = usize::from(shape[sign..].starts_with("999") && !content[sign..].starts_with('0'));
            shape[sign + hundreds..] == format!("99:99:99{fraction}")
        }
        (Kind::DateTime | Kind::Timestamp, Given::Text) => shape == format!("9999-99-99 99:99:99{fraction}"),
        // The server would drop a date from a time, and read a time as a date.
        (Kind::Time, _) => !shape.trim_start_matches('-').contains(['-', ' ', 'T']),
        (Kind::Date | Kind::DateTime | Kind::Timestamp, _) => shape.starts_with("9999-99-99"),
        (Kind::Set(labels), _) => {
            let mut labels = labels.iter();
            content.is_empty() || content.split(',').all(|member| labels.any(|label| is_label(label, member)))
        }
        (Kind::Packed(name), _) => match name.as_str() {
            "inet4" => content.parse().is_ok_and(|it: Ipv4Addr| it.to_string() == content),
            "inet6" => content.parse().is_ok_and(|it: Ipv6Addr| it.to_string() == content),
            _ => shape.replace(|it| matches!(it, 'a'..='f'), "9") == "99999999-9999-9999-9999-999999999999",
        },
        _ => true,
    }
}

/// The catalogue shows a character of four bytes as a question mark.
fn is_label(label: &str, content: &str) -> bool {
    label == content || label == content.replace(|it: char| it.len_utf8() == 4, "?")
}

/// The digits of a number from the first to the last that is not zero.
fn significant(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    mantissa.replace(['-', '.'], "").trim_matches('0').to_owned()
}

/// Of a number or a time, without trailing zeros.
fn fraction_digits(text: &str) -> i64 {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let fraction = mantissa.split_once('.').unwrap_or_default().1;
    let digits = fraction.split(|it: char| !it.is_ascii_digit()).next().unwrap_or_default().trim_end_matches('0');
    (digits.len() as i64).saturating_sub(exponent.parse().unwrap_or(0))
}
