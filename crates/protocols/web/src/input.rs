//! Reads query strings and JSON bodies. Both are strict, so that a misspelt condition cannot turn into an unconditional
//! write, nor a malformed key into another key.

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::str::FromStr;

/// The deepest nesting of arrays and objects in a body. The parsers behind the API are recursive.
pub const MAX_DEPTH: usize = 64;
/// How much of the caller's text an error repeats.
const MAX_QUOTED_CHARS: usize = 300;

/// What is wrong with a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invalid(pub String);

impl Invalid {
    fn new(what: impl AsRef<str>) -> Self {
        Invalid(what.as_ref().chars().take(MAX_QUOTED_CHARS).collect())
    }
}

/// Decodes `%XX`; `None` if an escape is malformed or the result is not UTF-8.
pub(crate) fn unescaped(text: &str) -> Option<String> {
    String::from_utf8(keystead_util::percent_decoded(text)?).ok()
}

/// The parameters of a query string.
#[derive(Debug, Default)]
pub struct Query(BTreeMap<String, String>);

impl Query {
    /// Reads a query string in which each parameter is one of `known` and occurs once.
    ///
    /// # Errors
    /// If it is otherwise, or malformed.
    pub fn parse(query: &str, known: &[&str]) -> Result<Self, Invalid> {
        let decode = |text: &str| {
            unescaped(&text.replace('+', " ")).ok_or_else(|| Invalid::new("the query is not percent-encoded UTF-8"))
        };
        let mut parameters = BTreeMap::new();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decode(name)?;
            if !known.contains(&name.as_str()) {
                let expected = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
                return Err(Invalid::new(format!("unknown query parameter {name:?}; this operation takes {expected}")));
            }
            if parameters.insert(name.clone(), decode(value)?).is_some() {
                return Err(Invalid::new(format!("the query parameter {name} is given twice")));
            }
        }
        Ok(Query(parameters))
    }

    /// A parameter's text.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// A parameter that must be given.
    ///
    /// # Errors
    /// If it is missing.
    pub fn required(&self, name: &str) -> Result<&str, Invalid> {
        self.text(name).ok_or_else(|| Invalid::new(format!("the query parameter {name} is missing")))
    }

    /// A parameter of any type. `expected` describes the type, as in "a number".
    ///
    /// # Errors
    /// If it cannot be parsed.
    pub fn parsed<T: FromStr>(&self, name: &str, expected: &str) -> Result<Option<T>, Invalid> {
        let wrong = |_| Invalid::new(format!("the query parameter {name} is not {expected}"));
        self.text(name).map(|text| text.parse().map_err(wrong)).transpose()
    }

    /// A boolean that is false by default.
    ///
    /// # Errors
    /// If it is neither `true` nor `false`.
    pub fn flag(&self, name: &str) -> Result<bool, Invalid> {
        Ok(self.parsed(name, "true or false")?.unwrap_or(false))
    }

    /// The cursor that [`page_token`] has encoded into the parameter `page`.
    ///
    /// # Errors
    /// If it is no such token.
    pub fn page(&self) -> Result<Option<Vec<u8>>, Invalid> {
        let wrong = |_| Invalid::new("the query parameter page is not the next_page of an answer");
        self.text("page").map(|text| BASE64_URL_SAFE_NO_PAD.decode(text).map_err(wrong)).transpose()
    }
}

/// A cursor as text that needs no escaping in a URL.
pub fn page_token(cursor: &[u8]) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(cursor)
}

/// Decodes the base64 in a parameter or field.
///
/// # Errors
/// If it is malformed.
pub fn base64(name: &str, text: &str) -> Result<Vec<u8>, Invalid> {
    // In a query string, a plus sign that was not escaped arrives as a space.
    BASE64_STANDARD.decode(text.replace(' ', "+")).map_err(|_| Invalid::new(format!("{name} is not base64")))
}

