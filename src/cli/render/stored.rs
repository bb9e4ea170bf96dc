//! Prints stored keys and values, as text and as JSON, so that they can be read back exactly.

use super::{escape, output};
use crate::client::{FromKey, shown_key};
use crate::error::{Error, Result};
use crate::types::{KeyCodec, MapDescriptor, StoredValue, Value, ValueCodec};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Serialize;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};

/// A JSON object that can hold stored JSON unparsed. `serde_json::Value` would round its long numbers.
#[derive(Serialize)]
#[serde(transparent)]
pub(crate) struct Object(BTreeMap<String, Field>);

#[derive(Serialize)]
#[serde(untagged)]
enum Field {
    Parsed(serde_json::Value),
    Stored(Box<RawValue>),
    Object(Object),
}

impl Object {
    /// Starts with the fields of a JSON object.
    pub(crate) fn new(fields: serde_json::Value) -> Self {
        let serde_json::Value::Object(fields) = fields else { return Object(BTreeMap::new()) };
        Object(fields.into_iter().map(|(name, value)| (name, Field::Parsed(value))).collect())
    }

    fn with(mut self, name: &str, value: impl Into<serde_json::Value>) -> Self {
        self.0.insert(name.to_owned(), Field::Parsed(value.into()));
        self
    }

    /// Adds `key`, and `key_base64` if the key is neither text nor a number.
    pub(crate) fn key(self, key: &[u8], map: Option<&MapDescriptor>) -> Self {
        let object = self.with("key", shown_key(map.map_or(KeyCodec::Bytes, |map| map.key_codec), key));
        match number_key(key, map).is_some() || std::str::from_utf8(key).is_ok() {
            true => object,
            false => object.with("key_base64", BASE64_STANDARD.encode(key)),
        }
    }

    /// Adds `value` and `codec`, and `value_base64` if `value` does not determine the stored bytes.
    pub(crate) fn value(mut self, value: &Value) -> Self {
        let json = stored_json(value);
        let is_exact = match value.codec {
            ValueCodec::Utf8 | ValueCodec::Bytes => std::str::from_utf8(&value.data).is_ok(),
            ValueCodec::Json => json.is_some_and(|json| escape::json(json.get()).as_bytes() == &value.data[..]),
            ValueCodec::I64 => value.data.len() == size_of::<i64>(),
            ValueCodec::Msgpack => false,
        };
        let field = match json {
            Some(json) => Field::Stored(json.to_owned()),
            None => Field::Parsed(output::value_json(value)),
        };
        self.0.insert("value".to_owned(), field);
        let object = self.with("codec", value.codec.name());
        if is_exact { object } else { object.with("value_base64", BASE64_STANDARD.encode(&value.data)) }
    }

    /// Adds an entry's value, schema and revision.
    pub(crate) fn entry(self, entry: &StoredValue) -> Self {
        self.value(&entry.value).with("schema", entry.value.schema).with("revision", entry.revision)
    }

    /// Adds `previous`, the entry that a write replaced or null, if it was asked for.
    pub(crate) fn previous(mut self, is_asked: bool, entry: Option<&StoredValue>) -> Self {
        if is_asked {
            let field = match entry {
                Some(entry) => Field::Object(Object(BTreeMap::new()).entry(entry)),
                None => Field::Parsed(serde_json::Value::Null),
            };
            self.0.insert("previous".to_owned(), field);
        }
        self
    }

    /// Writes the object on one line.
    pub(crate) fn print(&self, out: &mut (dyn Write + Send)) -> Result<()> {
        let json = serde_json::to_string(self).map_err(|error| Error::internal(error.to_string()))?;
        output::line(out, &escape::json(&json))
    }
}

fn stored_json(value: &Value) -> Option<&RawValue> {
    if value.codec == ValueCodec::Json { serde_json::from_slice(&value.data).ok() } else { None }
}

fn number_key(key: &[u8], map: Option<&MapDescriptor>) -> Option<i64> {
    map.filter(|map| map.key_codec == KeyCodec::I64).and_then(|_| FromKey::from_key(key))
}

/// A key as one field of one line.
pub(crate) fn key_field(key: &[u8], map: Option<&MapDescriptor>) -> String {
    number_key(key, map).map_or_else(|| escape::field(key), |number| number.to_string())
}

/// A value as one field of one line.
pub(crate) fn value_field(value: &Value) -> String {
    match value.codec {
        ValueCodec::Utf8 | ValueCodec::Bytes => escape::field(&value.data),
        ValueCodec::Json => {
            stored_json(value).map_or_else(|| escape::field(&value.data), |json| escape::json(json.get()))
        }
        ValueCodec::I64 | ValueCodec::Msgpack => match output::value_json(value) {
            serde_json::Value::String(text) => escape::field(text.as_bytes()),
            other => escape::json(&other.to_string()),
        },
    }
}

/// A value as JSON text, for messages.
pub(crate) fn value_quoted(value: &Value) -> String {
    stored_json(value).map_or_else(|| output::value_json(value).to_string(), |json| escape::json(json.get()))
}

/// Prints one value: unchanged to a pipe or a file, escaped to a terminal.
pub(crate) fn print_value(out: &mut (dyn Write + Send), value: &Value) -> Result<()> {
    let bytes = output::raw(value);
    match std::io::stdout().is_terminal() {
        true => output::print(out, escape::lines(&bytes).as_bytes()),
        false => output::print(out, &bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn printed(key: &[u8], codec: ValueCodec, data: &[u8]) -> String {
        let (mut out, value) = (Vec::new(), Value { codec, schema: 0, data: data.to_vec().into() });
        Object::new(json!({})).key(key, None).value(&value).print(&mut out).expect("prints");
        String::from_utf8(out).expect("text").trim_end().to_owned()
    }

    #[test]
    fn stored_json_keeps_its_digits_and_stays_on_one_line() {
        let exact = printed(b"k", ValueCodec::Json, b"[1234567890.123456789012]");
        assert_eq!(exact, r#"{"codec":"json","key":"k","value":[1234567890.123456789012]}"#);
        let folded = printed(b"k", ValueCodec::Json, b"[\n]");
        assert_eq!(folded, r#"{"codec":"json","key":"k","value":[ ],"value_base64":"Wwpd"}"#);
    }

    #[test]
    fn binary_data_differs_from_text_that_looks_like_it() {
        assert_eq!(printed(b"k", ValueCodec::Bytes, b"ff"), r#"{"codec":"bytes","key":"k","value":"ff"}"#);
        let binary: serde_json::Value =
            serde_json::from_str(&printed(b"\xfe", ValueCodec::Bytes, b"\xff")).expect("JSON");
        let expected =
            json!({ "codec": "bytes", "key": "\u{fffd}", "key_base64": "/g==", "value": "ff", "value_base64": "/w==" });
        assert_eq!(binary, expected);
    }
}
