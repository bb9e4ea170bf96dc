//! Keys of keyed streams. They are encoded and routed exactly as map keys are, so that an event and the map entry
//! with the same key are in the same partition.

use crate::error::{Error, ErrorKind, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// How a key's bytes are read, for commands that take and print keys as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum KeyFormat {
    /// Raw bytes.
    Bytes,
    /// UTF-8 text.
    Utf8,
    /// Eight bytes, big-endian.
    U64,
    /// Eight bytes, big-endian, with the sign bit flipped.
    I64,
    /// Compact JSON: tuples and other composite keys.
    Json,
}

impl KeyFormat {
    /// The bytes of a key that a user typed.
    pub fn parse(self, text: &str) -> Result<Vec<u8>> {
        let wrong = |what: &str| Error::new(ErrorKind::Invalid, format!("the key {text:?} is not {what}"));
        let mut bytes = Vec::new();
        match self {
            KeyFormat::Bytes | KeyFormat::Utf8 => bytes.extend_from_slice(text.as_bytes()),
            KeyFormat::U64 => text.parse::<u64>().map_err(|_| wrong("an unsigned integer"))?.write(&mut bytes),
            KeyFormat::I64 => text.parse::<i64>().map_err(|_| wrong("an integer"))?.write(&mut bytes),
            KeyFormat::Json => {
                let value: serde_json::Value = serde_json::from_str(text).map_err(|_| wrong("JSON"))?;
                bytes = value.to_string().into_bytes();
            }
        }
        Ok(bytes)
    }

    /// A key as text, in the form that [`KeyFormat::parse`] takes.
    pub fn show(self, key: &[u8]) -> String {
        let number = match self {
            KeyFormat::U64 => u64::read(key).map(|number| number.to_string()),
            KeyFormat::I64 => i64::read(key).map(|number| number.to_string()),
            _ => None,
        };
        number.unwrap_or_else(|| String::from_utf8_lossy(key).into_owned())
    }
}

/// A type that streams can be keyed by. Equal keys must have equal bytes.
pub trait Key: Clone + Send + Sync + 'static {
    /// How the bytes are read.
    const FORMAT: KeyFormat;

    /// Appends the key's bytes.
    fn write(&self, out: &mut Vec<u8>);

    /// The key with these bytes; `None` if they are not one.
    fn read(bytes: &[u8]) -> Option<Self>;

    /// The key's bytes.
    fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.write(&mut bytes);
        bytes
    }
}

impl Key for String {
    const FORMAT: KeyFormat = KeyFormat::Utf8;

    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.as_bytes());
    }

    #[inline]
    fn read(bytes: &[u8]) -> Option<Self> {
        std::str::from_utf8(bytes).ok().map(str::to_owned)
    }
}

impl Key for Vec<u8> {
    const FORMAT: KeyFormat = KeyFormat::Bytes;

    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    #[inline]
    fn read(bytes: &[u8]) -> Option<Self> {
        Some(bytes.to_vec())
    }
}

impl Key for u64 {
    const FORMAT: KeyFormat = KeyFormat::U64;

    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to_be_bytes());
    }

    #[inline]
    fn read(bytes: &[u8]) -> Option<Self> {
        Some(u64::from_be_bytes(bytes.try_into().ok()?))
    }
}

impl Key for i64 {
    const FORMAT: KeyFormat = KeyFormat::I64;

    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        (self.cast_unsigned() ^ (1 << 63)).write(out);
    }

    #[inline]
    fn read(bytes: &[u8]) -> Option<Self> {
        Some((u64::read(bytes)? ^ (1 << 63)).cast_signed())
    }
}

impl Key for crate::Timestamp {
    const FORMAT: KeyFormat = KeyFormat::I64;

    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
    }

    #[inline]
    fn read(bytes: &[u8]) -> Option<Self> {
        i64::read(bytes).map(crate::Timestamp)
    }
}

/// Narrow integers are widened, so that changing a key's width does not move its state.
macro_rules! widened {
    ($wide:ty: $($narrow:ty),*) => {$(
        impl Key for $narrow {
            const FORMAT: KeyFormat = <$wide>::FORMAT;

            #[inline]
            fn write(&self, out: &mut Vec<u8>) {
                <$wide>::from(*self).write(out);
            }

            #[inline]
            fn read(bytes: &[u8]) -> Option<Self> {
                <$wide>::read(bytes)?.try_into().ok()
            }
        }
    )*};
}
widened!(u64: u8, u16, u32);
widened!(i64: i8, i16, i32);

/// Composite keys are compact JSON, which users can type.
macro_rules! as_json {
    ($([$($part:ident),*] $key:ty;)*) => {$(
        impl<$($part: Key + Serialize + DeserializeOwned),*> Key for $key {
            const FORMAT: KeyFormat = KeyFormat::Json;

            fn write(&self, out: &mut Vec<u8>) {
                // Integers, text and tuples of them always serialize.
                let _ = serde_json::to_writer(out, self);
            }

            fn read(bytes: &[u8]) -> Option<Self> {
                serde_json::from_slice(bytes).ok()
            }
        }
    )*};
}
as_json! {
    [] ();
    [] bool;
    [A, B] (A, B);
    [A, B, C] (A, B, C);
    [A, B, C, D] (A, B, C, D);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typed_text_gives_the_bytes_of_the_key() {
        fn check<K: Key + PartialEq + std::fmt::Debug>(key: K, text: &str, bytes: &[u8]) {
            assert_eq!(key.to_bytes(), bytes);
            assert_eq!(K::FORMAT.parse(text).expect("a key"), bytes);
            assert_eq!(K::FORMAT.show(bytes), text);
            assert_eq!(K::read(bytes), Some(key));
        }
        check(258_u32, "258", &[0, 0, 0, 0, 0, 0, 1, 2]);
        check(-2_i64, "-2", &[0x7F, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFE]);
        check("é".to_owned(), "é", &[0xC3, 0xA9]);
        check((7_u64, "a".to_owned()), r#"[7,"a"]"#, br#"[7,"a"]"#);
        assert_eq!(KeyFormat::U64.parse("x").expect_err("not a number").kind(), ErrorKind::Invalid);
    }
}
