//! Encodes and decodes the values of typed maps, and rewrites values that another program version wrote.
//!
//! A rewrite preserves unknown fields and untouched numbers at any depth, or fails.

mod merge;

use super::tree::Tree;
use crate::types::ValueCodec;
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Encodes and decodes values of type `V`. Errors are messages without a location.
pub trait Codec<V>: Send + Sync + 'static {
    /// The codec of maps with such values.
    const CODEC: ValueCodec;

    /// Encodes a value.
    ///
    /// # Errors
    /// The reason it cannot be encoded.
    fn encode(value: &V) -> Result<Bytes, String>;

    /// Decodes a value.
    ///
    /// # Errors
    /// The reason it cannot be decoded.
    fn decode(data: &Bytes) -> Result<V, String>;

    /// Encodes a replacement for `before`, preserving the fields that `V` does not know.
    ///
    /// # Errors
    /// As for `encode` and `decode`, or the reason that those fields cannot be preserved.
    fn rewrite(value: &V, _before: &Bytes) -> Result<Bytes, String> {
        Self::encode(value)
    }
}

/// MessagePack with field names: the default for serde types.
#[derive(Clone, Copy, Debug)]
pub struct Msgpack;

/// JSON text.
#[derive(Clone, Copy, Debug)]
pub struct Json;

/// Text, raw bytes and counters as they are: `String`, `Bytes`, `Vec<u8>` and `i64`.
#[derive(Clone, Copy, Debug)]
pub struct Plain;

fn to_msgpack<T: Serialize>(value: &T) -> Result<Vec<u8>, String> {
    rmp_serde::to_vec_named(value).map_err(|error| error.to_string())
}

fn to_json<T: Serialize>(value: &T) -> Result<Vec<u8>, String> {
    serde_json::to_vec(value).map_err(|error| error.to_string())
}

impl<V: Serialize + DeserializeOwned> Codec<V> for Msgpack {
    const CODEC: ValueCodec = ValueCodec::Msgpack;

    fn encode(value: &V) -> Result<Bytes, String> {
        to_msgpack(value).map(Bytes::from)
    }

    fn decode(data: &Bytes) -> Result<V, String> {
        super::msgpack::from_slice(data).map_err(|error| error.to_string())
    }

    fn rewrite(value: &V, before: &Bytes) -> Result<Bytes, String> {
        let from = |data: &[u8]| super::msgpack::from_slice(data).map_err(|error| error.to_string());
        rewrite::<V, Self>(value, before, from, to_msgpack)
    }
}

impl<V: Serialize + DeserializeOwned> Codec<V> for Json {
    const CODEC: ValueCodec = ValueCodec::Json;

    fn encode(value: &V) -> Result<Bytes, String> {
        to_json(value).map(Bytes::from)
    }

    fn decode(data: &Bytes) -> Result<V, String> {
        serde_json::from_slice(data).map_err(|error| error.to_string())
    }

    fn rewrite(value: &V, before: &Bytes) -> Result<Bytes, String> {
        let from = |data: &[u8]| Tree::from_json(data).map_err(|error| error.to_string());
        rewrite::<V, Self>(value, before, from, to_json)
    }
}

impl Codec<String> for Plain {
    const CODEC: ValueCodec = ValueCodec::Utf8;

    fn encode(value: &String) -> Result<Bytes, String> {
        Ok(Bytes::copy_from_slice(value.as_bytes()))
    }

    fn decode(data: &Bytes) -> Result<String, String> {
        String::from_utf8(data.to_vec()).map_err(|error| error.to_string())
    }
}

impl Codec<Bytes> for Plain {
    const CODEC: ValueCodec = ValueCodec::Bytes;

    fn encode(value: &Bytes) -> Result<Bytes, String> {
        Ok(value.clone())
    }

    fn decode(data: &Bytes) -> Result<Bytes, String> {
        Ok(data.clone())
    }
}

impl Codec<Vec<u8>> for Plain {
    const CODEC: ValueCodec = ValueCodec::Bytes;

    fn encode(value: &Vec<u8>) -> Result<Bytes, String> {
        Ok(Bytes::copy_from_slice(value))
    }

    fn decode(data: &Bytes) -> Result<Vec<u8>, String> {
        Ok(data.to_vec())
    }
}

impl Codec<i64> for Plain {
    const CODEC: ValueCodec = ValueCodec::I64;

    fn encode(value: &i64) -> Result<Bytes, String> {
        Ok(Bytes::copy_from_slice(&value.to_le_bytes()))
    }

    fn decode(data: &Bytes) -> Result<i64, String> {
        let bytes = data[..].try_into().map_err(|_| format!("{} bytes are not an i64", data.len()))?;
        Ok(i64::from_le_bytes(bytes))
    }
}

