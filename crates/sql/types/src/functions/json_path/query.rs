//! `JSON_EXISTS`, `JSON_VALUE` and `JSON_QUERY`.
//!
//! After the document and the path come, optionally, the results for nothing found and for an error, and then a
//! constant with the other clauses, separated by commas.

use super::{Outcome, Path, elements, is_nested};
use crate::data::SqlType::{Array, Boolean, String as Text};
use crate::data::text::quoted;
use crate::data::{SqlType, Value};
use crate::functions::json::{compact, parse};
use crate::functions::library::{Builtin, function};
use crate::functions::site::{Args, Bound, Site};
use keystead_stream::{Error, Result};
use serde_json::value::RawValue;

pub(in crate::functions) const FUNCTIONS: &[Builtin] = &[
    function(&["json_exists"], |site| query(site, Boolean, |_, _, _| Ok(Value::Bool(true)))),
    function(&["json_value"], |site| {
        query(site, Text, |json, _, _| if is_nested(json) { Err(Miss::Unfit("a scalar")) } else { Ok(content(json)) })
    }),
    function(&["json_query"], |site| query(site, Text, nested)),
];

#[derive(Default)]
struct Clauses {
    fails_on_empty: bool,
    fails_on_error: bool,
    /// Whether the result is put into an array, unless it is one.
    wraps: bool,
    wraps_arrays: bool,
    returns_array: bool,
}

/// What a call has not found.
enum Miss {
    /// It is empty if the path is lax, and otherwise an error.
    Unfit(&'static str),
    Error(&'static str),
}

/// Makes the result of what a path has found.
type Read = fn(&RawValue, &Path, &Clauses) -> Result<Value, Miss>;

impl Clauses {
    fn of(site: &Site<'_>) -> Result<Clauses> {
        let mut clauses = Clauses::default();
        if site.types.len() < 5 {
            return Ok(clauses);
        }
        for clause in site.keyword(4)?.split(',') {
            match (clause, site.name) {
                ("ERROR ON EMPTY", _) => clauses.fails_on_empty = true,
                ("ERROR ON ERROR", _) => clauses.fails_on_error = true,
                ("CONDITIONAL WRAPPER", "json_query") => clauses.wraps = true,
                ("UNCONDITIONAL WRAPPER", "json_query") => (clauses.wraps, clauses.wraps_arrays) = (true, true),
                ("RETURNING ARRAY", "json_query") => clauses.returns_array = true,
                _ => return Err(site.refuse(&format!("has no clause {clause}"))),
            }
        }
        Ok(clauses)
    }
}

/// A string without its quotes, or the text of another value.
fn content(json: &RawValue) -> Value {
    match json.get() {
        "null" => Value::Null,
        json => Value::Text(serde_json::from_str(json).unwrap_or_else(|_| json.to_owned())),
    }
}

/// The result of `JSON_QUERY`.
fn nested(json: &RawValue, path: &Path, clauses: &Clauses) -> Result<Value, Miss> {
    let wraps = if json.get().starts_with('[') { clauses.wraps_arrays } else { clauses.wraps };
    if !wraps && !is_nested(json) {
        return Err(Miss::Unfit("an object or array"));
    }
    // The array of several results is no level of the document.
    let text =
        compact(json, -isize::from(path.steps.find_many())).ok_or(Miss::Unfit("a value of at most 64 levels"))?;
    let text = if wraps { format!("[{text}]") } else { text };
    if !clauses.returns_array {
        return Ok(Value::Text(text));
    }
    let all = parse(&text).and_then(elements).ok_or(Miss::Error("an array"))?;
    Ok(Value::List(all.into_iter().map(content).collect()))
}

fn search(document: &str, path: &Path, clauses: &Clauses, read: Read) -> Result<Result<Value, Miss>> {
    Ok(match parse(document) {
        None => Err(Miss::Unfit("valid JSON")),
        Some(json) if json.get() == "null" => Err(Miss::Error("a value")),
        Some(json) => match path.find(json)? {
            Outcome::Found(json) if json.get() != "null" => read(&json, path, clauses),
            Outcome::Found(_) | Outcome::Missing => Err(Miss::Unfit("a value")),
            Outcome::Invalid => Err(Miss::Error("an object or array to filter")),
        },
    })
}

fn query(site: &Site<'_>, ty: SqlType, read: Read) -> Result<Bound> {
    let (path, clauses, name) = (site.prepare(1, Path::new)?, Clauses::of(site)?, site.name.to_uppercase());
    let nothing = if ty == Boolean { Value::Bool(false) } else { Value::Null };
    let result = if clauses.returns_array { Array(Box::new(Text)) } else { ty.clone() };
    let kernel = move |a: Args<'_>| {
        let (Some(json), Some(source)) = (a.optional_text(0), a.optional_text(1)) else { return Ok(Value::Null) };
        path.with(source, |path| {
            let (wanted, fails, default) = match search(json, path, &clauses, read)? {
                Ok(value) => return Ok(value),
                Err(Miss::Unfit(wanted)) if path.is_lax => (wanted, clauses.fails_on_empty, 2),
                Err(Miss::Unfit(wanted) | Miss::Error(wanted)) => (wanted, clauses.fails_on_error, 3),
            };
            if fails {
                let cause = format!("{name} does not find {wanted} at {} in {}", quoted(source), quoted(json));
                return Err(Error::failed(cause).with_remedy("correct the path, or leave out the clause ERROR ON"));
            }
            Ok(match a.values().nth(default).unwrap_or(&nothing) {
                Value::Text(_) if clauses.returns_array => Value::List(Vec::new()),
                default => default.clone(),
            })
        })
    };
    site.function(&[Text, Text, ty.clone(), ty, Text], 2, result, kernel).map(Bound::with_nulls)
}