/// Reads a JSON object. An empty body stands for an empty object.
///
/// # Errors
/// If the body is not such an object, or is nested deeper than [`MAX_DEPTH`].
pub fn json<T: DeserializeOwned>(body: &[u8]) -> Result<T, Invalid> {
    let body = match body.trim_ascii() {
        [] => b"{}",
        [b'{', ..] => body,
        _ => return Err(Invalid::new("the body is not a JSON object")),
    };
    if depth(body) > MAX_DEPTH {
        return Err(Invalid::new(format!("the body is nested more than {MAX_DEPTH} levels deep")));
    }
    serde_json::from_slice(body).map_err(|error| Invalid::new(format!("the body cannot be read: {error}")))
}

/// serde_json does not limit the depth of values that it leaves unparsed.
fn depth(json: &[u8]) -> usize {
    let (mut bytes, mut in_string, mut depth, mut deepest) = (json.iter(), false, 0_usize, 0);
    while let Some(byte) = bytes.next() {
        match (byte, in_string) {
            (b'"', _) => in_string = !in_string,
            (b'\\', true) => _ = bytes.next(),
            (b'[' | b'{', false) => depth += 1,
            (b']' | b'}', false) => depth = depth.saturating_sub(1),
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    deepest
}

/// A field that holds any JSON, unparsed so that its numbers stay exact. Unlike an `Option`, it tells `null` from a
/// missing field.
#[derive(Debug, Default)]
pub struct Raw(Option<Box<RawValue>>);

impl Raw {
    /// The JSON text, if the field was given.
    pub fn text(&self) -> Option<&str> {
        self.0.as_deref().map(RawValue::get)
    }
}

impl<'de> Deserialize<'de> for Raw {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Box::<RawValue>::deserialize(deserializer).map(|json| Raw(Some(json)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct Body {
        value: Raw,
    }

    fn value(body: &str) -> Result<Option<String>, Invalid> {
        json::<Body>(body.as_bytes()).map(|body| body.value.text().map(str::to_owned))
    }

    #[test]
    fn a_query_is_decoded_exactly_or_refused() {
        let query = Query::parse("key=a%2Fb+..%2B%C3%A9=&&limit=7", &["key", "limit"]).expect("valid");
        assert_eq!((query.text("key"), query.parsed("limit", "a number")), (Some("a/b ..+é="), Ok(Some(7))));
        assert!(query.flag("limit").is_err() && query.required("page").is_err());
        for wrong in ["key=%FF", "key=%", "key=%4", "key=%zz", "key=%+1", "kye=a", "key=a&key=b"] {
            assert!(Query::parse(wrong, &["key"]).is_err(), "{wrong}");
        }
    }

    #[test]
    fn binary_data_survives_a_query() {
        let bytes = [0xfb, 0xff, 0xfe, 0];
        let query =
            Query::parse(&format!("page={}&key=+//+AA==", page_token(&bytes)), &["page", "key"]).expect("valid");
        assert_eq!(query.page(), Ok(Some(bytes.to_vec())));
        assert_eq!(base64("key", query.required("key").expect("given")), Ok(bytes.to_vec()));
    }

    #[test]
    fn a_body_keeps_its_digits_and_its_nulls() {
        assert_eq!(value(" "), Ok(None));
        assert_eq!(value(r#"{"value": null}"#), Ok(Some("null".to_owned())));
        assert_eq!(value(r#"{"value": 1.000000000000000000001}"#), Ok(Some("1.000000000000000000001".to_owned())));
        for wrong in ["[1]", "null", "{", r#"{"valeu": 1}"#, "{} {}"] {
            assert!(value(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn nesting_is_limited_but_brackets_in_text_are_not() {
        let nested = |depth: usize| format!(r#"{{"value": {}{}}}"#, "[".repeat(depth - 1), "]".repeat(depth - 1));
        assert!(value(&nested(MAX_DEPTH)).is_ok());
        assert!(value(&nested(MAX_DEPTH + 1)).is_err_and(|invalid| invalid.0.contains("nested")));
        assert!(value(&format!(r#"{{"value": "\"{}"}}"#, "[".repeat(1000))).is_ok());
    }
}