/// The new value's fields, and those of `before` that `V` does not know.
fn rewrite<V, C: Codec<V>>(
    value: &V,
    before: &Bytes,
    from: impl Fn(&[u8]) -> Result<Tree, String>,
    to: impl Fn(&Tree) -> Result<Vec<u8>, String>,
) -> Result<Bytes, String> {
    let plain = C::encode(value)?;
    let known = C::encode(&C::decode(before)?)?;
    if known == *before {
        return Ok(plain);
    }
    let reread = |tree: &Tree| -> Result<Tree, String> { from(&C::encode(&C::decode(&Bytes::from(to(tree)?))?)?) };
    let new = from(&plain)?;
    let merged = merge::merge(&from(before)?, &from(&known)?, &new, &reread)?;
    if merged == new {
        return Ok(plain);
    }
    let data = Bytes::from(to(&merged)?);
    C::decode(&data).map_err(|why| format!("the change conflicts with the stored fields: {why}"))?;
    Ok(data)
}

#[cfg(test)]
mod fuzz;

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;
    use serde_json::json;
    use std::collections::{BTreeSet, HashMap};
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Address {
        town: String,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Person {
        name: String,
        address: Address,
        #[serde(default, alias = "phone", skip_serializing_if = "Option::is_none")]
        mobile: Option<String>,
    }

    fn rewritten<C: Codec<Person>>(before: &Bytes, change: impl FnOnce(&mut Person)) -> Bytes {
        let mut person = C::decode(before).expect("a person");
        change(&mut person);
        C::rewrite(&person, before).expect("rewritten")
    }

    fn later() -> serde_json::Value {
        json!({
            "name": "Ann", "age": 40, "address": {"town": "Ulm", "zip": "89073", "geo": {"x": 1.5}},
            "tags": ["a", {"b": null}], "phone": "1",
        })
    }

    fn check(now: serde_json::Value) {
        assert_eq!(
            now,
            json!({
                "name": "Eve", "age": 40, "address": {"town": "Bonn", "zip": "89073", "geo": {"x": 1.5}},
                "tags": ["a", {"b": null}], "mobile": "1",
            }),
            "unknown fields stay, at every depth; what is known under an old name is not kept twice"
        );
    }

    fn move_and_rename(person: &mut Person) {
        person.name = "Eve".to_owned();
        person.address.town = "Bonn".to_owned();
    }

    #[test]
    fn unknown_fields_survive_a_rewrite_in_json() {
        let before = Bytes::from(later().to_string());
        let now = rewritten::<Json>(&before, move_and_rename);
        check(serde_json::from_slice(&now).expect("JSON"));
    }

    #[test]
    fn unknown_fields_survive_a_rewrite_in_messagepack() {
        let before = Bytes::from(rmp_serde::to_vec_named(&later()).expect("encodes"));
        let now = rewritten::<Msgpack>(&before, move_and_rename);
        check(rmp_serde::from_slice(&now).expect("MessagePack"));
    }

    #[test]
    fn a_known_field_that_was_cleared_does_not_come_back() {
        let before = Bytes::from(later().to_string());
        let now = rewritten::<Json>(&before, |person| person.mobile = None);
        let now: serde_json::Value = serde_json::from_slice(&now).expect("JSON");
        assert!(now.get("mobile").is_none() && now.get("phone").is_none(), "{now}");
        assert_eq!(now["age"], 40);
    }

    #[test]
    fn a_value_without_unknown_fields_is_written_as_it_is() {
        let person = Person { name: "A".into(), address: Address { town: "B".into() }, mobile: None };
        let before = <Msgpack as Codec<Person>>::encode(&person).expect("encodes");
        assert_eq!(<Msgpack as Codec<Person>>::rewrite(&person, &before).expect("rewrites"), before);
    }

    /// Changes a stored value as a `V`, and checks that both codecs agree.
    fn updated<V: Serialize + DeserializeOwned>(
        stored: &serde_json::Value,
        change: impl Fn(&mut V),
    ) -> Result<serde_json::Value, String> {
        fn with<V, C: Codec<V> + Codec<serde_json::Value>>(
            stored: &serde_json::Value,
            change: &dyn Fn(&mut V),
        ) -> Result<serde_json::Value, String> {
            let before = <C as Codec<serde_json::Value>>::encode(stored)?;
            let mut value = <C as Codec<V>>::decode(&before)?;
            change(&mut value);
            <C as Codec<serde_json::Value>>::decode(&<C as Codec<V>>::rewrite(&value, &before)?)
        }
        let now = with::<V, Json>(stored, &change);
        assert_eq!(now, with::<V, Msgpack>(stored, &change));
        now
    }

    #[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    struct Line {
        sku: u32,
    }

    #[test]
    fn unknown_fields_survive_beside_a_hash_map() {
        #[derive(Serialize, Deserialize)]
        struct Shelf {
            counts: u32,
            bins: HashMap<String, u32>,
        }
        let bins: HashMap<String, u32> = (0..20).map(|bin| (bin.to_string(), bin)).collect();
        let now = updated::<Shelf>(&json!({"counts": 0, "bins": bins, "cents": 9}), |shelf| shelf.counts = 1);
        assert_eq!(now, Ok(json!({"counts": 1, "bins": bins, "cents": 9})));
    }

    #[test]
    fn unknown_fields_follow_their_elements() {
        let (a, b) = (json!({"sku": 1, "serial": "a"}), json!({"sku": 2, "serial": "b"}));
        let stored = json!([a, b]);
        assert_eq!(updated::<Vec<Line>>(&stored, |lines| lines.reverse()), Ok(json!([b, a])));
        assert_eq!(updated::<Vec<Line>>(&stored, |lines| lines.retain(|line| line.sku == 2)), Ok(json!([b])));
        assert_eq!(updated::<Vec<Line>>(&stored, |lines| lines.push(Line { sku: 1 })), Ok(json!([a, b, {"sku": 1}])));
        assert_eq!(updated::<BTreeSet<Line>>(&json!([b, a]), |_| ()), Ok(json!([b, a])));
    }

    #[test]
    fn a_change_that_leaves_unknown_fields_in_doubt_is_refused() {
        let twins = json!([{"sku": 1, "serial": "a"}, {"sku": 1, "serial": "b"}]);
        updated::<Vec<Line>>(&twins, |lines| lines.truncate(1)).expect_err("either may be gone");
        let stored = json!([{"sku": 2, "serial": "a"}, {"sku": 1}]);
        updated::<Vec<Line>>(&stored, |lines| lines[0].sku = 3).expect_err("edited or replaced");
        updated::<BTreeSet<Line>>(&stored, |lines| lines.retain(|line| line.sku == 1)).expect_err("reordered");
        let now = updated::<Vec<Line>>(&stored, |lines| lines[1].sku = 3);
        assert_eq!(now, Ok(json!([{"sku": 2, "serial": "a"}, {"sku": 3}])));
    }

    #[test]
    fn elements_that_differ_in_the_order_of_a_list_keep_their_own_fields() {
        #[derive(Serialize, Deserialize)]
        struct Route {
            path: Vec<u32>,
        }
        let (a, b) = (json!({"path": [1, 2], "serial": "a"}), json!({"path": [2, 1], "serial": "b"}));
        assert_eq!(updated::<Vec<Route>>(&json!([a, b]), |routes| routes.reverse()), Ok(json!([b, a])));
    }

    #[test]
    fn an_element_with_only_doubles_and_empty_fields_can_be_edited() {
        #[derive(Serialize, Deserialize)]
        struct Priced {
            pieces: u32,
            price: f64,
        }
        for cents in 1..500 {
            let stored = json!([{"pieces": 1, "price": f64::from(cents) / 7.0 * 1.19, "note": null, "tags": []}]);
            let before = Bytes::from(stored.to_string());
            let mut lines = <Json as Codec<Vec<Priced>>>::decode(&before).expect("decodes");
            lines[0].pieces = 2;
            let now = <Json as Codec<Vec<Priced>>>::rewrite(&lines, &before).expect("rewritten");
            assert!(now.starts_with(br#"[{"pieces":2,"#), "{stored}");
        }
    }

    #[test]
    fn untouched_json_numbers_keep_their_digits() {
        #[derive(Serialize, Deserialize)]
        struct Stock {
            held: u32,
            price: f64,
        }
        let text = |held: u32| format!(r#"{{"held":{held},"price":1234567890123456.78,"id":{}}}"#, u128::MAX);
        let before = Bytes::from(text(0));
        let stock = <Json as Codec<Stock>>::decode(&before).expect("decodes");
        let now = <Json as Codec<Stock>>::rewrite(&Stock { held: 1, ..stock }, &before);
        assert_eq!(now, Ok(Bytes::from(text(1))));
    }

    #[test]
    fn a_longer_list_is_not_decoded_more_often() {
        static DECODED: AtomicUsize = AtomicUsize::new(0);
        fn count() -> usize {
            DECODED.fetch_add(1, Ordering::Relaxed)
        }
        #[derive(Serialize, Deserialize)]
        struct Book {
            people: Vec<Person>,
            #[serde(skip, default = "count")]
            _decoded: usize,
        }
        let decodings = |length: usize| {
            let now = updated::<Book>(&json!({"people": vec![later(); length]}), |_| ()).expect("rewritten");
            assert_eq!(now["people"][length - 1]["age"], 40);
            DECODED.swap(0, Ordering::Relaxed)
        };
        assert_eq!(decodings(2), decodings(50));
    }
}
