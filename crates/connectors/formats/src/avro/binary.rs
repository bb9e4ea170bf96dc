//! Avro's binary encoding. The work and memory of reading are bounded by the size of the input.

use super::schema::{Id, Node, Schema};
use crate::errors::bad;
use keystead_stream::{Error, Result};
use std::cell::Cell;

/// Records, arrays, maps and unions each count as a level.
pub(crate) const MAX_DEPTH: usize = 64;
/// Nulls and empty records take no bytes, so the input's size alone does not limit their number.
const FREE_VALUES: usize = 4_096;
const VALUES_PER_BYTE: usize = 16;
/// In one message or record. A value takes some 50 bytes in memory, so these bound what a large input can stand for.
const MAX_VALUES: usize = 4_000_000;
const MAX_EMPTY_ELEMENTS: usize = 100_000;
/// The library copies a field's name into each record, so this much of a name counts as a value.
const NAME_BYTES_PER_VALUE: usize = 64;

#[cold]
pub(crate) fn damaged(why: &str) -> Error {
    bad(format!("the data is not Avro of the expected schema: {why}"), "check the format and the writer's schema")
}

#[cold]
fn too_many(what: String) -> Error {
    let remedy = "write shorter arrays and maps, in more messages or records; or check that the schema is the writer's";
    bad(format!("the Avro data has too many {what}"), remedy)
}

/// What a message or record may still take in memory.
pub(crate) struct Room {
    values: Cell<usize>,
    empty_elements: usize,
}

impl Room {
    /// For input that is only passed over.
    pub(crate) fn unlimited() -> Room {
        Room { values: Cell::new(usize::MAX), empty_elements: usize::MAX }
    }

    #[inline]
    pub(crate) fn take(&self, values: usize) -> Result<()> {
        let exceeded = || too_many(format!("values: a message or record may have {MAX_VALUES}"));
        self.values.get().checked_sub(values).map(|rest| self.values.set(rest)).ok_or_else(exceeded)
    }

    fn take_empty_element(&mut self) -> Result<()> {
        self.empty_elements = self.empty_elements.checked_sub(1).ok_or_else(|| {
            too_many(format!("elements that take no bytes: a message or record may have {MAX_EMPTY_ELEMENTS}"))
        })?;
        Ok(())
    }
}

pub(crate) struct Input<'a> {
    pub(crate) rest: &'a [u8],
    /// How many more values may be read.
    pub(crate) allowance: usize,
    pub(crate) room: Room,
}

impl<'a> Input<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        let room = Room { values: Cell::new(MAX_VALUES), empty_elements: MAX_EMPTY_ELEMENTS };
        Input { rest: bytes, allowance: FREE_VALUES + bytes.len().saturating_mul(VALUES_PER_BYTE), room }
    }

    #[inline]
    pub(crate) fn count_value(&mut self) -> Result<()> {
        self.allowance = self.allowance.checked_sub(1).ok_or_else(|| {
            too_many(format!("values for its size: it may have {FREE_VALUES}, and {VALUES_PER_BYTE} for each byte"))
        })?;
        self.room.take(1)
    }

    #[inline]
    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (first, rest) = self.rest.split_first_chunk().ok_or_else(|| damaged("it ends early"))?;
        self.rest = rest;
        Ok(*first)
    }

    #[inline]
    pub(crate) fn long(&mut self) -> Result<i64> {
        long_from(|| self.array().map(|[byte]| byte))
    }

    pub(crate) fn int(&mut self) -> Result<i32> {
        self.long()?.try_into().map_err(|_| damaged("an int has more than 32 bits"))
    }

    #[inline]
    pub(crate) fn length(&mut self) -> Result<usize> {
        self.long()?.try_into().map_err(|_| damaged("a length or index is negative"))
    }

    /// As many bytes as `size` or else the input says.
    #[inline]
    pub(crate) fn bytes(&mut self, size: Option<usize>) -> Result<&'a [u8]> {
        let size = size.map_or_else(|| self.length(), Ok)?;
        self.rest.split_off(..size).ok_or_else(|| damaged("it ends early"))
    }

    #[inline]
    pub(crate) fn text(&mut self) -> Result<&'a str> {
        str::from_utf8(self.bytes(None)?).map_err(|_| damaged("a string is not UTF-8"))
    }

    /// The branch of a union, or the symbol of an enum.
    #[inline]
    pub(crate) fn choice<'c, T>(&mut self, choices: &'c [T]) -> Result<&'c T> {
        choices.get(self.length()?).ok_or_else(|| damaged("a union or enum has no such index"))
    }

    /// Calls `each` for every item of an array or map. It must count a value.
    pub(crate) fn items(&mut self, mut each: impl FnMut(&mut Self) -> Result<()>) -> Result<()> {
        loop {
            let count = match self.long()? {
                0 => return Ok(()),
                // The block's size follows.
                count @ ..0 => self.length().map(|_| count)?,
                count => count,
            };
            for _ in 0..count.unsigned_abs() {
                let before = self.rest.len();
                each(self)?;
                if self.rest.len() == before {
                    self.room.take_empty_element()?;
                }
            }
        }
    }

    pub(crate) fn skip(&mut self, schema: &Schema, id: Id, depth: usize) -> Result<()> {
        self.count_value()?;
        if depth > MAX_DEPTH {
            return Err(damaged(&format!("it has more than {MAX_DEPTH} levels")));
        }
        let inner = |input: &mut Self, id: &Id| input.skip(schema, *id, depth + 1);
        match &schema[id] {
            Node::Null => Ok(()),
            Node::Boolean => self.array::<1>().map(drop),
            Node::Int(_) | Node::Long(_) | Node::Enum(_) => self.long().map(drop),
            Node::Float => self.array::<4>().map(drop),
            Node::Double => self.array::<8>().map(drop),
            Node::Bytes(size, _) => self.bytes(*size).map(drop),
            Node::String(_) => self.bytes(None).map(drop),
            Node::Array(item) => self.items(|input| inner(input, item)),
            Node::Map(value) => self.items(|input| input.bytes(None).and_then(|_| inner(input, value))),
            Node::Union(branches) => self.choice(branches).and_then(|branch| inner(self, branch)),
            Node::Record(_, fields) => fields.iter().try_for_each(|field| {
                self.room.take(field.name.len() / NAME_BYTES_PER_VALUE)?;
                inner(self, &field.node)
            }),
        }
    }

    /// Bytes that are left over are often the only sign of another schema.
    pub(crate) fn end(&self) -> Result<()> {
        if self.rest.is_empty() { Ok(()) } else { Err(damaged("bytes are left over")) }
    }
}

#[inline]
pub(crate) fn long_from(mut next: impl FnMut() -> Result<u8>) -> Result<i64> {
    let (mut bits, mut shift) = (0_u64, 0);
    loop {
        let byte = next()?;
        if shift == 63 && byte > 1 {
            return Err(damaged("a number has more than 64 bits"));
        }
        bits |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok((bits >> 1).cast_signed() ^ -(bits & 1).cast_signed());
        }
        shift += 7;
    }
}

#[inline]
pub(crate) fn put_long(out: &mut Vec<u8>, number: i64) {
    prost::encoding::encode_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), out);
}

pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_long(out, bytes.len() as i64);
    out.extend_from_slice(bytes);
}
