//! The lossless file format: a line that describes the map, then one JSON object for each entry.

use super::import::Input;
use super::{Record, input_name, key_text, malformed, open, unreadable};
use crate::cli::commands::entries::{key_bytes, value_of};
use crate::cli::render::escape;
use crate::error::{Code, Error, Result};
use crate::types::{KeyCodec, MapDescriptor, MapOptions, MapSpec, Slot, Value, ValueCodec};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

/// Enough for the largest key and value with every byte escaped.
const MAX_LINE_BYTES: usize = 8 << 20;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    map: Description,
}

#[derive(Serialize, Deserialize)]
struct Description {
    keys: KeyCodec,
    values: ValueCodec,
    #[serde(default)]
    schema: u32,
    #[serde(default)]
    options: MapOptions,
}

/// Keys and values stay raw JSON text, so that numbers keep all their digits.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Line {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "including_null")]
    value: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_text: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    codec: Option<ValueCodec>,
    schema: Option<u32>,
    ttl_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    slot: Option<Slot>,
}

fn including_null<'de, D: Deserializer<'de>>(from: D) -> std::result::Result<Option<Box<RawValue>>, D::Error> {
    Box::<RawValue>::deserialize(from).map(Some)
}

pub(super) fn header(map: &MapDescriptor) -> Result<String> {
    let options = map.options.clone();
    encode(&Header { map: Description { keys: map.key_codec, values: map.value_codec, schema: map.schema, options } })
}

pub(super) fn line(record: &Record, keys: KeyCodec) -> Result<String> {
    let Value { codec, schema, data } = &record.value;
    let key = key_text(&record.key, keys).and_then(|text| match keys {
        KeyCodec::I64 => RawValue::from_string(text).ok(),
        KeyCodec::Bytes | KeyCodec::Utf8 => to_raw_value(&text).ok(),
    });
    let text = std::str::from_utf8(data).ok();
    let value = match codec {
        ValueCodec::Utf8 | ValueCodec::Bytes => text.and_then(|text| to_raw_value(text).ok()),
        ValueCodec::I64 => data[..].try_into().ok().and_then(|bytes| to_raw_value(&i64::from_le_bytes(bytes)).ok()),
        // Embedded only if neither parsing nor escaping changes a byte.
        ValueCodec::Json => text.and_then(|text| {
            RawValue::from_string(text.to_owned()).ok().filter(|raw| raw.get() == text && escape::json(text) == text)
        }),
        ValueCodec::Msgpack => None,
    };
    let value_text = text.filter(|_| value.is_none() && *codec == ValueCodec::Json).map(str::to_owned);
    encode(&Line {
        key_base64: key.is_none().then(|| STANDARD.encode(&record.key)),
        value_base64: (value.is_none() && value_text.is_none()).then(|| STANDARD.encode(data)),
        key,
        value,
        value_text,
        codec: Some(*codec),
        schema: Some(*schema),
        ttl_ms: record.ttl_ms,
        slot: record.slot,
    })
}

fn encode(line: &impl Serialize) -> Result<String> {
    let json = serde_json::to_string(line).map_err(|error| Error::internal(format!("cannot write JSON: {error}")))?;
    Ok(escape::json(&json) + "\n")
}

fn parse(bytes: &[u8], map: &MapDescriptor) -> Result<Record> {
    if !bytes.trim_ascii_start().starts_with(b"{") {
        return Err(malformed("the line is not a JSON object"));
    }
    let line: Line = serde_json::from_slice(bytes).map_err(|error| {
        let cause: String = error.to_string().replace(" at line 1 column ", " at column ").chars().take(300).collect();
        malformed(format!("the line is not an entry: {cause}"))
    })?;
    let key = match (&line.key, &line.key_base64) {
        (Some(key), None) => key_bytes(&unquoted(key)?, Some(map))?,
        (None, Some(base64)) => decode(base64)?,
        _ => return Err(malformed("an entry needs exactly one of key and key_base64")),
    };
    let codec = line.codec.unwrap_or(map.value_codec);
    let encoded =
        |text: &str| value_of(text, Some(&MapDescriptor { value_codec: codec, name: String::new(), ..map.clone() }));
    let data = match (&line.value, line.value_text, &line.value_base64) {
        (Some(value), None, None) => match codec {
            ValueCodec::Json => Bytes::copy_from_slice(value.get().as_bytes()),
            ValueCodec::Msgpack => encoded(value.get())?.data,
            ValueCodec::Utf8 | ValueCodec::Bytes | ValueCodec::I64 => encoded(&unquoted(value)?)?.data,
        },
        (None, Some(text), None) => text.into(),
        (None, None, Some(base64)) => decode(base64)?,
        _ => return Err(malformed("an entry needs exactly one of value, value_text and value_base64")),
    };
    let value = Value { codec, schema: line.schema.unwrap_or(map.schema), data };
    Ok(Record { key, value, ttl_ms: line.ttl_ms, slot: line.slot })
}

