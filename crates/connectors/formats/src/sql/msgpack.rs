//! MessagePack, the codec of typed maps. It is read by way of JSON, so that both follow the same rules.

use super::{bad, scalar};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keystead_sql_types::data::{SqlType, Value};
use keystead_stream::Result;
use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::ser::{self, Serialize, Serializer};
use std::fmt;

const MAX_DEPTH: usize = 128;

/// Appends the values of a `ROW` type as a map with their names.
pub fn write_row(out: &mut Vec<u8>, row: &[Value], ty: &SqlType) -> Result<()> {
    Ok(rmp_serde::encode::write_named(out, &List(row, ty))?)
}

struct Typed<'a>(&'a Value, &'a SqlType);

struct List<'a>(&'a [Value], &'a SqlType);

impl Serialize for Typed<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match (self.0, self.1) {
            (Value::Null, _) => to.serialize_none(),
            (Value::Bool(value), _) => to.serialize_bool(*value),
            (Value::Decimal(_), _) | (_, SqlType::Date | SqlType::Time | SqlType::Timestamp(_)) => {
                let mut text = Vec::new();
                scalar::write(&mut text, self.0, self.1).map_err(<S::Error as ser::Error>::custom)?;
                to.serialize_str(&String::from_utf8_lossy(&text))
            }
            (Value::Int(number), _) => to.serialize_i64(*number),
            (Value::Float(number), SqlType::Float) => to.serialize_f32(*number as f32),
            (Value::Float(number), _) => to.serialize_f64(*number),
            (Value::Text(text), _) => to.serialize_str(text),
            (Value::Bytes(bytes), _) => to.serialize_bytes(bytes),
            (Value::List(values), ty) => List(values, ty).serialize(to),
            (_, ty) => Err(ser::Error::custom(format!("MessagePack cannot hold a {ty}"))),
        }
    }
}

impl Serialize for List<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.1 {
            SqlType::Row(fields) => {
                to.collect_map(fields.iter().zip(self.0).map(|(field, value)| (&field.name, Typed(value, &field.ty))))
            }
            SqlType::Map(..) | SqlType::Multiset(_) => {
                let [key, value] = self.1.entry();
                to.collect_map(
                    self.0.as_chunks::<2>().0.iter().map(|entry| (Typed(&entry[0], key), Typed(&entry[1], value))),
                )
            }
            SqlType::Array(element) => to.collect_seq(self.0.iter().map(|value| Typed(value, element))),
            other => Err(ser::Error::custom(format_args!("a list is not a value of type {other}"))),
        }
    }
}

/// The JSON text of a MessagePack value. Bytes become base64, and timestamps and the keys of maps text.
pub fn to_json(bytes: &[u8]) -> Result<Vec<u8>> {
    let (mut parser, mut json) = (rmp_serde::Deserializer::from_read_ref(bytes), Vec::with_capacity(bytes.len() * 2));
    parser.set_max_depth(MAX_DEPTH);
    Json(&mut json).deserialize(&mut parser).map_err(|error| bad(format!("the value is not MessagePack: {error}")))?;
    Ok(json)
}

/// The members of a map with text keys, in their order, each with the bytes of its value.
pub fn members(bytes: &[u8]) -> Result<Vec<(String, &[u8])>> {
    let (count, mut rest) = match bytes {
        [marker @ 0x80..=0x8f, rest @ ..] => (u32::from(marker & 0x0f), rest),
        [0xde, a, b, rest @ ..] => (u32::from_be_bytes([0, 0, *a, *b]), rest),
        [0xdf, a, b, c, d, rest @ ..] => (u32::from_be_bytes([*a, *b, *c, *d]), rest),
        _ => return Err(bad("the value is not a MessagePack map")),
    };
    let damaged = |error: rmp_serde::decode::Error| bad(format!("the value is not a map with text keys: {error}"));
    let mut members = Vec::new();
    for _ in 0..count {
        let name: String = rmp_serde::from_read(&mut rest).map_err(damaged)?;
        let start = rest;
        let IgnoredAny = rmp_serde::from_read::<_, IgnoredAny>(&mut rest).map_err(damaged)?;
        members.push((name, &start[..start.len() - rest.len()]));
    }
    Ok(members)
}

