//! `redis-hashes`: keeps a Redis hash for each row of a materialized view.

use keystead_base::types::{Value, ValueCodec, redis};
use keystead_resp::stored::COLLECTION_SCHEMA;
use keystead_stream::{MapChange, Pipeline, Result, ToMap};
use serde::Deserialize;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// The name of the kind.
pub const KIND: &str = "redis-hashes";

type Fields = BTreeMap<String, String>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Arguments {
    /// Its keys are JSON, and its values JSON objects.
    map: String,
    prefix: String,
}

pub(super) fn define(pipeline: &Pipeline, Arguments { map, prefix }: Arguments) {
    let hash = move |change: MapChange<String, BTreeMap<String, Box<RawValue>>>| {
        let fields = change.new.into_iter().flatten().filter_map(|(name, value)| Some((name, text(&value)?)));
        Some((
            format!("{prefix}{}", key(&change.key)?),
            Some(Fields::from_iter(fields)).filter(|fields| !fields.is_empty()),
        ))
    };
    pipeline.changes("rows", &map).flat_map(hash).sink("hashes", ToMap::new(redis::MAP).deleting());
}

/// What the sink stores for a record.
pub(crate) fn value(payload: &[u8]) -> Result<Value> {
    let data = keystead_resp::stored::hash(&rmp_serde::from_slice::<Fields>(payload)?);
    Ok(Value { codec: ValueCodec::Msgpack, schema: COLLECTION_SCHEMA, data })
}

/// Numbers keep their digits. `None` for `null`.
fn text(json: &RawValue) -> Option<String> {
    serde_json::from_str(json.get()).unwrap_or_else(|_| Some(json.get().to_owned()))
}

/// Joins a key's parts with `:`, so that different keys stay different. `None` if one is `null`.
fn key(json: &str) -> Option<String> {
    let parts = serde_json::from_str(json).or_else(|_| serde_json::from_str(json).map(|part| vec![part]));
    let Ok::<Vec<&RawValue>, _>(parts) = parts else { return Some(json.to_owned()) };
    let (last, first) = parts.split_last()?;
    let escaped = first.iter().map(|part| Some(text(part)?.replace('\\', r"\\").replace(':', r"\:") + ":"));
    escaped.chain([text(last)]).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn different_keys_have_different_hashes() {
        let cases = [(r#""a:b""#, "a:b"), ("1.50", "1.50"), (r#"["a:b","c"]"#, r"a\:b:c"), (r#"["a","b:c"]"#, "a:b:c")];
        for (json, expected) in cases {
            assert_eq!(super::key(json).as_deref(), Some(expected));
        }
        assert_eq!([super::key("null"), super::key("[1,null]")], [None, None]);
    }
}
