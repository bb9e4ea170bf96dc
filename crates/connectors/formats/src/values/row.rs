//! A serde deserializer for named values: the cells of a CSV row or the members of a JSON object.

use super::Problem;
use super::cell::Cell;
use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

/// A value with the name that the event type knows it by and the name that it has in the file.
pub struct Member<'a, D> {
    pub field: Cell<'a>,
    pub column: &'a str,
    pub value: D,
}

/// Gives members to a struct or map by name, or to a tuple or sequence in order. Errors name the column.
pub struct Row<'a, I, D> {
    members: I,
    value: Option<(&'a str, D)>,
}

impl<'a, I: Iterator<Item = Member<'a, D>>, D> Row<'a, I, D> {
    pub fn new(members: I) -> Self {
        Row { members, value: None }
    }
}

impl<'de, 'a, I: Iterator<Item = Member<'a, D>>, D: Deserializer<'de, Error = Problem>> MapAccess<'de>
    for Row<'a, I, D>
{
    type Error = Problem;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Problem> {
        let Some(member) = self.members.next() else { return Ok(None) };
        self.value = Some((member.column, member.value));
        seed.deserialize(member.field).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Problem> {
        let (column, value) = self.value.take().ok_or_else(|| Problem::new("a value was asked for before its key"))?;
        seed.deserialize(value).map_err(|problem| problem.within(column))
    }
}

impl<'de, 'a, I: Iterator<Item = Member<'a, D>>, D: Deserializer<'de, Error = Problem>> SeqAccess<'de>
    for Row<'a, I, D>
{
    type Error = Problem;

    fn next_element_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<Option<V::Value>, Problem> {
        let Some(member) = self.members.next() else { return Ok(None) };
        seed.deserialize(member.value).map(Some).map_err(|problem| problem.within(member.column))
    }
}

impl<'de, 'a, I: Iterator<Item = Member<'a, D>>, D: Deserializer<'de, Error = Problem>> Deserializer<'de>
    for Row<'a, I, D>
{
    type Error = Problem;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Problem> {
        visitor.visit_map(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Problem> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Problem> {
        visitor.visit_seq(self)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Problem> {
        visitor.visit_seq(self)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, Problem> {
        visitor.visit_seq(self)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
        map struct enum identifier ignored_any
    }
}
