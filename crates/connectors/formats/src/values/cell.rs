//! A serde deserializer for one piece of text, which is read as whatever type the field has.

use super::{Problem, Rules, number, text, time};
use serde::de::{Deserializer, IntoDeserializer, Visitor};
use std::str::FromStr;

/// The name under which `keystead_stream::Timestamp` is serialized.
pub const TIMESTAMP: &str = "Timestamp";

/// A cell's bytes. They are decoded only if a field asks for them.
#[derive(Clone, Copy)]
pub struct Cell<'a> {
    pub bytes: &'a [u8],
    pub rules: &'a Rules,
}

impl<'a> Cell<'a> {
    #[inline]
    fn text(self) -> Result<&'a str, Problem> {
        text::decode(self.bytes)
    }

    fn integer<N: FromStr + TryFrom<i128>>(self) -> Result<N, Problem> {
        let text = self.text()?;
        text.parse().or_else(|_| {
            N::try_from(number::integer(text, self.rules)?)
                .map_err(|_| Problem::about(text, &format!("is out of range for {}", std::any::type_name::<N>())))
        })
    }

    fn float<N: FromStr + Copy + Into<f64>>(self) -> Result<N, Problem> {
        let text = self.text()?;
        let value = number::canonical(text, self.rules)?.parse::<N>().ok();
        value.filter(|value| (*value).into().is_finite()).ok_or_else(|| Problem::about(text, "is out of range"))
    }
}

pub fn boolean(text: &str) -> Option<bool> {
    let is_one_of = |words: [&str; 5]| words.iter().any(|word| word.eq_ignore_ascii_case(text.trim()));
    let is_true = is_one_of(["true", "t", "yes", "y", "1"]);
    (is_true || is_one_of(["false", "f", "no", "n", "0"])).then_some(is_true)
}

macro_rules! numbers {
    ($($method:ident $read:ident $visit:ident,)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Problem> {
            visitor.$visit(self.$read()?)
        }
    )*};
}

impl<'de> Deserializer<'de> for Cell<'_> {
    type Error = Problem;

    /// Without a type to go by, only text that a number prints back as is a number, so `007` stays text.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Problem> {
        let text = self.text()?;
        if let Some(integer) = text.parse::<i64>().ok().filter(|integer| integer.to_string() == text) {
            return visitor.visit_i64(integer);
        }
        let is_float = |float: &f64| float.to_string() == text.trim_end_matches('0').trim_end_matches('.');
        match text.parse::<f64>().ok().filter(|float| text.contains('.') && is_float(float)) {
            Some(_) => visitor.visit_f64(self.float()?),
            None => visitor.visit_str(text),
        }
    }

    numbers! {
        deserialize_i8 integer visit_i8, deserialize_i16 integer visit_i16, deserialize_i32 integer visit_i32,
        deserialize_i64 integer visit_i64, deserialize_i128 integer visit_i128,
        deserialize_u8 integer visit_u8, deserialize_u16 integer visit_u16, deserialize_u32 integer visit_u32,
        deserialize_u64 integer visit_u64, deserialize_u128 integer visit_u128,
        deserialize_f32 float visit_f32, deserialize_f64 float visit_f64,
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Problem> {
        let text = self.text()?;
        visitor.visit_bool(boolean(text).ok_or_else(|| Problem::about(text, "is neither true nor false"))?)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Problem> {
        visitor.visit_str(self.text()?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Problem> {
        self.deserialize_str(visitor)
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Problem> {
        self.deserialize_str(visitor)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Problem> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Problem> {
        if self.rules.is_null(self.bytes) { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value, Problem> {
        match name {
            TIMESTAMP => visitor.visit_newtype_struct(time::millis(self.text()?, self.rules)?.into_deserializer()),
            keystead_connectors::decimal::SERDE_NAME => {
                visitor.visit_str(&number::canonical(self.text()?, self.rules)?)
            }
            _ => visitor.visit_newtype_struct(self),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Problem> {
        let text = self.text()?;
        let mut similar = variants.iter().filter(|variant| variant.eq_ignore_ascii_case(text.trim()));
        let name = match (similar.next(), similar.next()) {
            (Some(variant), None) => *variant,
            _ => text,
        };
        visitor.visit_enum(name.into_deserializer())
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Problem> {
        visitor.visit_unit()
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Problem> {
        visitor.visit_unit()
    }

    serde::forward_to_deserialize_any! { bytes byte_buf unit_struct seq tuple tuple_struct map struct }
}
