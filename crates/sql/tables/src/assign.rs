//! Converts a value to the type of the column that it is written to. Unlike a cast, this drops no fraction silently.

use crate::bad;
use keystead_formats::sql::json::read_json;
use keystead_formats::sql::scalar::parse as parse_scalar;
use keystead_sql_streaming::data::text::{parse_text, quoted, to_text};
use keystead_sql_streaming::data::{Column, SqlType, Value};
use keystead_sql_streaming::functions::cast::cast_value;
use keystead_sql_streaming::tables::{Table, managed};
use keystead_stream::{Error, ErrorKind, Result};

fn fits(from: &SqlType, to: &SqlType) -> bool {
    use SqlType::{Array, Date, Map, Null, Row, String, Timestamp};
    match (from, to) {
        (Null | String, _) | (Timestamp(_) | Date, Timestamp(_) | Date) => true,
        (Array(from), Array(to)) => fits(from, to),
        (SqlType::Multiset(from), SqlType::Multiset(to)) => fits(from, to),
        (Map(from_key, from), Map(to_key, to)) => fits(from_key, to_key) && fits(from, to),
        (Row(from), Row(to)) => from.len() == to.len() && from.iter().zip(to).all(|(a, b)| fits(&a.ty, &b.ty)),
        _ => from == to || from.is_numeric() && to.is_numeric(),
    }
}

/// Refuses a type of which no value could be written to a column.
pub fn check_assignment(from: &SqlType, column: &Column) -> Result<()> {
    if fits(from, &column.ty) {
        return Ok(());
    }
    let cause = format!("the column `{}` is of type {}, but the statement gives {from}", column.name, column.ty);
    Err(Error::new(ErrorKind::Invalid, cause).with_remedy("check the order of the columns, or use CAST"))
}

/// A value as a column stores it. Text is read as Postgres writes the column's type.
pub fn assign(value: Value, from: &SqlType, column: &Column) -> Result<Value> {
    if *from == column.ty || value.is_null() {
        return Ok(value);
    }
    check_assignment(from, column)?;
    convert(&value, from, &column.ty).map_err(|error| in_column(&error, column))
}

/// Whether the text of a timestamp ends in an offset from UTC other than 0.
pub fn has_offset(text: &[u8]) -> bool {
    let offset = text.iter().skip_while(|byte| **byte != b':').skip_while(|byte| !b"+-".contains(byte));
    offset.copied().any(|byte| matches!(byte, b'1'..=b'9'))
}

/// Refuses an offset for a column without a time zone. Applying it would shift what the client reads back, and
/// ignoring it, as Postgres does, would shift comparisons with `NOW()`.
pub fn check_offset(text: &[u8], column: &Column, table: &Table) -> Result<()> {
    if matches!(column.ty, SqlType::Timestamp(_))
        && has_offset(text)
        && table.is_managed
        && !managed::is_zoned(table, &column.name)
    {
        let cause = format!("the column `{}` has no time zone, but its value has an offset", column.name);
        return Err(bad(cause).with_remedy("declare it as TIMESTAMPTZ, leave the offset out, or run the client in UTC"));
    }
    Ok(())
}

pub(crate) fn in_column(error: &Error, column: &Column) -> Error {
    bad(format!("the column `{}`: {}", column.name, error.cause())).with_remedy("correct the value")
}

pub(crate) fn convert(value: &Value, from: &SqlType, to: &SqlType) -> Result<Value> {
    match (value, from, to) {
        (Value::Text(text), ..) => of_text(text, to),
        (Value::List(items), SqlType::Array(from), SqlType::Array(to)) => {
            items.iter().map(|item| convert(item, from, to)).collect::<Result<_>>().map(Value::List)
        }
        (Value::List(fields), SqlType::Row(from), SqlType::Row(to)) => {
            let typed = fields.iter().zip(from.iter().zip(to));
            typed.map(|(field, (from, to))| convert(field, &from.ty, &to.ty)).collect::<Result<_>>().map(Value::List)
        }
        (Value::Decimal(_) | Value::Float(_), ..) if to.is_integer() => {
            let whole = cast_value(value, from, to)?;
            let is_exact = cast_value(&whole, to, from)? == *value;
            if is_exact { Ok(whole) } else { Err(bad(format!("{} is not a whole number", to_text(value, from)))) }
        }
        _ => cast_value(value, from, to),
    }
}

