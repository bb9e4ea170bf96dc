//! Reads the sequences of numbers, byte strings and MessagePack values that files and messages consist of.

use keystead_stream::engine::varint;
use keystead_stream::{Error, ErrorKind, Key, Result};
use serde::de::DeserializeOwned;

pub(crate) use keystead_stream::engine::EventEncoder as Encoder;
pub(crate) use varint::{put, put_bytes};

#[cold]
pub(crate) fn damaged() -> Error {
    Error::new(ErrorKind::Fatal, "the state of an iteration is damaged, or was written with other types")
        .with_remedy("run the same code on all peers, or launch the pipeline again")
}

pub(crate) fn key<K: Key>(bytes: &[u8]) -> Result<K> {
    K::read(bytes).ok_or_else(damaged)
}

pub(crate) fn value<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    Reader(bytes).value()
}

/// Appends what `write` appends, after its length.
#[inline]
pub(crate) fn put_with(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> Result<()> {
    let at = out.len();
    out.push(0);
    write(out)?;
    match out.len() - at - 1 {
        length @ ..0x80 => out[at] = length as u8,
        length => {
            let mut prefix = Vec::new();
            put(&mut prefix, length as u64);
            out.splice(at..=at, prefix);
        }
    }
    Ok(())
}

/// Appends a key after its length.
#[inline]
pub(crate) fn put_key<K: Key>(out: &mut Vec<u8>, key: &K) -> Result<()> {
    put_with(out, |out| {
        key.write(out);
        Ok(())
    })
}

/// The bytes that are still to be read.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    #[inline]
    pub fn has_more(&self) -> bool {
        !self.0.is_empty()
    }

    #[inline]
    pub fn number(&mut self) -> Result<u64> {
        varint::take(&mut self.0).ok_or_else(damaged)
    }

    #[inline]
    pub fn index(&mut self) -> Result<usize> {
        self.number().map(|number| number as usize)
    }

    #[inline]
    pub fn bytes(&mut self) -> Result<&'a [u8]> {
        varint::take_bytes(&mut self.0).ok_or_else(damaged)
    }

    #[inline]
    pub fn value<T: DeserializeOwned>(&mut self) -> Result<T> {
        T::deserialize(&mut rmp_serde::Deserializer::new(&mut self.0)).map_err(undecodable::<T>)
    }

    /// All the rest, as numbers.
    pub fn numbers(mut self) -> Result<Vec<u64>> {
        let mut numbers = Vec::with_capacity(self.0.len() / 2);
        while self.has_more() {
            numbers.push(self.number()?);
        }
        Ok(numbers)
    }
}

#[cold]
fn undecodable<T>(error: rmp_serde::decode::Error) -> Error {
    Error::new(ErrorKind::Fatal, format!("a value cannot be decoded as {}: {error}", std::any::type_name::<T>()))
        .with_remedy("the type must deserialize what it serializes, and be the same on all peers")
}
