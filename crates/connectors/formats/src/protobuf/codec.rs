//! `prost` messages in Confluent's wire format.

use super::schema::{ProtobufSchema, path_of};
use super::widths;
use crate::cache::Cache;
use crate::errors::{bad, invalid, shown};
use crate::registry::{Document, PROTOBUF, SchemaRegistry, Subject};
use crate::wire;
use keystead_stream::{Error, Result};
use prost::{DecodeError, Message};
use prost_reflect::MessageDescriptor;
use std::fmt;
use std::sync::Arc;

/// Encodes and decodes Protobuf messages in Confluent's wire format. Without a registry, `prost` alone does that.
///
/// Both may block on the registry, so use the codec in sources and sinks, and pass its errors on as they are.
#[derive(Clone)]
pub struct ProtobufCodec(Arc<Shared>);

struct Shared {
    message: MessageDescriptor,
    subject: Subject,
    header: Result<Header>,
    /// The ids and paths that name this type.
    checked: Cache<(u32, Vec<usize>), ()>,
}

impl ProtobufCodec {
    /// For the schema's type with this name. The first encoding registers its file under the subject, and each import
    /// under its own name.
    pub fn confluent(
        schema: &ProtobufSchema,
        message: &str,
        registry: SchemaRegistry,
        subject: impl Into<String>,
    ) -> Result<Self> {
        let (message, subject) = (schema.message(Some(message))?, Subject::new(registry, Some(subject.into())));
        let header = Header::new(schema, &message);
        Ok(ProtobufCodec(Arc::new(Shared { message, subject, header, checked: Cache::default() })))
    }

    /// The message for a value, whose type must have been generated from the schema.
    pub fn encode(&self, value: &impl Message) -> Result<Vec<u8>> {
        let mut message = Vec::new();
        self.0.header.as_ref().map_err(Error::clone)?.write(&self.0.subject, &mut message)?;
        value.encode(&mut message)?;
        Ok(message)
    }

    /// The value of a message of any version of the type. One of another type is bad input, and so is one with a number
    /// that is too wide for this schema's field.
    pub fn decode<T: Message + Default>(&self, message: &[u8]) -> Result<T> {
        let (id, rest) = wire::split_id(message)?;
        let ((path, body), Shared { message: own, subject, checked, .. }) = (wire::split_path(rest)?, &*self.0);
        let (key, name) = ((id, path), own.full_name());
        checked.get(&key, || {
            subject
                .registry
                .compiled(id, PROTOBUF, |it| ProtobufSchema::registered(it)?.message_at(&key.1, Some(name)).map(drop))
        })?;
        let value = T::decode(body).map_err(damaged)?;
        widths::check_message(own, body, 0).map(|()| value)
    }
}

impl fmt::Debug for ProtobufCodec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProtobufCodec").field("message", &self.0.message.full_name()).finish_non_exhaustive()
    }
}

pub(crate) fn damaged(error: DecodeError) -> Error {
    bad(shown(error), "check the format and the writer's schema")
}

/// What precedes the messages of one type.
pub(crate) struct Header {
    documents: Vec<Document>,
    path: Vec<usize>,
}

impl Header {
    pub(crate) fn new(schema: &ProtobufSchema, message: &MessageDescriptor) -> Result<Header> {
        match schema.documents(message) {
            none if none.is_empty() => {
                Err(invalid("a built-in type cannot be registered", "put it in a message of your own"))
            }
            documents => Ok(Header { documents, path: path_of(message)? }),
        }
    }

    pub(crate) fn write(&self, subject: &Subject, out: &mut Vec<u8>) -> Result<()> {
        wire::put_id(out, subject.id(PROTOBUF, &self.documents)?);
        wire::put_path(out, &self.path);
        Ok(())
    }
}
