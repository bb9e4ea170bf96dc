//! Reads the lines of one file as events: as JSON values or as plain text.

use super::columns::{column_of, missing_column};
use super::errors::{Stop, fatal};
use super::input::Input;
use super::item::{Count, Item};
use crate::options::FileOptions;
use keystead_connectors::errors::{listed, quoted};
use keystead_formats::csv::limits::{ROW_BYTES, SAMPLE_ROWS};
use keystead_formats::values::json::Json;
use keystead_formats::values::names::alike;
use keystead_formats::values::{Problem, Rules, text};
use serde::de::{DeserializeOwned, IntoDeserializer};
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// Passes the next line to `parse`, unless it is too long.
pub(super) fn next<T>(
    input: &mut Input,
    count: &mut Count,
    parse: impl FnOnce(&[u8], u64) -> Item<T>,
) -> Result<Item<T>, Stop> {
    let Some(length) = input.next_line()? else { return Ok(Item::End) };
    *count = Count { rows: count.rows + u64::from(length > 0), line: input.line() };
    let line = &input.window()[..length];
    let item = if length > ROW_BYTES { Item::too_long(line) } else { parse(line, count.rows) };
    input.skip_line()?;
    Ok(item)
}

pub(super) fn plain<T: DeserializeOwned>(line: &[u8]) -> Item<T> {
    let event = text::decode(line).and_then(|text| T::deserialize(text.into_deserializer()));
    event.map_or_else(|problem| Item::bad(problem, line), Item::Event)
}

pub(super) fn json<T: DeserializeOwned>(line: &[u8], row: u64, options: &FileOptions, rules: &Rules) -> Item<T> {
    if line.trim_ascii().is_empty() {
        return Item::Skipped;
    }
    let mut value = match text::decode(line).map(serde_json::from_str::<Value>) {
        Ok(Ok(value)) => value,
        Ok(Err(error)) => return not_json(&error, line),
        Err(problem) => return Item::bad(problem, line),
    };
    if let Value::Object(object) = &mut value {
        let is_empty = |field: &String| match member(object, column_of(field, options)) {
            None | Some(Value::Null) => true,
            Some(value) => value.as_str().is_some_and(|text| rules.is_null(text.as_bytes())),
        };
        if options.skip_if_empty.iter().any(is_empty) {
            return Item::Skipped;
        }
        let chosen: Vec<_> = options.columns.iter().map(|(field, key)| (field, member(object, key).cloned())).collect();
        for (field, value) in chosen {
            match value {
                Some(value) => object.insert(field.clone(), value),
                None => object.remove(field),
            };
        }
        object.extend(options.row_number.iter().map(|field| (field.clone(), row.into())));
    }
    T::deserialize(Json { value: &value, rules }).map(Item::Event).unwrap_or_else(|mut problem| {
        if let (Some(field), Ok(Value::Object(object))) = (problem.0.missing, serde_json::from_slice(line)) {
            let (key, keys) = (quoted(column_of(field, options)), listed(object.keys()));
            problem.0.cause = format!("there is no key {key}; the keys are {keys}");
        }
        problem.0.column = problem.0.column.take().map(|field| column_of(&field, options).to_owned());
        Item::bad(problem, line)
    })
}

fn member<'a>(object: &'a Map<String, Value>, key: &str) -> Option<&'a Value> {
    object.get(key).or_else(|| object.iter().find(|(name, _)| alike(name, key)).map(|(_, value)| value))
}

fn not_json<T>(error: &serde_json::Error, line: &[u8]) -> Item<T> {
    let message = error.to_string();
    let cause = message.split(" at line ").next().unwrap_or_default();
    if cause == "recursion limit exceeded" {
        return Item::too_large("the JSON is nested more than 127 levels deep".to_owned(), line);
    }
    Item::bad(Problem::new(format!("the line is not JSON: {cause} at column {}", error.column())), line)
}

/// Refuses a JSON document, of which every line would be bad, and a key without which every line would be left out.
pub(super) fn check_json(input: &mut Input, is_struct: bool, options: &FileOptions) -> Result<(), Stop> {
    let line = input.line();
    let lines = input.sample()?.0.split(|byte| matches!(byte, b'\r' | b'\n')).map(<[u8]>::trim_ascii);
    let mut lines = lines.filter(|line| !line.is_empty()).take(SAMPLE_ROWS).peekable();
    let first = lines.peek().copied().unwrap_or_default();
    let is_array = is_struct && first.strip_prefix(b"[").is_some_and(|rest| rest.trim_ascii().starts_with(b"{"));
    if is_array || first == b"[" || first == b"{" {
        let remedy = "convert it with `jq -c '.[]'` (an array) or `jq -c .` (indented values)";
        return Err(Stop::At(line, fatal("the file does not have one JSON value per line", remedy)));
    }
    let mut absent: Vec<&str> = options.skip_if_empty.iter().map(|field| column_of(field, options)).collect();
    let mut keys = BTreeSet::new();
    while !absent.is_empty()
        && let Some(line) = lines.next()
    {
        if let Ok(Value::Object(object)) = serde_json::from_str(&text::lossy(line)) {
            absent.retain(|key| member(&object, key).is_none());
            keys.extend(object.into_iter().map(|(key, _)| key));
        }
    }
    match absent.first() {
        Some(key) if !keys.is_empty() => Err(Stop::At(line, missing_column(key, &Vec::from_iter(keys)))),
        _ => Ok(()),
    }
}
