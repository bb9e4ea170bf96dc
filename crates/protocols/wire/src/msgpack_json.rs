//! Shows MessagePack as JSON, including what JSON lacks: map keys that are not text, and bytes.

use keystead_base::types::msgpack;
use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use std::fmt;

/// The JSON form of a MessagePack value; `None` if it is malformed or nested too deeply.
pub fn msgpack_as_json(bytes: &[u8]) -> Option<Value> {
    msgpack::from_slice::<Json>(bytes).ok().map(|json| json.0)
}

struct Json(Value);

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ToJson).map(Json)
    }
}

struct ToJson;

macro_rules! scalars {
    ($($method:ident: $kind:ty),*) => {$(
        fn $method<E>(self, value: $kind) -> Result<Value, E> {
            Ok(value.into())
        }
    )*};
}

impl<'de> Visitor<'de> for ToJson {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a MessagePack value")
    }

    scalars!(visit_bool: bool, visit_i64: i64, visit_u64: u64, visit_f64: f64, visit_str: &str, visit_bytes: &[u8]);

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut array = Vec::new();
        while let Some(Json(item)) = items.next_element()? {
            array.push(item);
        }
        Ok(array.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut object = serde_json::Map::new();
        while let Some((Json(key), Json(value))) = entries.next_entry()? {
            object.insert(key.as_str().map_or_else(|| key.to_string(), str::to_owned), value);
        }
        Ok(object.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::collections::BTreeMap;

    #[test]
    fn keys_that_are_not_text_and_bytes_have_a_json_form() {
        let state = (BTreeMap::from([((1, "a"), -2.5)]), bytes::Bytes::from_static(&[0, 255]), None::<u8>, u64::MAX);
        let bytes = rmp_serde::to_vec_named(&state).expect("encodes");
        assert_eq!(msgpack_as_json(&bytes), Some(json!([{"[1,\"a\"]": -2.5}, [0, 255], null, u64::MAX])));
        assert_eq!(msgpack_as_json(&[0x91; 1_000]), None);
    }
}
