//! Values in the protocol's two formats, and rows of results and of `COPY`.

mod binary;
pub mod copy;
mod interval;
pub mod text;

use crate::{Error, Result, Type, Value};
use bytes::{BufMut, BytesMut};
use keystead_sql_streaming::data::text::quoted;
use keystead_sql_streaming::data::{Column, SqlType};
use keystead_sql_streaming::functions::cast::cast_value;

/// A value with Keystead's type, which has a decimal's scale and an interval's unit.
pub type Typed = (Value, SqlType);

/// A column of a result.
#[derive(Clone, Debug)]
pub struct Field {
    /// Its name.
    pub name: String,
    /// The type that the client is told.
    pub ty: Type,
    /// The type of its values.
    pub own: SqlType,
    /// Whether its values are sent in binary.
    pub is_binary: bool,
}

impl Field {
    /// One of Keystead's columns, sent as text.
    pub fn of(column: &Column) -> Field {
        Field {
            name: column.name.replace('\0', " "),
            ty: Type::of(&column.ty),
            own: column.ty.clone(),
            is_binary: false,
        }
    }
}

/// Reads a parameter.
pub fn decode(bytes: Option<&[u8]>, ty: Type, is_binary: bool) -> Result<Typed> {
    match bytes {
        None => Ok((Value::Null, ty.own())),
        Some(bytes) if is_binary => binary::read(bytes, ty),
        Some(bytes) => text::read(utf8(bytes)?, ty),
    }
}

/// Appends a row's values, each after its length.
pub fn encode(out: &mut BytesMut, row: &[Value], fields: &[Field]) {
    let mut buffer = String::new();
    for (value, field) in row.iter().zip(fields) {
        framed(out, value, |out| match value {
            _ if field.is_binary && field.ty != Type::TEXT => binary::write(out, value, field.ty, &field.own),
            Value::Text(text) => out.put_slice(text.as_bytes()),
            _ => {
                buffer.clear();
                text::write(&mut buffer, value, field.ty, &field.own);
                out.put_slice(buffer.as_bytes());
            }
        });
    }
}

fn framed(out: &mut BytesMut, value: &Value, write: impl FnOnce(&mut BytesMut)) {
    out.put_i32(-1);
    let start = out.len();
    if !value.is_null() {
        write(out);
        let length = (out.len() - start) as u32;
        out[start - 4..start].copy_from_slice(&length.to_be_bytes());
    }
}

fn utf8(bytes: &[u8]) -> Result<&str> {
    std::str::from_utf8(bytes).map_err(|_| Error::new("22021", "a value is not valid UTF-8"))
}

fn malformed(text: &str, ty: Type) -> Error {
    let is_time = matches!(ty, Type::DATE | Type::TIME | Type::TIMESTAMP | Type::TIMESTAMPTZ | Type::INTERVAL);
    Error::new(if is_time { "22007" } else { "22P02" }, format!("invalid input syntax for type {ty}: {}", quoted(text)))
}

fn element_of(array: &SqlType) -> &SqlType {
    if let SqlType::Array(element) = array { element } else { &SqlType::String }
}

/// An array of elements whose scales may differ.
fn array(elements: Vec<Typed>, ty: Type) -> Result<Typed> {
    let mut types = elements.iter().filter(|(value, _)| !value.is_null()).map(|(_, own)| own);
    let first = types.next().cloned().unwrap_or_else(|| ty.own());
    let common = types.try_fold(first, |common, own| common.common(own));
    let common = common.ok_or_else(|| Error::unsupported("an array of both months and days"))?;
    let convert = |(value, own): Typed| if own == common { Ok(value) } else { cast_value(&value, &own, &common) };
    Ok((Value::List(elements.into_iter().map(convert).collect::<Result<_, _>>()?), SqlType::Array(Box::new(common))))
}
