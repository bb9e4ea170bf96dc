//! The keys of a stage as JSON, for queries of its state: the value of a single column, or an array of several.

use crate::data::{Row, SqlType, codec, json, text};
use keystead_stream::engine::JsonKeys;
use keystead_stream::{Error, ErrorKind, Result};
use serde_json::value::RawValue;

/// The types of a key's columns.
pub(super) struct Columns(pub(super) Vec<SqlType>);

impl Columns {
    fn parse(&self, key: &str) -> Result<Row> {
        if let [ty] = &self.0[..] {
            // People leave out the quotes of a string or a time.
            return Ok(vec![json::parse_json(key, ty).or_else(|_| text::parse_text(key, ty))?]);
        }
        let parts = serde_json::from_str::<Vec<&RawValue>>(key).ok().filter(|parts| parts.len() == self.0.len());
        let parts = parts.ok_or_else(|| {
            let types: Vec<String> = self.0.iter().map(SqlType::to_string).collect();
            let cause = format!("the key {} is not a JSON array of [{}]", text::quoted(key), types.join(", "));
            Error::new(ErrorKind::Invalid, cause)
        })?;
        parts.iter().zip(&self.0).map(|(part, ty)| json::parse_json(part.get(), ty)).collect()
    }
}

impl JsonKeys for Columns {
    fn to_stored(&self, key: &str) -> Result<Vec<u8>> {
        let mut stored = Vec::new();
        self.parse(key)?.iter().for_each(|value| codec::put_key(&mut stored, value));
        Ok(stored)
    }

    fn to_json(&self, stored: &[u8]) -> Result<Vec<u8>> {
        let (mut row, mut out) = (Row::new(), Vec::new());
        codec::read_row(stored, &mut row)?;
        for (at, (value, ty)) in row.iter().zip(&self.0).enumerate() {
            out.extend((at > 0).then_some(b','));
            json::write_json(&mut out, value, ty);
        }
        Ok(if self.0.len() == 1 { out } else { [b"[", &out[..], b"]"].concat() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(types: &[SqlType], key: &str) -> Result<String> {
        let columns = Columns(types.to_vec());
        Ok(String::from_utf8(columns.to_json(&columns.to_stored(key)?)?).unwrap())
    }

    #[test]
    fn keys_are_read_with_or_without_quotes_and_shown_as_json() {
        assert_eq!(shown(&[SqlType::BigInt], "9007199254740993").unwrap(), "9007199254740993");
        assert_eq!(shown(&[SqlType::String], "mug").unwrap(), r#""mug""#);
        assert_eq!(shown(&[SqlType::String], r#""mug""#).unwrap(), r#""mug""#);
        assert_eq!(shown(&[SqlType::String], "42").unwrap(), r#""42""#);
        assert_eq!(shown(&[SqlType::String, SqlType::Int], r#"[ "a", null ]"#).unwrap(), r#"["a",null]"#);
        assert_eq!(shown(&[], "[]").unwrap(), "[]");
    }

    #[test]
    fn a_key_of_another_shape_is_refused() {
        assert!(shown(&[SqlType::Int], "mug").is_err());
        let error = shown(&[SqlType::String, SqlType::Int], r#"["a"]"#).unwrap_err();
        assert!(error.cause().contains("[STRING, INT]"), "{error}");
    }
}
