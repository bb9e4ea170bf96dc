//! Converts between stored values and the entries that Redis commands see.

use bytes::Bytes;
use keystead_base::types::{StoredValue, Value, ValueCodec, msgpack};
use keystead_resp::Entry;
use keystead_resp::stored::{COLLECTION_SCHEMA, Header};

fn header_of(value: &Value) -> Option<Header> {
    (value.schema == COLLECTION_SCHEMA).then(|| Header::decode(&value.data)).flatten()
}

/// The type and length, if the value is a collection.
pub fn collection_summary(value: &Value) -> Option<serde_json::Value> {
    header_of(value).map(|header| serde_json::json!({ "type": header.kind.name(), "length": header.length }))
}

/// The header, if the value is a collection with pages.
pub(crate) fn paged_collection(value: &Value) -> Option<Header> {
    header_of(value).filter(|header| header.id != 0)
}

/// An entry as Redis commands see it: a counter in decimal, and MessagePack as text or JSON.
pub fn entry_of(stored: StoredValue) -> Entry {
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
