//! Finds out whether a type can be encoded without field names, by deserializing a sample of each of its shapes.
//!
//! The answer errs on the safe side. A type needs names if it asks the input what comes next (untagged and internally
//! tagged enums, `flatten`), if it writes other fields than it reads, or if it cannot be explored to the end.

use super::inspect::field_names;
use crate::error::contain;
use serde::Serialize;
use serde::de::value::{Error, U32Deserializer};
use serde::de::{self, DeserializeOwned, DeserializeSeed, Deserializer, Error as _, Visitor};

/// Recursive types end here.
const MAX_DEPTH: usize = 16;
/// The combinations of enum variants that are tried.
const MAX_SAMPLES: usize = 1_024;

pub(super) fn is_positional<T: Serialize + DeserializeOwned>() -> bool {
    let mut choices = Vec::new();
    for _ in 0..MAX_SAMPLES {
        let mut probe = Probe { choices: &mut choices, chosen: 0, depth: 0, fields: Vec::new() };
        let written = contain(|| Ok(field_names(&T::deserialize(&mut probe)?)));
        if written != Ok(Some(probe.fields)) {
            return false;
        }
        // The next combination, depth first.
        while choices.pop_if(|(variant, variants)| *variant + 1 >= *variants).is_some() {}
        let Some((variant, _)) = choices.last_mut() else { return true };
        *variant += 1;
    }
    false
}

struct Probe<'a> {
    /// For each enum in the sample: its variant, and the number of variants.
    choices: &'a mut Vec<(u32, u32)>,
    chosen: usize,
    depth: usize,
    /// The struct fields that were read, in order.
    fields: Vec<&'static str>,
}

impl Probe<'_> {
    fn nested<T>(&mut self, visit: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        if self.depth == MAX_DEPTH {
            return Err(Error::custom("recursive"));
        }
        self.depth += 1;
        let value = visit(self);
        self.depth -= 1;
        value
    }

    fn elements<'de, V: Visitor<'de>>(
        &mut self,
        left: usize,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.nested(|probe| visitor.visit_seq(Elements { probe, left, names }))
    }
}

macro_rules! samples {
    ($($method:ident => $visit:ident($($sample:expr)?);)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            visitor.$visit($($sample)?)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Probe<'_> {
    type Error = Error;

    samples! {
        deserialize_bool => visit_bool(true); deserialize_char => visit_char('1'); deserialize_unit => visit_unit();
        deserialize_i8 => visit_i8(1); deserialize_i16 => visit_i16(1); deserialize_i32 => visit_i32(1);
        deserialize_i64 => visit_i64(1); deserialize_i128 => visit_i128(1);
        deserialize_u8 => visit_u8(1); deserialize_u16 => visit_u16(1); deserialize_u32 => visit_u32(1);
        deserialize_u64 => visit_u64(1); deserialize_u128 => visit_u128(1);
        deserialize_f32 => visit_f32(1.0); deserialize_f64 => visit_f64(1.0);
        deserialize_str => visit_str("1"); deserialize_string => visit_str("1");
        deserialize_bytes => visit_bytes(&[1; 16]); deserialize_byte_buf => visit_bytes(&[1; 16]);
    }

    serde::forward_to_deserialize_any!(identifier ignored_any);

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("self-describing"))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.nested(|probe| visitor.visit_some(probe))
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        self.nested(|probe| visitor.visit_newtype_struct(probe))
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.elements(1, &[], visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        self.elements(length, &[], visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(self, _: &str, length: usize, visitor: V) -> Result<V::Value, Error> {
        self.elements(length, &[], visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.nested(|probe| visitor.visit_map(Elements { probe, left: 1, names: &[] }))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.elements(names.len(), names, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, variants: &[&str], visitor: V) -> Result<V::Value, Error> {
        if self.chosen == self.choices.len() {
            self.choices.push((0, variants.len() as u32));
        }
        self.nested(|probe| visitor.visit_enum(probe))
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

impl<'de> de::EnumAccess<'de> for &mut Probe<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        let (variant, _) = self.choices[self.chosen];
        self.chosen += 1;
        Ok((seed.deserialize(U32Deserializer::<Error>::new(variant))?, self))
    }
}

impl<'de> de::VariantAccess<'de> for &mut Probe<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        self.elements(length, &[], visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, names: &'static [&'static str], visitor: V) -> Result<V::Value, Error> {
        self.elements(names.len(), names, visitor)
    }
}

struct Elements<'a, 'b> {
    probe: &'a mut Probe<'b>,
    left: usize,
    /// For a struct: the names of the fields that are left.
    names: &'static [&'static str],
}

impl<'de> de::SeqAccess<'de> for Elements<'_, '_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        self.probe.fields.extend(self.names.split_off_first());
        seed.deserialize(&mut *self.probe).map(Some)
    }
}

impl<'de> de::MapAccess<'de> for Elements<'_, '_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut *self.probe)
    }
}