/// The map with these [`members`].
pub fn of_members(members: &[(String, &[u8])]) -> Result<Vec<u8>> {
    let count = members.len() as u32;
    let mut out = match count.to_be_bytes() {
        [0, 0, 0, few @ 0..=0x0f] => vec![0x80 | few],
        [0, 0, a, b] => vec![0xde, a, b],
        [a, b, c, d] => vec![0xdf, a, b, c, d],
    };
    for (name, value) in members {
        rmp_serde::encode::write(&mut out, name)?;
        out.extend_from_slice(value);
    }
    Ok(out)
}

/// A value of an extension type.
pub enum Extension<'a> {
    /// The standard timestamp, in ISO 8601.
    Timestamp(String),
    /// The data of any other type, or of a timestamp that SQL cannot hold.
    Other(&'a [u8]),
}

impl<'a> Extension<'a> {
    /// Reads what the parser passes to `visit_newtype_struct`.
    pub fn read<D: Deserializer<'a>>(parser: D) -> Result<Self, D::Error> {
        const TIMESTAMP: i8 = -1;
        let (tag, data) = <(i8, &'a [u8])>::deserialize(parser)?;
        let text = if tag == TIMESTAMP { timestamp(data) } else { None };
        Ok(text.map_or(Extension::Other(data), Extension::Timestamp))
    }
}

fn timestamp(data: &[u8]) -> Option<String> {
    let (seconds, nanos) = match data.len() {
        4 => (i64::from(u32::from_be_bytes(data.try_into().ok()?)), 0),
        8 => {
            let both = u64::from_be_bytes(data.try_into().ok()?);
            ((both & ((1 << 34) - 1)).cast_signed(), (both >> 34).cast_signed())
        }
        _ => {
            let (nanos, seconds) = data.split_first_chunk::<4>()?;
            (i64::from_be_bytes(seconds.try_into().ok()?), i64::from(u32::from_be_bytes(*nanos)))
        }
    };
    let mut text = Vec::new();
    scalar::write_timestamp(&mut text, seconds.checked_mul(1_000_000)?.checked_add(nanos / 1_000)?, b'T').ok()?;
    text.push(b'Z');
    String::from_utf8(text).ok()
}

struct Json<'a>(&'a mut Vec<u8>);

impl Json<'_> {
    fn put<E: de::Error>(self, value: impl Serialize) -> Result<(), E> {
        serde_json::to_writer(self.0, &value).map_err(E::custom)
    }
}

impl<'de> DeserializeSeed<'de> for Json<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Json<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        match Extension::read(parser)? {
            Extension::Timestamp(text) => self.put(text),
            Extension::Other(data) => self.visit_bytes(data),
        }
    }

    fn visit_unit<E: de::Error>(self) -> Result<(), E> {
        self.put(())
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<(), E> {
        self.put(value)
    }

    fn visit_i64<E: de::Error>(self, value: i64) -> Result<(), E> {
        self.put(value)
    }

    fn visit_u64<E: de::Error>(self, value: u64) -> Result<(), E> {
        self.put(value)
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<(), E> {
        if value.is_finite() { self.put(value) } else { self.put(value.to_string()) }
    }

    fn visit_str<E: de::Error>(self, value: &str) -> Result<(), E> {
        self.put(value)
    }

    fn visit_bytes<E: de::Error>(self, value: &[u8]) -> Result<(), E> {
        self.put(STANDARD.encode(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        self.0.push(b'[');
        while items.next_element_seed(Json(self.0))?.is_some() {
            self.0.push(b',');
        }
        self.0.pop_if(|last| *last == b',');
        self.0.push(b']');
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        self.0.push(b'{');
        let mut start = self.0.len();
        while entries.next_key_seed(Json(self.0))?.is_some() {
            match self.0[start] {
                b'"' => {}
                b'[' | b'{' => return Err(de::Error::custom("the key of a map is an array or map")),
                _ => {
                    self.0.insert(start, b'"');
                    self.0.push(b'"');
                }
            }
            self.0.push(b':');
            entries.next_value_seed(Json(self.0))?;
            self.0.push(b',');
            start = self.0.len();
        }
        self.0.pop_if(|last| *last == b',');
        self.0.push(b'}');
        Ok(())
    }
}
