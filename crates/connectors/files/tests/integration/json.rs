//! JSON lines.

use crate::support::*;
use keystead_files::Files;
use keystead_stream::{ErrorKind, Result, Timestamp};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;

fn json<T: DeserializeOwned + 'static>(content: impl AsRef<[u8]>) -> Result<Vec<T>> {
    events(&Files::json(Folder::new().write("in.jsonl", content)))
}

#[test]
fn values_are_read_like_cells_in_every_encoding() {
    let text = r#"{"CustomerID": 13047.0, "item": "Café", "price": 1.015, "at": "2024-01-31T08:30Z", "more": [1]}

{"customer_id": null, "item": 5, "price": "12,5", "at": 1706689800000}
"#;
    for (encoding, bytes) in encodings(text) {
        assert_eq!(json(bytes), Ok(vec![sale(Some(13047), "Café", "1.015"), sale(None, "5", "12.5")]), "{encoding}");
    }
}

#[test]
fn times_are_found_in_nested_values() {
    #[derive(Debug, PartialEq, Deserialize)]
    enum Step {
        Start,
        Stop { at: BTreeMap<u8, Vec<Timestamp>> },
    }
    let stop = Step::Stop { at: [(7, vec![Timestamp(AT)])].into() };
    assert_eq!(json("\"Start\"\n{\"Stop\":{\"at\":{\"7\":[\"2024-01-31 08:30\"]}}}"), Ok(vec![Step::Start, stop]));
    assert_says(&json::<Step>(r#"{"Stop":{"at":{"7":["x"]}}}"#).unwrap_err(), &["line 1, column \"Stop.at.7\""]);
}

#[test]
fn bad_lines_say_what_is_wrong() {
    assert_says(&json::<Sale>("\n{\"item\": }").unwrap_err(), &["not JSON", "column 10", "line 2"]);
    assert_says(&json::<Sale>(r#"{"item":"a","cost":1}"#).unwrap_err(), &["no key \"price\"", "\"cost\", \"item\""]);
    assert_says(&json::<Sale>(r#"{"item":null}"#).unwrap_err(), &["is null, but a string", "column \"item\""]);
    for document in ["[{\"item\":1}]", "[\n{}\n]", "{\n\"item\": 1\n}"] {
        assert_says(&json::<Sale>(document).unwrap_err(), &["one JSON value per line", "jq"]);
    }
    let folder = Folder::new();
    let misspelt = Files::<Sale>::json(folder.write("in", "{\"name\":1}")).column("item", "nmae").skip_if_empty("item");
    assert_says(&events(&misspelt).unwrap_err(), &["\"nmae\"", "\"name\""]);
}

#[test]
fn nesting_is_limited() {
    let nested = |depth: usize| json::<serde_json::Value>("[".repeat(depth) + &"]".repeat(depth));
    assert!(nested(127).is_ok());
    for depth in [128, 400_000] {
        assert_eq!(nested(depth).unwrap_err().kind(), ErrorKind::TooLarge);
    }
}
