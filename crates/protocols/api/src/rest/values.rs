//! Keys and values, to and from JSON without loss.

use super::reply::{Failure, invalid};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use grid_proto::keystead::v1;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{KeyCodec, Value, ValueCodec};
use keystead_partition::redis_value;
use keystead_stream::KeyFormat;
use keystead_web::input;
use keystead_wire::{self as wire, msgpack_as_json};
use serde::Serialize;
use serde_json::value::RawValue;

/// A key as a request gives it.
pub(super) enum Key<'a> {
    Text(&'a str),
    Encoded(Bytes),
}

impl<'a> Key<'a> {
    pub(super) fn of(text: Option<&'a str>, base64: Option<&str>) -> Result<Self, Failure> {
        match (text, base64) {
            (Some(text), None) => Ok(Key::Text(text)),
            (None, Some(base64)) => Ok(Key::Encoded(input::base64("key_base64", base64)?.into())),
            _ => Err(invalid("the request must have either key or key_base64").into()),
        }
    }

    pub(super) fn in_query(query: &'a input::Query) -> Result<Self, Failure> {
        Key::of(query.text("key"), query.text("key_base64"))
    }

    pub(super) fn encode(self, codec: KeyCodec) -> Result<Bytes> {
        match self {
            Key::Encoded(bytes) => Ok(bytes),
            Key::Text(text) => key_format(codec).parse(text).map(Bytes::from).map_err(|_| {
                Error::new(Code::WrongCodec, "the key is not an integer").remedy("give this map's keys in decimal")
            }),
        }
    }
}

pub(super) fn key_format(codec: KeyCodec) -> KeyFormat {
    if codec == KeyCodec::I64 { KeyFormat::I64 } else { KeyFormat::Utf8 }
}

/// The fields of a key in a response.
#[derive(Serialize)]
pub(super) struct ShownKey {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
}

impl ShownKey {
    pub(super) fn new(format: KeyFormat, bytes: &[u8]) -> Self {
        let key = format.show(bytes);
        let is_exact = format.parse(&key).is_ok_and(|parsed| parsed == bytes);
        ShownKey { key, key_base64: (!is_exact).then(|| BASE64_STANDARD.encode(bytes)) }
    }
}

/// A value in a response. JSON is never parsed, because that would round its long numbers.
#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Shown {
    Text(String),
    Json(Box<RawValue>),
}

impl Shown {
    /// JSON text as a value; as a string if it is malformed.
    pub(super) fn json(text: &str) -> Self {
        serde_json::from_str(text).map_or_else(|_| Shown::Text(text.to_owned()), Shown::Json)
    }

    /// With `as_text`, turns JSON into a string that holds it.
    pub(super) fn quoted_if(self, as_text: bool) -> Self {
        match self {
            Shown::Json(json) if as_text => Shown::Text(json.get().to_owned()),
            other => other,
        }
    }

    /// A stored value, and whether writing the result back gives the same bytes.
    fn of(value: &Value) -> (Self, bool) {
        let text = std::str::from_utf8(&value.data).ok();
        let decoded = match value.codec {
            ValueCodec::Utf8 | ValueCodec::Bytes => text.map(|text| (Shown::Text(text.to_owned()), true)),
            ValueCodec::Json => text.map(|text| {
                let shown = Shown::json(text);
                let is_exact = matches!(&shown, Shown::Json(json) if json.get() == text);
                (shown, is_exact)
            }),
            ValueCodec::I64 => {
                let number = value.data[..].try_into().ok().map(i64::from_le_bytes);
                number.map(|number| (Shown::json(&number.to_string()), true))
            }
            ValueCodec::Msgpack => {
                let json = redis_value::collection_summary(value).or_else(|| msgpack_as_json(&value.data));
                json.map(|json| (Shown::json(&json.to_string()), false))
            }
        };
        decoded.unwrap_or_else(|| (Shown::Text(hex::encode(&value.data)), false))
    }

    /// A task's result.
    pub(super) fn payload(payload: Option<v1::Payload>) -> Result<Self> {
        let payload = payload.ok_or_else(|| Error::internal("a reply without the result"))?;
        Ok(Shown::of(&Value { codec: wire::value_codec_from_wire(payload.codec)?, schema: 0, data: payload.data }).0)
    }
}

/// A map's entry in a response.
#[derive(Serialize)]
pub(super) struct Entry {
    #[serde(flatten)]
    key: ShownKey,
    value: Shown,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    codec: ValueCodec,
    schema: u32,
    revision: u64,
    expires_ms: Option<u64>,
}

impl Entry {
    pub(super) fn new(key: ShownKey, stored: v1::StoredValue, as_text: bool) -> Result<Self> {
        let v1::Value { codec, schema, data } = stored.value.unwrap_or_default();
        let value = Value { codec: wire::value_codec_from_wire(codec)?, schema, data };
        let (shown, is_exact) = Shown::of(&value);
        Ok(Entry {
            key,
            value: shown.quoted_if(as_text),
            value_base64: (!is_exact).then(|| BASE64_STANDARD.encode(&value.data)),
            codec: value.codec,
            schema,
            revision: stored.revision,
            expires_ms: Some(stored.expires_ms).filter(|time| *time != 0),
        })
    }
}

/// The bytes that a map of this codec stores for a JSON value.
pub(super) fn encode(codec: ValueCodec, json: &str) -> Result<Vec<u8>> {
    let (bytes, expected) = match codec {
        ValueCodec::Json => return Ok(json.as_bytes().to_vec()),
        ValueCodec::Utf8 | ValueCodec::Bytes => (serde_json::from_str(json).ok().map(String::into_bytes), "a string"),
        ValueCodec::I64 => (json.parse::<i64>().ok().map(|number| number.to_le_bytes().to_vec()), "a 64-bit integer"),
        ValueCodec::Msgpack => {
            let parsed = serde_json::from_str::<serde_json::Value>(json).ok();
            (parsed.and_then(|parsed| rmp_serde::to_vec_named(&parsed).ok()), "representable in MessagePack")
        }
    };
    bytes.ok_or_else(|| {
        Error::new(Code::WrongCodec, format!("the map's values are {codec}, and this value is not {expected}"))
            .remedy("send a value of the map's codec, or its bytes as value_base64")
    })
}
