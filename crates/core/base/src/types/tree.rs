//! A dynamically typed MessagePack or JSON value, used to preserve the fields that a program does not know. It keeps
//! field order and number types.

use super::msgpack::MAX_DEPTH;
use serde::de::{Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use serde::ser::{SerializeMap, SerializeSeq, Serializer};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::fmt;

/// A value of any shape.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tree {
    Nil,
    Bool(bool),
    Signed(i64),
    Unsigned(u64),
    /// The bits of an `f32`, so that trees have a total order.
    Single(u32),
    /// The bits of an `f64`.
    Double(u64),
    /// A JSON number as it was written, which no Rust type may hold exactly.
    Number(String),
    Text(String),
    Binary(Vec<u8>),
    List(Vec<Tree>),
    Map(Vec<(Tree, Tree)>),
}

impl Tree {
    /// Parses JSON that is nested at most [`MAX_DEPTH`] deep.
    pub(super) fn from_json(data: &[u8]) -> serde_json::Result<Tree> {
        let raw: &RawValue = serde_json::from_slice(data)?;
        Tree::from_raw(raw, 0)
    }

    fn from_raw(raw: &RawValue, depth: usize) -> serde_json::Result<Tree> {
        let text = raw.get();
        match text.as_bytes().first() {
            Some(b'[' | b'{') if depth >= MAX_DEPTH => {
                Err(serde::de::Error::custom(format!("the value is nested more than {MAX_DEPTH} deep")))
            }
            Some(b'[' | b'{') => {
                serde_json::Deserializer::from_str(text).deserialize_any(JsonParts { depth: depth + 1 })
            }
            Some(b'-' | b'0'..=b'9') => Ok(Tree::Number(text.to_owned())),
            _ => serde_json::from_str(text),
        }
    }

    /// As [`Tree::sorted`], but lists keep their order.
    pub(super) fn with_sorted_maps(&self) -> Tree {
        match self {
            Tree::List(items) => Tree::List(items.iter().map(Tree::with_sorted_maps).collect()),
            Tree::Map(fields) => {
                let mut fields: Vec<_> =
                    fields.iter().map(|(name, value)| (name.clone(), value.with_sorted_maps())).collect();
                fields.sort_unstable();
                Tree::Map(fields)
            }
            scalar => scalar.clone(),
        }
    }

    /// The value with its maps and lists sorted, for comparisons: a `HashMap` or `HashSet` is written in any order.
    pub(super) fn sorted(&self) -> Tree {
        match self {
            Tree::List(items) => {
                let mut items: Vec<_> = items.iter().map(Tree::sorted).collect();
                items.sort_unstable();
                Tree::List(items)
            }
            Tree::Map(fields) => {
                let mut fields: Vec<_> = fields.iter().map(|(name, value)| (name.clone(), value.sorted())).collect();
                fields.sort_unstable();
                Tree::Map(fields)
            }
            scalar => scalar.clone(),
        }
    }
}

/// Reads the parts of a JSON array or object as text, because serde would round their numbers.
struct JsonParts {
    depth: usize,
}

impl<'de> Visitor<'de> for JsonParts {
    type Value = Tree;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array or an object")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Tree, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element::<&'de RawValue>()? {
            list.push(Tree::from_raw(item, self.depth).map_err(A::Error::custom)?);
        }
        Ok(Tree::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Tree, A::Error> {
        let mut map = Vec::new();
        while let Some((name, value)) = fields.next_entry::<String, &'de RawValue>()? {
            map.push((Tree::Text(name), Tree::from_raw(value, self.depth).map_err(A::Error::custom)?));
        }
        Ok(Tree::Map(map))
    }
}

