//! How Redis commands and their data appear among the grid's types.
//!
//! [`Op`] and [`ValueCodec`] are released and cannot grow. So a batch of commands travels as a task with a reserved
//! name, and a collection is a MessagePack value with a reserved schema number.

use super::{KeyCodec, MapDescriptor, MapSpec, Op, StoredValue, TaskPayload, Value, ValueCodec, msgpack};
use bytes::Bytes;
use keystead_resp::Entry;
use keystead_resp::stored::{COLLECTION_SCHEMA, Header};

/// The map that holds the keys.
pub(crate) const MAP: &str = "redis";
/// The task name of a batch that may write.
pub(crate) const WRITE_BATCH: &str = "keystead.redis";
/// The task name of a batch that only reads.
pub(crate) const READ_BATCH: &str = "keystead.redis-read";
/// The grid's format version from which Redis commands run.
pub(crate) const FORMAT_VERSION: u32 = 2;

/// The map as its first use creates it.
pub(crate) fn map_spec() -> MapSpec {
    MapSpec::new(MAP, KeyCodec::Bytes, ValueCodec::Bytes)
}

/// A batch or its reply as a payload. gRPC accepts only two codecs there, and never looks inside.
pub(crate) fn payload(data: Vec<u8>) -> TaskPayload {
    TaskPayload { codec: ValueCodec::Msgpack, data: data.into() }
}

impl Op {
    /// The encoded units, and whether they may write, if this is a batch of Redis commands.
    pub(crate) fn redis_batch(&self) -> Option<(&Bytes, bool)> {
        let (Op::Task { name, payload, .. } | Op::PartitionTask { name, payload, .. }) = self else { return None };
        (name == WRITE_BATCH || name == READ_BATCH).then_some((&payload.data, name == WRITE_BATCH))
    }
}

impl MapDescriptor {
    /// Whether this is the map `redis` with its own codecs. It then takes values of every codec.
    pub(crate) fn takes_any_codec(&self) -> bool {
        (self.key_codec, self.value_codec) == (KeyCodec::Bytes, ValueCodec::Bytes) && self.name == MAP
    }

    /// The codec in which tasks write Rust values.
    pub(crate) fn typed_codec(&self) -> ValueCodec {
        if self.takes_any_codec() { ValueCodec::Msgpack } else { self.value_codec }
    }
}

impl Value {
    /// The type and length, if this is a collection.
    pub(crate) fn collection_summary(&self) -> Option<serde_json::Value> {
        let header = (self.schema == COLLECTION_SCHEMA).then(|| Header::decode(&self.data))??;
        Some(serde_json::json!({ "type": header.kind.name(), "length": header.length }))
    }

    /// The header, if this is a collection with pages.
    pub(crate) fn paged_collection(&self) -> Option<Header> {
        (self.schema == COLLECTION_SCHEMA).then(|| Header::decode(&self.data)).flatten().filter(|header| header.id != 0)
    }
}

/// An entry as Redis commands see it: a counter in decimal, and MessagePack as text or JSON.
pub(crate) fn entry_of(stored: StoredValue) -> Entry {
    let StoredValue { revision, expires_ms, value: Value { codec, schema, data } } = stored;
    let is_collection = schema == COLLECTION_SCHEMA;
    let text = match codec {
        ValueCodec::I64 => data[..].try_into().ok().map(|bytes| i64::from_le_bytes(bytes).to_string()),
        ValueCodec::Msgpack if !is_collection => msgpack::from_slice(&data).ok().map(|value| match value {
            serde_json::Value::String(text) => text,
            other => other.to_string(),
        }),
        _ => None,
    };
    Entry { data: text.map_or(data, Bytes::from), is_collection, expires_ms, revision }
}

/// The value that stores what a command wrote.
pub(crate) fn stored_of(entry: Entry, revision: u64) -> StoredValue {
    let (codec, schema) = match entry.is_collection {
        true => (ValueCodec::Msgpack, COLLECTION_SCHEMA),
        false if std::str::from_utf8(&entry.data).is_ok() => (ValueCodec::Utf8, 0),
        false => (ValueCodec::Bytes, 0),
    };
    StoredValue { revision, value: Value { codec, schema, data: entry.data }, expires_ms: entry.expires_ms }
}
