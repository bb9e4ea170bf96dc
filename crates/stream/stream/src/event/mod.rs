//! The encoding of events between stages: MessagePack, with structs as arrays wherever that loses nothing.
//!
//! Leaving out field names makes events smaller and faster, but some serde attributes rely on the names: a skipped
//! field would shift the others, and an untagged enum would pick the wrong variant. [`probe`] finds the types and
//! [`inspect`] the values that need names. The decoder takes both forms.

mod inspect;
mod probe;

use crate::engine::Record;
use crate::error::{Error, ErrorKind, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;

pub(crate) use inspect::check_value;

/// Encodes events of one type for [`decode_event`].
pub struct EventEncoder<T> {
    is_positional: bool,
    event: PhantomData<fn(&T)>,
}

impl<T: Serialize + DeserializeOwned> EventEncoder<T> {
    /// Finds out whether the type needs its field names.
    #[expect(clippy::new_without_default, reason = "it is too costly to be made implicitly")]
    pub fn new() -> Self {
        EventEncoder { is_positional: probe::is_positional::<T>(), event: PhantomData }
    }

    /// Appends an event.
    #[inline]
    pub fn encode(&self, event: &T, out: &mut Vec<u8>) -> Result<()> {
        let skips_fields = check_value(event)?;
        let written = match self.is_positional && !skips_fields {
            true => rmp_serde::encode::write(out, event),
            false => rmp_serde::encode::write_named(out, event),
        };
        written.map_err(|error| Error::failed(format!("an event cannot be encoded: {error}")))
    }
}

/// Decodes the payload of a record that a typed stream sent.
#[inline]
pub fn decode_event<T: DeserializeOwned>(payload: &[u8]) -> Result<T> {
    rmp_serde::from_slice(payload).map_err(|error| undecodable(std::any::type_name::<T>(), &error))
}

#[cold]
fn undecodable(name: &str, error: &rmp_serde::decode::Error) -> Error {
    Error::new(ErrorKind::BadInput, format!("an event cannot be decoded as {name}: {error}"))
        .with_remedy("the type must deserialize what it serializes, and be the same on all peers")
}

/// A record of a typed stream as JSON, for dead letters and error messages.
pub fn describe_event<T: Serialize + DeserializeOwned>(record: &Record<'_>) -> String {
    let json = crate::error::contain(|| Ok(serde_json::to_string(&decode_event::<T>(record.payload)?)?));
    json.unwrap_or_else(|_| record.payload.escape_ascii().to_string())
}