impl Serialize for Tree {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        match self {
            Tree::Nil => out.serialize_unit(),
            Tree::Bool(value) => out.serialize_bool(*value),
            Tree::Signed(value) => out.serialize_i64(*value),
            Tree::Unsigned(value) => out.serialize_u64(*value),
            Tree::Single(bits) => out.serialize_f32(f32::from_bits(*bits)),
            Tree::Double(bits) => out.serialize_f64(f64::from_bits(*bits)),
            Tree::Number(text) => {
                let raw: &RawValue = serde_json::from_str(text).map_err(<S::Error as serde::ser::Error>::custom)?;
                raw.serialize(out)
            }
            Tree::Text(value) => out.serialize_str(value),
            Tree::Binary(value) => out.serialize_bytes(value),
            Tree::List(items) => {
                let mut list = out.serialize_seq(Some(items.len()))?;
                items.iter().try_for_each(|item| list.serialize_element(item))?;
                list.end()
            }
            Tree::Map(fields) => {
                let mut map = out.serialize_map(Some(fields.len()))?;
                fields.iter().try_for_each(|(key, value)| map.serialize_entry(key, value))?;
                map.end()
            }
        }
    }
}

struct AnyShape;

impl<'de> Visitor<'de> for AnyShape {
    type Value = Tree;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Tree, E> {
        Ok(Tree::Nil)
    }

    fn visit_none<E>(self) -> Result<Tree, E> {
        Ok(Tree::Nil)
    }

    fn visit_some<D: Deserializer<'de>>(self, inner: D) -> Result<Tree, D::Error> {
        inner.deserialize_any(self)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Tree, E> {
        Ok(Tree::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Tree, E> {
        // Other encoders may write a positive number in a signed format.
        Ok(u64::try_from(value).map_or(Tree::Signed(value), Tree::Unsigned))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Tree, E> {
        Ok(Tree::Unsigned(value))
    }

    fn visit_f32<E>(self, value: f32) -> Result<Tree, E> {
        Ok(Tree::Single(value.to_bits()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Tree, E> {
        Ok(Tree::Double(value.to_bits()))
    }

    fn visit_str<E>(self, value: &str) -> Result<Tree, E> {
        Ok(Tree::Text(value.to_owned()))
    }

    fn visit_bytes<E>(self, value: &[u8]) -> Result<Tree, E> {
        Ok(Tree::Binary(value.to_vec()))
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, _inner: D) -> Result<Tree, D::Error> {
        Err(D::Error::custom("a MessagePack extension cannot be kept"))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Tree, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element()? {
            list.push(item);
        }
        Ok(Tree::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Tree, A::Error> {
        let mut map = Vec::new();
        while let Some(entry) = fields.next_entry()? {
            map.push(entry);
        }
        Ok(Tree::Map(map))
    }
}

impl<'de> Deserialize<'de> for Tree {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Tree, D::Error> {
        from.deserialize_any(AnyShape)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn any_tree() -> impl Strategy<Value = Tree> {
        let leaf = prop_oneof![
            Just(Tree::Nil),
            any::<bool>().prop_map(Tree::Bool),
            // Only negative numbers: others decode as unsigned.
            (i64::MIN..0).prop_map(Tree::Signed),
            any::<u64>().prop_map(Tree::Unsigned),
            (-1e9f32..1e9).prop_map(|value| Tree::Single(value.to_bits())),
            (-1e9f64..1e9).prop_map(|value| Tree::Double(value.to_bits())),
            ".{0,5}".prop_map(Tree::Text),
            any::<Vec<u8>>().prop_map(Tree::Binary),
        ];
        leaf.prop_recursive(3, 20, 4, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..4).prop_map(Tree::List),
                prop::collection::btree_map("[a-z]{1,3}", inner, 0..4)
                    .prop_map(|map| Tree::Map(map.into_iter().map(|(key, value)| (Tree::Text(key), value)).collect())),
            ]
        })
    }

    proptest! {
        #[test]
        fn every_shape_reads_back(tree in any_tree()) {
            let bytes = rmp_serde::to_vec_named(&tree).expect("encodes");
            prop_assert_eq!(rmp_serde::from_slice::<Tree>(&bytes).expect("decodes"), tree);
        }
    }

    #[test]
    fn json_nesting_is_limited() {
        let nested = |depth| "[".repeat(depth) + "]".repeat(depth).as_str();
        Tree::from_json(nested(MAX_DEPTH).as_bytes()).expect("within the limit");
        Tree::from_json(nested(MAX_DEPTH + 1).as_bytes()).expect_err("too deep");
    }
}
