//! Functions that read and make JSON text. Numbers keep their digits, and members are ordered by name.

use super::json_path::{elements, members};
use super::library::{Builtin, function, syntax};
use super::site::{Args, Bound, check_length, text};
use crate::data::SqlType::{Boolean, String as Text};
use crate::data::json::{minified, write_json};
use crate::data::text::{part_type, quoted, to_text};
use crate::data::{SqlType, Value, calendar};
use keystead_stream::{Error, Result};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Deeper documents count as invalid.
const MAX_DEPTH: isize = 64;

pub(super) const FUNCTIONS: &[Builtin] = &[
    syntax(&["is_json"], |site| {
        site.function(&[Text, Text], 1, Boolean, |a| {
            let kind = parse(a.text(0)).map(|json| match json.get().as_bytes().first() {
                Some(b'{') => "OBJECT",
                Some(b'[') => "ARRAY",
                _ => "SCALAR",
            });
            Ok(Value::Bool(kind.is_some_and(|kind| a.optional_text(1).is_none_or(|wanted| wanted == kind))))
        })
        .map(Bound::with_nulls)
    }),
    function(&["json"], |site| {
        site.function(&[Text], 1, Text, |a| match parse(a.text(0)).and_then(|json| compact(json, 0)) {
            None if !a.text(0).trim().is_empty() => {
                Err(Error::failed(format!("{} is not valid JSON", quoted(a.text(0)))))
            }
            json => Ok(text(json)),
        })
    }),
    function(&["json_string"], |site| {
        site.count(|count| count == 1)?;
        let ty = site.types[0].clone();
        Ok(Bound::new(site.types.clone(), Text, move |a| limited(serialize(a.value(0), &ty))))
    }),
    syntax(&["json_object_of"], |site| {
        let count = site.count(|count| count % 2 == 1)?;
        let parts = [vec![Boolean], vec![Text; count]].concat();
        site.function(&parts, 1, Text, move |a| {
            let member = |at| Some((a.optional_text(at), part(a, at + 1)?));
            let named = |(name, json): (Option<&str>, String)| match name {
                Some(name) => Ok((name.to_owned(), json)),
                None => Err(Error::failed("a key of JSON_OBJECT is NULL")),
            };
            limited(object((1..count).step_by(2).filter_map(member).map(named).collect::<Result<_>>()?))
        })
        .map(Bound::with_nulls)
    }),
    syntax(&["json_array_of"], |site| {
        let count = site.types.len();
        let parts = [vec![Boolean], vec![Text; count]].concat();
        site.function(&parts, 1, Text, move |a| limited(array((1..count).filter_map(|at| part(a, at)))))
            .map(Bound::with_nulls)
    }),
    function(&["json_quote"], |site| {
        site.function(&[Text], 1, Text, |a| {
            let mut json = String::new();
            for unit in string(a.text(0)).encode_utf16() {
                match u8::try_from(unit) {
                    Ok(b'/') => json.push_str("\\/"),
                    Ok(byte @ ..=127) => json.push(byte.into()),
                    _ => write!(json, "\\u{unit:04x}")?,
                }
            }
            limited(json)
        })
    }),
    function(&["json_unquote"], |site| {
        site.function(&[Text], 1, Text, |a| {
            let json = Some(a.text(0)).filter(|json| json.starts_with('"') && json.ends_with('"'));
            Ok(json.and_then(|json| serde_json::from_str(json).ok()).map_or_else(|| a.value(0).clone(), Value::Text))
        })
    }),
];

/// An argument that is JSON; `None` if it is `NULL` and the first argument says to leave those out.
fn part(a: Args<'_>, at: usize) -> Option<String> {
    a.optional_text(at).or((a.flag(0) == Some(true)).then_some("null")).map(str::to_owned)
}

fn limited(json: String) -> Result<Value> {
    check_length(json.len()).map(|()| Value::Text(json))
}

pub(super) fn parse(text: &str) -> Option<&RawValue> {
    serde_json::from_str(text).ok()
}

fn string(text: &str) -> String {
    serde_json::to_string(text).unwrap_or_default()
}

fn array(elements: impl Iterator<Item = String>) -> String {
    format!("[{}]", elements.collect::<Vec<_>>().join(","))
}

fn object(members: BTreeMap<String, String>) -> String {
    format!(
        "{{{}}}",
        members.iter().map(|(name, json)| format!("{}:{json}", string(name))).collect::<Vec<_>>().join(",")
    )
}

pub(super) fn compact(json: &RawValue, depth: isize) -> Option<String> {
    let inner = |json| compact(json, depth + 1).filter(|_| depth < MAX_DEPTH);
    match json.get().as_bytes().first() {
        Some(b'{' | b'[') if depth > MAX_DEPTH => None,
        Some(b'{') => {
            members(json)?.into_iter().map(|(name, json)| Some((name, inner(json)?))).collect::<Option<_>>().map(object)
        }
        Some(b'[') => {
            elements(json)?.into_iter().map(inner).collect::<Option<Vec<_>>>().map(|all| array(all.into_iter()))
        }
        _ => Some(minified(json.get()).into_owned()),
    }
}

fn serialize(value: &Value, ty: &SqlType) -> String {
    let part = |parts: &[Value], at: usize| serialize(&parts[at], part_type(ty, at));
    match (value, ty) {
        (Value::Decimal(_), _) => to_text(value, ty),
        (Value::Int(micros), SqlType::Timestamp(_)) => {
            let mut text = String::new();
            calendar::write_timestamp(&mut text, *micros, 'T', calendar::significant_digits(*micros));
            string(&text)
        }
        (Value::List(parts), SqlType::Row(fields)) => {
            object((0..parts.len()).zip(fields).map(|(at, field)| (field.name.clone(), part(parts, at))).collect())
        }
        (Value::List(parts), SqlType::Map(key, _) | SqlType::Multiset(key)) => {
            object((1..parts.len()).step_by(2).map(|at| (to_text(&parts[at - 1], key), part(parts, at))).collect())
        }
        (Value::List(parts), _) => array((0..parts.len()).map(|at| part(parts, at))),
        _ => {
            let mut json = Vec::new();
            write_json(&mut json, value, ty);
            String::from_utf8_lossy(&json).into_owned()
        }
    }
}
