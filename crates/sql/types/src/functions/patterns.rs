//! `LIKE`, `SIMILAR TO` and regular expressions.

use super::java_regex::JavaRegex;
use super::library::{Builtin, function, syntax};
use super::like::{Like, ends_with_escape};
use super::search::Search;
use super::site::{Args, Bound, Site, check_length, text};
use super::strings::length;
use crate::data::SqlType::{BigInt, Boolean, Int, String as Text};
use crate::data::{SqlType, Value};
use keystead_stream::Result;

pub(super) const FUNCTIONS: &[Builtin] = &[
    syntax(&["like"], |site| like(site, false)),
    syntax(&["ilike"], |site| like(site, true)),
    syntax(&["similar_to"], similar),
    function(&["regexp"], |site| with_regex(site, &[], Boolean, |regex, a| regex.is_match(a.text(0)).map(Value::Bool))),
    function(&["regexp_count"], |site| {
        with_regex(site, &[], Int, |regex, a| {
            regex.all(a.text(0), 0).try_fold(0, |count, found| found.map(|_| count + 1)).map(Value::Int)
        })
    }),
    function(&["regexp_instr"], |site| {
        with_regex(site, &[], Int, |regex, a| {
            Ok(Value::Int(regex.first(a.text(0), 0)?.map_or(0, |found| length(&a.text(0)[..found.range.start]) + 1)))
        })
    }),
    function(&["regexp_substr"], |site| with_regex(site, &[], Text, extract)),
    function(&["regexp_extract"], |site| with_regex(site, &[BigInt], Text, extract)),
    function(&["regexp_extract_all"], |site| with_regex(site, &[BigInt], SqlType::Array(Box::new(Text)), extract_all)),
    function(&["regexp_replace"], |site| {
        site.count(|count| count == 3)?;
        with_regex(site, &[Text], Text, replace)
    }),
    function(&["str_to_map"], |site| {
        let (between, within) = (site.prepare(1, JavaRegex::new)?, site.prepare(2, JavaRegex::new)?);
        site.function(&[Text, Text, Text], 1, SqlType::Map(Box::new(Text), Box::new(Text)), move |a| {
            between.with(a.optional_text(1).unwrap_or(","), |between| {
                within.with(a.optional_text(2).unwrap_or("="), |within| to_map(a.text(0), between, within))
            })
        })
    }),
];

/// A function of a text, a regular expression and these optional parameters.
fn with_regex(
    site: &Site<'_>,
    optional: &[SqlType],
    result: SqlType,
    kernel: fn(&JavaRegex, Args<'_>) -> Result<Value>,
) -> Result<Bound> {
    let regex = site.prepare(1, JavaRegex::new)?;
    site.function(&[&[Text, Text], optional].concat(), 2, result, move |a| {
        regex.with(a.text(1), |regex| kernel(regex, a))
    })
}

fn extract(regex: &JavaRegex, a: Args<'_>) -> Result<Value> {
    let Ok(group) = usize::try_from(a.int(2)) else { return Ok(Value::Null) };
    Ok(text(regex.first(a.text(0), group)?.and_then(|found| found.group)))
}

fn extract_all(regex: &JavaRegex, a: Args<'_>) -> Result<Value> {
    let group = usize::try_from(a.optional_int(2).unwrap_or(1)).ok().filter(|group| regex.has_group(*group));
    let Some(group) = group else { return Ok(Value::Null) };
    regex.all(a.text(0), group).map(|found| Ok(text(found?.group))).collect::<Result<_>>().map(Value::List)
}

fn replace(regex: &JavaRegex, a: Args<'_>) -> Result<Value> {
    let (mut replaced, mut start) = (String::with_capacity(a.text(0).len()), 0);
    for found in regex.all(a.text(0), 0) {
        let range = found?.range;
        replaced.extend([&a.text(0)[start..range.start], a.text(2)]);
        check_length(replaced.len())?;
        start = range.end;
    }
    replaced.push_str(&a.text(0)[start..]);
    check_length(replaced.len()).map(|()| Value::Text(replaced))
}

/// Empty entries at the end do not count.
fn to_map(all: &str, between: &JavaRegex, within: &JavaRegex) -> Result<Value> {
    let mut entries = between.split(all, usize::MAX)?;
    entries.truncate(entries.iter().rposition(|entry| !entry.is_empty()).map_or(0, |last| last + 1));
    let entry = |entry| within.split(entry, 2).map(|parts| (text(parts.first().copied()), text(parts.get(1).copied())));
    super::collections::map(entries.into_iter().map(entry).collect::<Result<Vec<_>>>()?.into_iter())
}

fn escape(site: &Site<'_>) -> Result<Option<char>> {
    match site.constant(2) {
        Some(Value::Text(escape)) if length(escape) == 1 => Ok(escape.chars().next()),
        _ if site.types.len() < 3 => Ok(None),
        _ => Err(site.refuse("needs one constant character after ESCAPE")),
    }
}

fn like(site: &Site<'_>, ignores_case: bool) -> Result<Bound> {
    let escape = escape(site)?;
    let like = site.prepare(1, move |pattern| Like::new(pattern, escape, ignores_case))?;
    site.function(&[Text, Text, Text], 2, Boolean, move |a| {
        like.with(a.text(1), |like| like.is_match(a.text(0)).map(Value::Bool))
    })
}

fn similar(site: &Site<'_>) -> Result<Bound> {
    let escape = escape(site)?;
    let regex = site.prepare(1, move |pattern| {
        let (mut regex, mut letters) = ("(?s)^(?:".to_owned(), pattern.chars());
        while let Some(letter) = letters.next() {
            match letter {
                _ if Some(letter) == escape => {
                    let plain = letters.next().ok_or_else(|| ends_with_escape(pattern))?;
                    regex.push_str(&regex::escape(&plain.to_string()));
                }
                // SQL writes the names of classes in upper case.
                '[' if letters.as_str().starts_with(':') => {
                    let after = letters.as_str()[1..].trim_start_matches(|next: char| next.is_ascii_uppercase());
                    regex.push('[');
                    if after.starts_with(":]") {
                        let name = &letters.as_str()[..letters.as_str().len() - after.len()];
                        regex.push_str(&name.to_lowercase().replace("whitespace", "space"));
                        letters = after.chars();
                    }
                }
                '%' => regex.push_str(".*"),
                '_' => regex.push('.'),
                '\\' | '$' => regex.extend(['\\', letter]),
                _ => regex.push(letter),
            }
        }
        Search::new(&(regex + ")$"), pattern)
    })?;
    site.function(&[Text, Text, Text], 2, Boolean, move |a| {
        regex.with(a.text(1), |regex| regex.is_match(a.text(0)).map(Value::Bool))
    })
}
