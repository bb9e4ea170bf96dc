//! Finds the integers in a message that are wider than their fields. A producer may widen a field, and every decoder
//! that has the earlier schema then drops the high bits.
//!
//! Damaged input is left to the decoder.

use crate::errors::bad;
use keystead_connectors::errors::quoted;
use keystead_stream::Result;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

/// `prost` reads no deeper.
const MAX_DEPTH: usize = 100;

/// A field's value on the wire.
#[derive(Clone, Copy)]
pub(crate) enum Raw<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// The values in a message that have no fixed width, each with its field's number.
pub(crate) fn values(mut bytes: &[u8]) -> impl Iterator<Item = (u32, Raw<'_>)> {
    std::iter::from_fn(move || {
        while !bytes.is_empty() {
            match decode_key(&mut bytes).ok()? {
                (number, WireType::Varint) => return Some((number, Raw::Number(decode_varint(&mut bytes).ok()?))),
                (number, WireType::LengthDelimited) => {
                    let length = usize::try_from(decode_varint(&mut bytes).ok()?).ok()?;
                    return Some((number, Raw::Bytes(bytes.split_off(..length)?)));
                }
                (number, other) => skip_field(other, number, &mut bytes, DecodeContext::default()).ok()?,
            }
        }
        None
    })
}

pub(crate) fn check_message(message: &MessageDescriptor, bytes: &[u8], depth: usize) -> Result<()> {
    values(bytes)
        .try_for_each(|(number, value)| message.get_field(number).map_or(Ok(()), |it| check(&it, value, depth)))
}

pub(crate) fn check(field: &FieldDescriptor, value: Raw<'_>, depth: usize) -> Result<()> {
    let kind = field.kind();
    let fits: fn(u64) -> bool = match (&kind, value) {
        // A negative number has all 64 bits.
        (Kind::Int32 | Kind::Enum(_), _) => |number| i32::try_from(number.cast_signed()).is_ok(),
        (Kind::Uint32 | Kind::Sint32, _) => |number| u32::try_from(number).is_ok(),
        (Kind::Bool, _) => |number| number <= 1,
        (Kind::Message(inner), Raw::Bytes(bytes)) if depth < MAX_DEPTH => {
            return check_message(inner, bytes, depth + 1);
        }
        _ => return Ok(()),
    };
    let is_whole = match value {
        Raw::Number(number) => fits(number),
        Raw::Bytes(mut packed) => std::iter::from_fn(|| decode_varint(&mut packed).ok()).all(fits),
    };
    if is_whole {
        return Ok(());
    }
    let cause = format!("the field {} has a number that is too wide for its type, {kind:?}", quoted(field.full_name()));
    Err(bad(cause, "use the schema that the producer has"))
}