pub(crate) fn of_text(text: &str, ty: &SqlType) -> Result<Value> {
    let invalid = || bad(format!("{} is not a valid {ty}", quoted(text)));
    match (ty, text.strip_prefix("\\x")) {
        (SqlType::Bytes, Some(digits)) => hex::decode(digits).map(Value::Bytes).map_err(|_| invalid()),
        (SqlType::Array(element), _) if text.trim_start().starts_with('{') => {
            let items = array_items(text.trim()).ok_or_else(invalid)?.into_iter();
            let values = items.map(|item| item.map_or(Ok(Value::Null), |item| of_text(&item, element)));
            values.collect::<Result<_>>().map(Value::List)
        }
        // Postgres would read escapes.
        (SqlType::Bytes, None) if text.contains('\\') => Err(invalid()),
        (SqlType::Date, _) if !is_whole_date(text.trim()) => Err(invalid()),
        (SqlType::Boolean, _) if text.eq_ignore_ascii_case("on") => Ok(Value::Bool(true)),
        (SqlType::Boolean, _) if text.eq_ignore_ascii_case("off") => Ok(Value::Bool(false)),
        (SqlType::Float | SqlType::Double, _) => match parse_text(text, ty)? {
            Value::Float(number) if number.is_infinite() && text.contains(char::is_numeric) => Err(invalid()),
            number => Ok(number),
        },
        _ if ty.is_nested() => read_json(text.as_bytes(), ty),
        _ if ty.is_integer() => parse_scalar(text.as_bytes(), ty),
        (SqlType::Timestamp(_), _) => parse_scalar(text.as_bytes(), ty).or_else(|_| parse_text(text, ty)),
        _ => parse_text(text, ty),
    }
}

/// A cast would also take `24-01-02` and `2024`, and ignore `BC`.
fn is_whole_date(text: &str) -> bool {
    text.find('-') == Some(4)
        && text.matches('-').count() >= 2
        && !text.contains(|letter: char| letter.is_alphabetic() && !"TZ".contains(letter))
}

/// The elements of `{a,"b c",NULL}`. It has one dimension.
fn array_items(text: &str) -> Option<Vec<Option<String>>> {
    let (mut rest, mut items) = (text.strip_prefix('{')?.strip_suffix('}')?.trim(), Vec::new());
    while !rest.is_empty() {
        rest = if items.is_empty() { rest } else { rest.strip_prefix(',')?.trim_start() };
        if let Some(inside) = rest.strip_prefix('"') {
            let (mut letters, mut item) = (inside.chars(), String::new());
            loop {
                match letters.next()? {
                    '"' => break,
                    '\\' => item.push(letters.next()?),
                    letter => item.push(letter),
                }
            }
            rest = letters.as_str().trim_start();
            items.push(Some(item));
        } else {
            let item;
            (item, rest) = rest.split_at(rest.find(',').unwrap_or(rest.len()));
            let item = Some(item.trim()).filter(|item| !item.is_empty() && !item.contains(['{', '}', '"', '\\']))?;
            items.push((!item.eq_ignore_ascii_case("null")).then(|| item.to_owned()));
        }
    }
    Some(items)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fraction_is_refused_by_an_integer_column() {
        let column = Column::new("n", SqlType::Int);
        assert_eq!(assign(Value::Decimal(200), &SqlType::Decimal(3, 2), &column).unwrap(), Value::Int(2));
        for (value, ty) in [
            (Value::Decimal(250), SqlType::Decimal(3, 2)),
            (Value::Float(2.5), SqlType::Double),
            (Value::Text("2.5".into()), SqlType::String),
            (Value::Int(1 << 40), SqlType::BigInt),
        ] {
            assert!(assign(value, &ty, &column).unwrap_err().cause().starts_with("the column `n`: "));
        }
    }

    #[test]
    fn arrays_are_read_as_postgres_writes_them() {
        let expected = [Some("a b"), Some("NULL"), None, Some("\",")].map(|item| item.map(str::to_owned));
        assert_eq!(array_items(r#"{ a b ,"NULL",null, "\"," }"#).unwrap(), expected);
        assert_eq!(array_items("{}"), Some(Vec::new()));
        for damaged in ["{a,}", "{{a}}", "{\"a}", "{\"a\"b}", "{a"] {
            assert_eq!(array_items(damaged), None, "{damaged}");
        }
    }
}
