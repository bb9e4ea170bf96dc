//! The vertex of a graph whose ids are known only at run time.

use keystead_stream::engine::varint;
use keystead_stream::{Key, KeyFormat};
use serde::de::{self, Deserializer, Visitor};
use serde::{Deserialize, Serialize, Serializer};
use std::fmt;
use std::sync::Arc;

/// Integers are ordered by value, and before all other text. As a key it is 0 and a signed varint, or 1 and the text.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Id {
    /// An integer, or the usual text of one.
    Integer(i64),
    /// Any other text, such as `007`.
    Text(Arc<str>),
}

impl Id {
    /// The vertex that some text names.
    #[inline]
    pub fn of(text: &str) -> Id {
        let is_usual = text == "0" || matches!(text.as_bytes(), [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
        is_usual.then(|| text.parse().ok()).flatten().map_or_else(|| Id::Text(text.into()), Id::Integer)
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Id::Integer(number) => number.fmt(f),
            Id::Text(text) => text.fmt(f),
        }
    }
}

impl Key for Id {
    const FORMAT: KeyFormat = KeyFormat::Bytes;

    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        out.push(matches!(self, Id::Text(_)).into());
        match self {
            Id::Integer(number) => varint::put_signed(out, *number),
            Id::Text(text) => out.extend_from_slice(text.as_bytes()),
        }
    }

    #[inline]
    fn read(bytes: &[u8]) -> Option<Id> {
        match bytes.split_first()? {
            (0, mut number) => varint::take_signed(&mut number).map(Id::Integer),
            (_, text) => str::from_utf8(text).ok().map(|text| Id::Text(text.into())),
        }
    }
}

impl Serialize for Id {
    #[inline]
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Id::Integer(number) => serializer.serialize_i64(*number),
            Id::Text(text) => serializer.serialize_str(text),
        }
    }
}

impl<'de> Deserialize<'de> for Id {
    #[inline]
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Id, D::Error> {
        deserializer.deserialize_any(IdVisitor)
    }
}

/// An id in a file. It is read as text, so that `1.50` and `1.5` stay apart.
#[derive(Clone, Serialize)]
pub(super) struct Cell(pub Id);

impl<'de> Deserialize<'de> for Cell {
    #[inline]
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Cell, D::Error> {
        deserializer.deserialize_str(IdVisitor).map(Cell)
    }
}

struct IdVisitor;

impl Visitor<'_> for IdVisitor {
    type Value = Id;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the id of a vertex, which is text or an integer")
    }

    #[inline]
    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Id, E> {
        Ok(Id::Integer(number))
    }

    #[inline]
    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Id, E> {
        Ok(i64::try_from(number).map_or_else(|_| Id::Text(number.to_string().into()), Id::Integer))
    }

    #[inline]
    fn visit_str<E: de::Error>(self, text: &str) -> Result<Id, E> {
        Ok(Id::of(text))
    }
}
