//! Functions of strings.

use super::{Call, Function, function, ok, text};
use crate::syntax::Parser;
use crate::syntax::keywords::quote_ident;
use crate::{Error, Result, Type, Value};
use keystead_sql_streaming::budget::fits_one_value;

const TEXT: Type = Type::TEXT;
const INT: Type = Type::INT4;

pub(super) const FUNCTIONS: &[Function] = &[
    function("lower", &[TEXT], TEXT, |call| ok(call.text(0).to_lowercase())),
    function("upper", &[TEXT], TEXT, |call| ok(call.text(0).to_uppercase())),
    function("length char_length character_length", &[TEXT], INT, |call| ok(call.text(0).chars().count())),
    function("starts_with", &[TEXT, TEXT], Type::BOOL, |call| ok(call.text(0).starts_with(call.text(1)))),
    function("btrim", &[TEXT, TEXT], TEXT, |call| ok(call.text(0).trim_matches(trimmed(call)))).requiring(1),
    function("ltrim", &[TEXT, TEXT], TEXT, |call| ok(call.text(0).trim_start_matches(trimmed(call)))).requiring(1),
    function("rtrim", &[TEXT, TEXT], TEXT, |call| ok(call.text(0).trim_end_matches(trimmed(call)))).requiring(1),
    function("strpos position", &[TEXT, TEXT], INT, |call| {
        ok(call.text(0).find(call.text(1)).map_or(0, |at| call.text(0)[..at].chars().count() + 1))
    }),
    function("substring", &[TEXT, TEXT], TEXT, |call| {
        ok(call.catalog.patterns.get(call.text(1), false)?.extract(call.text(0))?)
    }),
    function("substring substr", &[TEXT, INT], TEXT, |call| between(call, call.number(1), i64::MAX)),
    function("substring substr", &[TEXT, INT, INT], TEXT, |call| match call.number(2) {
        ..0 => Err(Error::new("22011", "negative substring length not allowed")),
        count => between(call, call.number(1), call.number(1) + count),
    }),
    function("left", &[TEXT, INT], TEXT, |call| between(call, 1, 1 + kept(call))),
    function("right", &[TEXT, INT], TEXT, |call| between(call, 1 + length(call) - kept(call), i64::MAX)),
    function("replace", &[TEXT, TEXT, TEXT], TEXT, |call| join(&split(call)?, call.text(2))),
    function("regexp_replace", &[TEXT, TEXT, TEXT, TEXT], TEXT, |call| {
        check_flags(call.text(3))?;
        let pattern = call.catalog.patterns.get(call.text(1), call.text(3).contains('i'))?;
        Ok(pattern.replace(call.text(0), call.text(2), call.text(3).contains('g'))?)
    })
    .requiring(3),
    function("split_part", &[TEXT, TEXT, INT], TEXT, |call| {
        let skipped = (call.number(2).unsigned_abs() as usize).checked_sub(1);
        let skipped = skipped.ok_or_else(|| Error::new("22023", "field position must not be zero"))?;
        let mut parts = split(call)?.into_iter();
        if call.number(2) < 0 { parts.nth_back(skipped) } else { parts.nth(skipped) }.map_or(ok(""), Ok)
    }),
    function("string_to_array", &[TEXT, TEXT], Type::TEXT_ARRAY, |call| split(call).map(Value::List)).strict_in(1),
    function("quote_ident", &[TEXT], TEXT, |call| ok(quote_ident(call.text(0)))),
    function("quote_ident", &[Type::INT8], TEXT, |call| ok(quote_ident(&call.number(0).to_string()))),
    function("quote_literal", &[TEXT], TEXT, |call| ok(quote_literal(call.text(0)))),
    function("parse_ident", &[TEXT, Type::BOOL], Type::TEXT_ARRAY, |call| {
        let (mut parser, is_strict) = (Parser::of_name(call.text(0))?, call.values.len() == 1 || call.is_true(1));
        ok(if is_strict { parser.whole(Parser::path)? } else { parser.path()? })
    })
    .requiring(1),
];

pub(crate) fn check_flags(flags: &str) -> Result<()> {
    let unknown = flags.chars().find(|flag| !"gi".contains(*flag));
    unknown.map_or(Ok(()), |flag| Err(Error::unsupported(format!("the flag {flag}"))))
}

fn trimmed(call: &Call<'_>) -> impl Fn(char) -> bool {
    let letters: std::collections::BTreeSet<char> = call.values.get(1).map_or(" ", text).chars().collect();
    move |letter| letters.contains(&letter)
}

fn length(call: &Call<'_>) -> i64 {
    call.text(0).chars().count() as i64
}

/// A negative count is that of the characters to leave out.
fn kept(call: &Call<'_>) -> i64 {
    if call.number(1) < 0 { length(call) + call.number(1) } else { call.number(1) }
}

fn between(call: &Call<'_>, first: i64, end: i64) -> Result<Value> {
    ok(String::from_iter(call.text(0).chars().take(end.max(1) as usize - 1).skip(first.max(1) as usize - 1)))
}

fn split(call: &Call<'_>) -> Result<Vec<Value>> {
    let (all, separator) = (call.text(0), call.text(1));
    fits_one_value(all.matches(separator).count() * size_of::<Value>())?;
    match (all, separator) {
        ("", _) => Ok(Vec::new()),
        _ if call.values[1].is_null() => all.chars().map(|letter| ok(letter.to_string())).collect(),
        (_, "") => Ok(call.values[..1].to_vec()),
        _ => all.split(separator).map(ok).collect(),
    }
}

fn quote_literal(text: &str) -> String {
    format!("{}'{}'", if text.contains('\\') { "E" } else { "" }, text.replace('\'', "''").replace('\\', "\\\\"))
}

/// Joins the strings that are not `NULL`.
pub(crate) fn join<'a>(values: impl IntoIterator<Item = &'a Value>, separator: &str) -> Result<Value> {
    let parts: Vec<&str> = values.into_iter().filter(|value| !value.is_null()).map(text).collect();
    fits_one_value(parts.iter().map(|part| part.len() + separator.len()).sum())?;
    ok(parts.join(separator))
}

pub(crate) fn format(values: &[Value]) -> Result<Value> {
    let [Value::Text(pattern), arguments @ ..] = values else { return Ok(Value::Null) };
    let (mut result, mut rest, mut arguments) = (String::new(), pattern.as_str(), arguments.iter());
    while let Some((plain, after)) = rest.split_once('%') {
        let code = after.chars().next();
        result += plain;
        result += &match (code, if code == Some('%') { None } else { arguments.next() }) {
            (Some('%'), _) => "%".to_owned(),
            (Some('s'), Some(value)) => text(value).to_owned(),
            (Some('I'), Some(Value::Text(name))) => quote_ident(name),
            (Some('L'), Some(Value::Text(text))) => quote_literal(text),
            (Some('L'), Some(_)) => "NULL".to_owned(),
            _ => return Err(Error::new("22023", "format takes %s, %I and %L, and a value for each")),
        };
        rest = &after[1..];
    }
    ok(result + rest)
}
