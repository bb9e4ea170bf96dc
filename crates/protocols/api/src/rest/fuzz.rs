//! Fuzz targets: keys and values, to and from JSON.

use super::values::{Entry, ShownKey, encode, key_format};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use grid_proto::keystead::v1;
use keystead_base::types::{KeyCodec, ValueCodec};
use keystead_fuzz::Fuzz;
use keystead_wire::value_codec_to_wire;
use serde::Deserialize;
use serde_json::value::RawValue;

const CODECS: [ValueCodec; 5] =
    [ValueCodec::Bytes, ValueCodec::Utf8, ValueCodec::Json, ValueCodec::Msgpack, ValueCodec::I64];

#[derive(Deserialize)]
struct Answer {
    value: Box<RawValue>,
    value_base64: Option<String>,
}

/// What a client reads of an entry that has these bytes as its key and its value.
fn answer(codec: ValueCodec, bytes: &[u8]) -> Answer {
    let value = v1::Value { codec: value_codec_to_wire(codec), schema: 0, data: Bytes::copy_from_slice(bytes) };
    let stored = v1::StoredValue { revision: 1, value: Some(value), expires_ms: 0 };
    let entry = Entry::new(ShownKey::new(key_format(KeyCodec::I64), bytes), stored, false).expect("a known codec");
    serde_json::from_str(&serde_json::to_string(&entry).expect("encodes")).expect("the answer is JSON")
}

#[test]
fn rest_value() {
    let seeds: [&[u8]; 4] = [br#"{"a": [1.50, null]}"#, br#""a\n\u00e9""#, b"-1234567", b"\x81\xa1a\x92\x01\xc0"];
    // Each object in a parsed value takes a whole node of a B-tree.
    Fuzz::new("rest_value", seeds).bytes_per_byte(512).run(|input| {
        let mut outcome = String::new();
        for codec in CODECS {
            // As a stored value, it must give the same bytes when the answer is written back.
            let Answer { value, value_base64 } = answer(codec, input);
            let written = match &value_base64 {
                Some(text) => BASE64_STANDARD.decode(text).expect("base64"),
                None => encode(codec, value.get()).expect("an exact value is accepted"),
            };
            assert_eq!(written, input, "{codec}");
            // As the value in a request, it may be refused.
            let is_accepted = std::str::from_utf8(input).is_ok_and(|json| encode(codec, json).is_ok());
            outcome.push_str(&format!("{} {is_accepted},", value_base64.is_some()));
        }
        outcome
    });
}
