//! Confluent's wire format: a zero byte and the schema's id; for Protobuf, then the path to the message's type.

use crate::avro::binary::{Input, put_bytes, put_long};
use crate::avro::schema::{Node, Schema};
use crate::errors::bad;
use crate::protobuf::MAX_NESTING;
use keystead_stream::{Error, Result};
use std::borrow::Cow;

fn unframed() -> Error {
    bad("the message is not in Confluent's wire format", "check the format, and the producer's serializer")
}

/// A message's schema id, and what follows it.
pub(crate) fn split_id(message: &[u8]) -> Result<(u32, &[u8])> {
    match message {
        // Ids are positive in 32 bits.
        [0, a @ 0..0x80, b, c, d, rest @ ..] => Ok((u32::from_be_bytes([*a, *b, *c, *d]), rest)),
        _ => Err(unframed()),
    }
}

pub(crate) fn put_id(out: &mut Vec<u8>, id: u32) {
    out.push(0);
    out.extend_from_slice(&id.to_be_bytes());
}

/// Confluent's serializers write a value of the schema `"bytes"` without its length.
fn omits_length(schema: &Schema) -> bool {
    matches!(schema[schema.root], Node::Bytes(None, _))
}

/// What follows the id, in Avro's own encoding.
pub(crate) fn avro_value<'a>(body: &'a [u8], schema: &Schema) -> Cow<'a, [u8]> {
    if !omits_length(schema) {
        return body.into();
    }
    let mut value = Vec::new();
    put_bytes(&mut value, body);
    value.into()
}

/// Appends what follows the id. `write` appends a value in Avro's own encoding.
pub(crate) fn put_avro(
    out: &mut Vec<u8>,
    schema: &Schema,
    write: impl FnOnce(&mut Vec<u8>) -> Result<()>,
) -> Result<()> {
    if !omits_length(schema) {
        return write(out);
    }
    let mut value = Vec::new();
    write(&mut value)?;
    Input::new(&value).bytes(None).map(|bytes| out.extend_from_slice(bytes))
}

/// The index of a message type at each level of its file, and the message.
pub(crate) fn split_path(bytes: &[u8]) -> Result<(Vec<usize>, &[u8])> {
    let mut input = Input::new(bytes);
    let path = match input.length() {
        Ok(0) => vec![0],
        Ok(count @ ..=MAX_NESTING) => {
            (0..count).map(|_| input.length().map_err(|_| unframed())).collect::<Result<_>>()?
        }
        _ => return Err(unframed()),
    };
    Ok((path, input.rest))
}

pub(crate) fn put_path(out: &mut Vec<u8>, path: &[usize]) {
    let path = if path == [0] { &[] } else { path };
    [path.len()].iter().chain(path).for_each(|number| put_long(out, *number as i64));
}
