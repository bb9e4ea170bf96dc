//! A serde deserializer for a JSON value that reads times, numbers in strings and key names as CSV cells are read.

use super::cell::{Cell, TIMESTAMP};
use super::names::alike;
use super::row::{Member, Row};
use super::{Problem, Rules};
use crate::DecimalMark;
use serde::de::value::{MapAccessDeserializer, SeqDeserializer};
use serde::de::{Deserializer, Error as _, IntoDeserializer, Visitor};
use serde_json::{Map, Value};

#[derive(Clone, Copy)]
pub struct Json<'a> {
    pub value: &'a Value,
    pub rules: &'a Rules,
}

impl<'a> Json<'a> {
    fn cell(self, text: &'a str) -> Cell<'a> {
        Cell { bytes: text.as_bytes(), rules: self.rules }
    }

    /// Reads a string or a number as a cell, and anything else as what it is.
    fn scalar<'de, V: Visitor<'de>>(
        self,
        visitor: V,
        read: impl FnOnce(Cell<'_>, V) -> Result<V::Value, Problem>,
    ) -> Result<V::Value, Problem> {
        match self.value {
            Value::String(text) => read(self.cell(text), visitor),
            Value::Number(number) => {
                // The notation of a JSON number does not depend on the options.
                let rules = Rules { decimal: Some(DecimalMark::Point), ..self.rules.clone() };
                read(Cell { bytes: number.to_string().as_bytes(), rules: &rules }, visitor)
            }
            _ => self.deserialize_any(visitor),
        }
    }

    fn members(
        self,
        object: &'a Map<String, Value>,
        fields: &'static [&'static str],
    ) -> Row<'a, impl Iterator<Item = Member<'a, Json<'a>>>, Json<'a>> {
        Row::new(object.iter().map(move |(key, value)| {
            let similar = || fields.iter().copied().find(|field| alike(field, key) && !object.contains_key(*field));
            let field = if fields.contains(&key.as_str()) { key.as_str() } else { similar().unwrap_or(key) };
            Member { field: self.cell(field), column: key, value: Json { value, ..self } }
        }))
    }
}

impl<'de> IntoDeserializer<'de, Problem> for Json<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

macro_rules! scalars {
    ($is_native:ident: $($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Problem> {
            if $is_native(self.value) {
                return self.deserialize_any(visitor);
            }
            self.scalar(visitor, |cell, visitor| cell.$method(visitor))
        }
    )*};
}

fn is_integer(value: &Value) -> bool {
    value.is_i64() || value.is_u64()
}

fn is_number(value: &Value) -> bool {
    value.is_number()
}

fn is_not_scalar(value: &Value) -> bool {
    !value.is_number() && !value.is_string()
}

impl<'de> Deserializer<'de> for Json<'_> {
    type Error = Problem;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Problem> {
        match self.value {
            Value::Null => visitor.visit_unit(),
            Value::Bool(value) => visitor.visit_bool(*value),
            Value::Number(number) => match (number.as_u64(), number.as_i64(), number.as_f64()) {
                (Some(value), ..) => visitor.visit_u64(value),
                (_, Some(value), _) => visitor.visit_i64(value),
                (.., Some(value)) => visitor.visit_f64(value),
                _ => Err(Problem::custom("the number is out of range")),
            },
            Value::String(text) => visitor.visit_str(text),
            Value::Array(items) => {
                SeqDeserializer::new(items.iter().map(|value| Json { value, ..self })).deserialize_any(visitor)
            }
            Value::Object(object) => visitor.visit_map(self.members(object, &[])),
        }
    }

    scalars! { is_integer:
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128
    }
    scalars! { is_number: deserialize_f32 deserialize_f64 }
    scalars! { is_not_scalar: deserialize_bool deserialize_str deserialize_string }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Problem> {
        match self.value {
            Value::Null => visitor.visit_none(),
            Value::String(text) if self.rules.nulls.contains(text) => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value, Problem> {
        if matches!(name, TIMESTAMP | keystead_connectors::decimal::SERDE_NAME) && !is_not_scalar(self.value) {
            return self.scalar(visitor, |cell, visitor| cell.deserialize_newtype_struct(name, visitor));
        }
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Problem> {
        match self.value {
            Value::Object(object) => visitor.visit_map(self.members(object, fields)),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Problem> {
        match self.value {
            Value::String(text) => self.cell(text).deserialize_enum(name, variants, visitor),
            Value::Object(object) if object.len() == 1 => {
                visitor.visit_enum(MapAccessDeserializer::new(self.members(object, &[])))
            }
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Problem> {
        visitor.visit_unit()
    }

    serde::forward_to_deserialize_any! { char bytes byte_buf unit unit_struct seq tuple tuple_struct map identifier }
}