/// The content of a string, or any other JSON as it is written.
fn unquoted(json: &RawValue) -> Result<String> {
    if !json.get().starts_with('"') {
        return Ok(json.get().to_owned());
    }
    serde_json::from_str(json.get()).map_err(|error| malformed(format!("a string is not valid Unicode: {error}")))
}

fn decode(base64: &str) -> Result<Bytes> {
    STANDARD.decode(base64).map(Bytes::from).map_err(|error| malformed(format!("invalid base64: {error}")))
}

pub(super) struct Reader {
    path: PathBuf,
    input: BufReader<Box<dyn Read + Send>>,
    number: u64,
    description: Option<Description>,
    /// The first line, if it is not a header.
    first: Option<Vec<u8>>,
}

impl Reader {
    pub(super) fn open(path: &Path) -> Result<Self> {
        let input = BufReader::new(open(path)?);
        let mut reader = Reader { path: path.to_owned(), input, number: 0, description: None, first: None };
        if let Some(line) = reader.next_line()? {
            match serde_json::from_slice::<Header>(&line) {
                Ok(header) => reader.description = Some(header.map),
                Err(_) => reader.first = Some(line),
            }
        }
        Ok(reader)
    }

    /// The next line that is not blank.
    fn next_line(&mut self) -> Result<Option<Vec<u8>>> {
        loop {
            let mut line = Vec::new();
            let read = self.input.by_ref().take(MAX_LINE_BYTES as u64 + 1).read_until(b'\n', &mut line);
            if read.map_err(|error| unreadable(&self.path, &error))? == 0 {
                return Ok(None);
            }
            self.number += 1;
            if line.len() > MAX_LINE_BYTES {
                let error = Error::new(Code::TooLarge, "the line is longer than 8 MiB");
                return Err(error.at(self.location()).remedy("write one entry on each line"));
            }
            let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&line).trim_ascii_end();
            if !line.is_empty() {
                return Ok(Some(line.to_vec()));
            }
        }
    }
}

impl Input for Reader {
    fn spec(&self, name: &str) -> Option<MapSpec> {
        let map = self.description.as_ref()?;
        Some(MapSpec::new(name, map.keys, map.values).schema(map.schema).options(map.options.clone()))
    }

    fn read(&mut self, map: &MapDescriptor) -> Result<Option<Record>> {
        let line = if self.first.is_some() { self.first.take() } else { self.next_line()? };
        line.map(|line| parse(&line, map)).transpose()
    }

    fn location(&self) -> String {
        format!("{}, line {}", input_name(&self.path), self.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::MapId;

    #[test]
    fn any_bytes_come_back_unchanged_under_every_codec() {
        let samples: [&[u8]; 9] = [
            b"",
            b"null",
            b" 1",
            b"{\n\"a\": 1}",
            b"[123456789012345678901234567890, 1.10]",
            "\"\u{202e}\u{7f}\"".as_bytes(),
            b"\x1b[2J\r\n",
            b"\xff\0\0\0\0\0\0\x80",
            b"12345678",
        ];
        for keys in [KeyCodec::Bytes, KeyCodec::Utf8, KeyCodec::I64] {
            let map = MapSpec::new("m", keys, ValueCodec::Bytes).descriptor(MapId(1));
            for codec in (0..5).filter_map(ValueCodec::from_number) {
                for data in samples.map(Bytes::from_static) {
                    let value = Value { codec, schema: 3, data: data.clone() };
                    let record = Record { key: data, value, ttl_ms: Some(5), slot: Some(Slot(9)) };
                    let text = line(&record, keys).expect("encodes");
                    assert!(!text.trim_end().contains(char::is_control), "{text:?}");
                    assert_eq!(parse(text.as_bytes(), &map).expect("parses"), record, "{text}");
                }
            }
        }
    }

    #[test]
    fn incomplete_ambiguous_and_misspelled_entries_are_refused() {
        let map = MapSpec::new("m", KeyCodec::Utf8, ValueCodec::Utf8).descriptor(MapId(1));
        for text in [
            "[]",
            r#"{"key":"k"}"#,
            r#"{"key":"k","value":"v""#,
            r#"{"key":"k","value":"v","value_text":"w"}"#,
            r#"{"key":"k","value":"v","ttl":5}"#,
            r#"{"key_base64":"?","value":"v"}"#,
        ] {
            assert_eq!(parse(text.as_bytes(), &map).expect_err(text).code, Code::InvalidRequest);
        }
    }
}
