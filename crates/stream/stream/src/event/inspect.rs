//! A serializer that writes nothing and notes what MessagePack would lose. For plain types it compiles to nothing.

use crate::error::{Error, Result};
use serde::Serialize;
use serde::ser::{self, Serializer};
use std::fmt;

/// Whether serializing the value skips a field. A value that would be decoded as another one is an error.
#[inline]
pub(crate) fn check_value<T: Serialize>(value: &T) -> Result<bool> {
    let mut inspector = Inspector { skips_field: false, is_ambiguous: false, on_field: |_| () };
    // An error of the value's own code is reported by the serializer that runs next.
    let _ = value.serialize(&mut inspector);
    if inspector.is_ambiguous { Err(ambiguous()) } else { Ok(inspector.skips_field) }
}

/// The names of the struct fields that serializing the value visits, in order.
pub(super) fn field_names<T: Serialize>(value: &T) -> Option<Vec<&'static str>> {
    let mut names = Vec::new();
    let mut inspector = Inspector { skips_field: false, is_ambiguous: false, on_field: |name| names.push(name) };
    value.serialize(&mut inspector).ok()?;
    Some(names)
}

#[cold]
fn ambiguous() -> Error {
    Error::failed("a value holds Some(None) or Some(()), which would be read back as None")
        .with_remedy("use an enum or a bool instead of the nested Option")
}

struct Inspector<F> {
    skips_field: bool,
    is_ambiguous: bool,
    on_field: F,
}

/// Whether a value is encoded as nil.
type IsNil = Result<bool, fmt::Error>;

macro_rules! scalars {
    ($($method:ident($($argument:ty),*) $is_nil:literal;)*) => {$(
        #[inline]
        fn $method(self, $(_: $argument),*) -> IsNil {
            Ok($is_nil)
        }
    )*};
}

macro_rules! containers {
    ($($method:ident($($argument:ty),*);)*) => {$(
        #[inline]
        fn $method(self, $(_: $argument),*) -> Result<Self, fmt::Error> {
            Ok(self)
        }
    )*};
}

impl<F: FnMut(&'static str)> Serializer for &mut Inspector<F> {
    type Ok = bool;
    type Error = fmt::Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    scalars! {
        serialize_bool(bool) false; serialize_char(char) false; serialize_f32(f32) false; serialize_f64(f64) false;
        serialize_i8(i8) false; serialize_i16(i16) false; serialize_i32(i32) false; serialize_i64(i64) false;
        serialize_u8(u8) false; serialize_u16(u16) false; serialize_u32(u32) false; serialize_u64(u64) false;
        serialize_i128(i128) false; serialize_u128(u128) false; serialize_str(&str) false;
        serialize_bytes(&[u8]) false; serialize_unit_struct(&'static str) false;
        serialize_unit_variant(&'static str, u32, &'static str) false;
        serialize_none() true; serialize_unit() true;
    }

    containers! {
        serialize_seq(Option<usize>);
        serialize_tuple(usize);
        serialize_tuple_struct(&'static str, usize);
        serialize_tuple_variant(&'static str, u32, &'static str, usize);
        serialize_map(Option<usize>);
        serialize_struct(&'static str, usize);
        serialize_struct_variant(&'static str, u32, &'static str, usize);
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> IsNil {
        let is_nil = value.serialize(&mut *self)?;
        self.is_ambiguous |= is_nil;
        Ok(is_nil)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> IsNil {
        value.serialize(self)
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(self, _: &str, _: u32, _: &str, value: &T) -> IsNil {
        value.serialize(self).map(|_| false)
    }

    #[inline]
    fn collect_str<T: fmt::Display + ?Sized>(self, _: &T) -> IsNil {
        Ok(false)
    }

    #[inline]
    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! elements {
    ($($container:ident: $($method:ident),*;)*) => {$(
        impl<F: FnMut(&'static str)> ser::$container for &mut Inspector<F> {
            type Ok = bool;
            type Error = fmt::Error;

            $(#[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> fmt::Result {
                value.serialize(&mut **self).map(drop)
            })*

            #[inline]
            fn end(self) -> IsNil {
                Ok(false)
            }
        }
    )*};
}
elements! {
    SerializeSeq: serialize_element;
    SerializeTuple: serialize_element;
    SerializeTupleStruct: serialize_field;
    SerializeTupleVariant: serialize_field;
    SerializeMap: serialize_key, serialize_value;
}

macro_rules! fields {
    ($($container:ident),*) => {$(
        impl<F: FnMut(&'static str)> ser::$container for &mut Inspector<F> {
            type Ok = bool;
            type Error = fmt::Error;

            #[inline]
            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> fmt::Result {
                (self.on_field)(name);
                value.serialize(&mut **self).map(drop)
            }

            #[inline]
            fn skip_field(&mut self, name: &'static str) -> fmt::Result {
                (self.on_field)(name);
                self.skips_field = true;
                Ok(())
            }

            #[inline]
            fn end(self) -> IsNil {
                Ok(false)
            }
        }
    )*};
}
fields!(SerializeStruct, SerializeStructVariant);
