//! `LIKE`, `SIMILAR TO` and regular expressions. Matching takes time linear in the text.

use super::library::{Builtin, function, syntax};
use super::site::{Bound, Site, check_length, text};
use super::strings::length;
use crate::data::SqlType::{BigInt, Boolean, Int, String as Text};
use crate::data::text::quoted;
use crate::data::{SqlType, Value};
use keystead_stream::{Error, Result};
use regex::{Regex, RegexBuilder};

/// The memory of one compiled pattern.
const MAX_COMPILED_BYTES: usize = 4 << 20;

pub(super) const FUNCTIONS: &[Builtin] = &[
    syntax(&["like"], |site| like(site, "s", false)),
    syntax(&["ilike"], |site| like(site, "si", false)),
    syntax(&["similar_to"], |site| like(site, "s", true)),
    function(&["regexp"], |site| of_matches(site, Boolean, |regex, text| Value::Bool(regex.is_match(text)))),
    function(&["regexp_count"], |site| {
        of_matches(site, Int, |regex, text| Value::Int(regex.find_iter(text).count() as i64))
    }),
    function(&["regexp_substr"], |site| {
        of_matches(site, Text, |regex, all| text(regex.find(all).map(|found| found.as_str())))
    }),
    function(&["regexp_instr"], |site| {
        let position = |regex: &Regex, text: &str| {
            Value::Int(regex.find(text).map_or(0, |found| length(&text[..found.start()]) + 1))
        };
        of_matches(site, Int, position)
    }),
    function(&["regexp_extract"], |site| {
        let regex = site.prepare(1, java_regex)?;
        site.function(&[Text, Text, BigInt], 2, Text, move |a| {
            regex.with(a.text(1), |regex| {
                let found = usize::try_from(a.int(2)).ok().and_then(|group| match group {
                    0 => regex.find(a.text(0)),
                    _ => regex.captures(a.text(0))?.get(group),
                });
                Ok(text(found.map(|found| found.as_str())))
            })
        })
    }),
    function(&["regexp_extract_all"], |site| {
        let regex = site.prepare(1, java_regex)?;
        site.function(&[Text, Text, BigInt], 2, SqlType::Array(Box::new(Text)), move |a| {
            regex.with(a.text(1), |regex| {
                let group =
                    usize::try_from(a.optional_int(2).unwrap_or(1)).ok().filter(|at| *at < regex.captures_len());
                Ok(group.map_or(Value::Null, |group| {
                    let all = regex.captures_iter(a.text(0));
                    Value::List(all.map(|groups| text(groups.get(group).map(|found| found.as_str()))).collect())
                }))
            })
        })
    }),
    function(&["regexp_replace"], |site| {
        let regex = site.prepare(1, java_regex)?;
        site.function(&[Text, Text, Text], 3, Text, move |a| {
            regex.with(a.text(1), |regex| {
                let mut replaced = String::with_capacity(a.text(0).len());
                for (at, kept) in regex.split(a.text(0)).enumerate() {
                    replaced.extend([if at > 0 { a.text(2) } else { "" }, kept]);
                    check_length(replaced.len())?;
                }
                Ok(Value::Text(replaced))
            })
        })
    }),
    function(&["str_to_map"], |site| {
        let regex = site.prepare(1, java_regex)?;
        let within = site.prepare(2, java_regex)?;
        site.function(&[Text, Text, Text], 1, SqlType::Map(Box::new(Text), Box::new(Text)), move |a| {
            regex.with(a.optional_text(1).unwrap_or(","), |between| {
                within.with(a.optional_text(2).unwrap_or("="), |within| {
                    let entry = |entry| {
                        let mut parts = within.splitn(entry, 2);
                        (text(parts.next()), text(parts.next()))
                    };
                    super::collections::map(between.split(a.text(0)).map(entry))
                })
            })
        })
    }),
];

/// A function of a text and a regular expression.
fn of_matches(site: &Site<'_>, result: SqlType, read: fn(&Regex, &str) -> Value) -> Result<Bound> {
    let regex = site.prepare(1, java_regex)?;
    site.function(&[Text, Text], 2, result, move |a| regex.with(a.text(1), |regex| Ok(read(regex, a.text(0)))))
}

fn compile(regex: &str, source: &str) -> Result<Regex> {
    RegexBuilder::new(regex).size_limit(MAX_COMPILED_BYTES).build().map_err(|error| {
        let error = error.to_string();
        let reason = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
        Error::failed(format!("the pattern {} is not valid: {reason}", quoted(source)))
    })
}

/// In Java `\d`, `\w` and `\s` are ASCII, and `\Q...\E` quotes.
fn java_regex(source: &str) -> Result<Regex> {
    let (mut regex, mut rest) = (String::new(), source);
    while let Some((before, after)) = rest.split_once('\\') {
        let mut letters = after.chars();
        let letter = letters.next();
        regex.push_str(before);
        rest = letters.as_str();
        match letter {
            Some('d') => regex.push_str("[0-9]"),
            Some('D') => regex.push_str("[^0-9]"),
            Some('w') => regex.push_str("[[:word:]]"),
            Some('W') => regex.push_str("[[:^word:]]"),
            Some('s') => regex.push_str("[[:space:]]"),
            Some('S') => regex.push_str("[[:^space:]]"),
            Some(plain @ ('<' | '>')) => regex.push(plain),
            Some('Q') => {
                let (plain, after) = rest.split_once("\\E").unwrap_or((rest, ""));
                regex.push_str(&regex::escape(plain));
                rest = after;
            }
            other => regex.extend(['\\'].into_iter().chain(other)),
        }
    }
    compile(&(regex + rest), source)
}

/// Matches with a regular expression that has these flags.
fn like(site: &Site<'_>, flags: &'static str, is_similar: bool) -> Result<Bound> {
    let escape = match site.constant(2) {
        Some(Value::Text(escape)) if length(escape) == 1 => escape.chars().next(),
        _ if site.types.len() < 3 => None,
        _ => return Err(site.refuse("needs one constant character after ESCAPE")),
    };
    let regex = site.prepare(1, move |pattern| {
        let (mut regex, mut letters) = (format!("(?{flags})^(?:"), pattern.chars());
        while let Some(letter) = letters.next() {
            match letter {
                _ if Some(letter) == escape => {
                    let cause = || Error::failed(format!("the pattern {} ends with its escape", quoted(pattern)));
                    regex.push_str(&regex::escape(&letters.next().ok_or_else(cause)?.to_string()));
                }
                '%' => regex.push_str(".*"),
                '_' => regex.push('.'),
                _ if is_similar && !matches!(letter, '\\' | '$') => regex.push(letter),
                _ => regex.push_str(&regex::escape(&letter.to_string())),
            }
        }
        compile(&(regex + ")$"), pattern)
    })?;
    site.function(&[Text, Text, Text], 2, Boolean, move |a| {
        regex.with(a.text(1), |regex| Ok(Value::Bool(regex.is_match(a.text(0)))))
    })
}
