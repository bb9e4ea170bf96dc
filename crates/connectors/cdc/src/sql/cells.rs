//! Converts the cells that a database sends to SQL's values.

use crate::text::{self, Element};
use keystead_connectors::change::{Cell, Notation};
use keystead_formats::sql::{bad, json, scalar};
use keystead_sql_types::data::{Column, SqlType, Value};
use keystead_stream::Result;

/// `None` for a value that the change leaves out.
pub fn value(cell: &Cell, source: &keystead_connectors::change::Column, column: &Column) -> Result<Option<Value>> {
    Ok(Some(match cell {
        Cell::Missing => return Ok(None),
        Cell::Null if column.nullable => Value::Null,
        Cell::Null => return Err(bad("the value is NULL").with_remedy("declare the column without NOT NULL")),
        Cell::Text(text) if !source.is_array => from_text(text, source.notation, &column.ty)?,
        Cell::Text(text) if column.ty == SqlType::String => scalar::parse(text, &column.ty)?,
        Cell::Text(text) => {
            let array = text::array(text).ok_or_else(|| bad("the array cannot be read"))?;
            from_element(&array, source.notation, &column.ty)?
        }
    }))
}

fn from_element(element: &Element, notation: Notation, ty: &SqlType) -> Result<Value> {
    match (element, ty) {
        (Element::Null, _) => Ok(Value::Null),
        (Element::Text(text), _) => from_text(text, notation, ty),
        (Element::Array(elements), SqlType::Array(ty)) => {
            elements.iter().map(|it| from_element(it, notation, ty)).collect::<Result<_>>().map(Value::List)
        }
        _ => Err(bad(format!("an array is not a valid {ty}")).with_remedy("declare an ARRAY for each dimension")),
    }
}

fn from_text(text: &[u8], notation: Notation, ty: &SqlType) -> Result<Value> {
    match (notation, ty) {
        (Notation::Boolean, _) => scalar::parse(if text == b"t" { b"true" } else { b"false" }, ty),
        (Notation::Bytes, SqlType::Bytes) => Ok(Value::Bytes(hex::decode(text.get(2..).unwrap_or_default())?)),
        (_, SqlType::Bytes) => Ok(Value::Bytes(text.to_vec())),
        (Notation::Json, ty) if *ty != SqlType::String => json::read_json(text, ty),
        _ => scalar::parse(text, ty),
    }
}
