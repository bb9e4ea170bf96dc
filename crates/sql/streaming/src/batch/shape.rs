//! Infers the type of a map's values from a sample.

use crate::data::{Column, SqlType};
use keystead_formats::sql::msgpack::Extension;
use keystead_stream::engine::MapCodec;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use std::fmt;

/// Deeper values, and objects with more fields, are JSON text.
const MAX_DEPTH: usize = 8;
const MAX_FIELDS: usize = 256;

/// A type that fits all sampled values, each with its own codec, of a map whose codec is `codec`.
pub fn value_type(sample: &[(MapCodec, &[u8])], codec: MapCodec) -> SqlType {
    let of_entry = |(_, value): &(MapCodec, &[u8])| match codec {
        MapCodec::Json => Shape(0).deserialize(&mut serde_json::Deserializer::from_slice(value)).ok(),
        _ => Shape(0).deserialize(&mut rmp_serde::Deserializer::from_read_ref(value)).ok(),
    };
    let is_binary = |(own, value): &(MapCodec, &[u8])| *own == MapCodec::Bytes && str::from_utf8(value).is_err();
    concrete(match codec {
        MapCodec::Json | MapCodec::Msgpack => sample.iter().filter_map(of_entry).fold(SqlType::Null, merged),
        MapCodec::I64 => SqlType::BigInt,
        MapCodec::Bytes if sample.iter().any(is_binary) => SqlType::Bytes,
        _ => SqlType::String,
    })
}

/// A type for the values of both types. `STRING` takes any value, as JSON text.
fn merged(a: SqlType, b: SqlType) -> SqlType {
    match (a, b) {
        (SqlType::Null, other) | (other, SqlType::Null) => other,
        (SqlType::Array(a), SqlType::Array(b)) => SqlType::Array(Box::new(merged(*a, *b))),
        (SqlType::Row(mut fields), SqlType::Row(more)) => {
            more.into_iter().for_each(|field| add_field(&mut fields, field));
            row(fields)
        }
        (a, b) if a == b => a,
        (SqlType::Double, other) | (other, SqlType::Double) if other.is_numeric() => SqlType::Double,
        (a, b) if a.is_numeric() && b.is_numeric() => SqlType::Decimal(20, 0),
        _ => SqlType::String,
    }
}

fn add_field(fields: &mut Vec<Column>, field: Column) {
    let has_room = fields.len() <= MAX_FIELDS;
    match fields.iter_mut().find(|present| present.name == field.name) {
        Some(present) => present.ty = merged(std::mem::replace(&mut present.ty, SqlType::Null), field.ty),
        None if has_room => fields.push(field),
        None => {}
    }
}

fn row(fields: Vec<Column>) -> SqlType {
    if fields.len() > MAX_FIELDS { SqlType::String } else { SqlType::Row(fields) }
}

/// Replaces the types of which the sample had no value.
fn concrete(ty: SqlType) -> SqlType {
    match ty {
        SqlType::Null => SqlType::String,
        SqlType::Array(element) => SqlType::Array(Box::new(concrete(*element))),
        SqlType::Row(fields) if fields.is_empty() => SqlType::String,
        SqlType::Row(fields) => {
            SqlType::Row(fields.into_iter().map(|field| Column::new(field.name, concrete(field.ty))).collect())
        }
        other => other,
    }
}

/// Reads the type of a value at this depth.
#[derive(Clone, Copy)]
struct Shape(usize);

impl<'de> DeserializeSeed<'de> for Shape {
    type Value = SqlType;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<SqlType, D::Error> {
        if self.0 > MAX_DEPTH {
            return from.deserialize_ignored_any(IgnoredAny).map(|_| SqlType::String);
        }
        from.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Shape {
    type Value = SqlType;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E>(self) -> Result<SqlType, E> {
        Ok(SqlType::Null)
    }

    fn visit_bool<E>(self, _: bool) -> Result<SqlType, E> {
        Ok(SqlType::Boolean)
    }

    fn visit_i64<E>(self, _: i64) -> Result<SqlType, E> {
        Ok(SqlType::BigInt)
    }

    fn visit_u64<E>(self, number: u64) -> Result<SqlType, E> {
        Ok(if i64::try_from(number).is_ok() { SqlType::BigInt } else { SqlType::Decimal(20, 0) })
    }

    fn visit_f64<E>(self, _: f64) -> Result<SqlType, E> {
        Ok(SqlType::Double)
    }

    fn visit_str<E>(self, _: &str) -> Result<SqlType, E> {
        Ok(SqlType::String)
    }

    fn visit_bytes<E>(self, _: &[u8]) -> Result<SqlType, E> {
        Ok(SqlType::Bytes)
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, from: D) -> Result<SqlType, D::Error> {
        Ok(match Extension::read(from)? {
            Extension::Timestamp(_) => SqlType::Timestamp(6),
            Extension::Other(_) => SqlType::Bytes,
        })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<SqlType, A::Error> {
        let mut ty = SqlType::Null;
        while let Some(element) = elements.next_element_seed(Shape(self.0 + 1))? {
            ty = merged(ty, element);
        }
        Ok(SqlType::Array(Box::new(ty)))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<SqlType, A::Error> {
        let (mut fields, mut is_object) = (Vec::new(), true);
        while let Some(key) = entries.next_key::<serde_json::Value>()? {
            let ty = entries.next_value_seed(Shape(self.0 + 1))?;
            match key {
                serde_json::Value::String(name) => add_field(&mut fields, Column::new(name, ty)),
                _ => is_object = false,
            }
        }
        Ok(if is_object { row(fields) } else { SqlType::String })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extensions_are_timestamps_or_bytes() {
        let value = b"\x82\xa1t\xd6\xff\x65\x53\xf1\x00\xa1x\xd4\x05\x07";
        let fields = vec![Column::new("t", SqlType::Timestamp(6)), Column::new("x", SqlType::Bytes)];
        assert_eq!(value_type(&[(MapCodec::Msgpack, &value[..])], MapCodec::Msgpack), SqlType::Row(fields));
    }

    #[test]
    fn the_type_fits_every_value_of_the_sample() {
        let cases: [(&[&str], SqlType); 5] = [
            (&["1", "2.5", "null"], SqlType::Double),
            (&["1", "18446744073709551615"], SqlType::Decimal(20, 0)),
            (&["1", "true", "{}"], SqlType::String),
            (&["[]", "[1]"], SqlType::Array(Box::new(SqlType::BigInt))),
            (
                &[r#"{"a": null}"#, r#"{"b": true}"#],
                SqlType::Row(vec![Column::new("a", SqlType::String), Column::new("b", SqlType::Boolean)]),
            ),
        ];
        for (values, expected) in cases {
            for codec in [MapCodec::Json, MapCodec::Msgpack] {
                let encode = |json: &&str| {
                    let packed = rmp_serde::to_vec(&serde_json::from_str::<serde_json::Value>(json).unwrap()).unwrap();
                    if codec == MapCodec::Json { json.as_bytes().to_vec() } else { packed }
                };
                let encoded: Vec<Vec<u8>> = values.iter().map(encode).collect();
                let sample: Vec<_> = encoded.iter().map(|value| (codec, &value[..])).collect();
                assert_eq!(value_type(&sample, codec), expected);
            }
        }
    }
}
