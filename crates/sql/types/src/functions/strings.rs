//! Functions of strings. Positions count characters from 1.

use super::library::{Builtin, function};
use super::site::{Args, Bound, Site, check_length, text};
use crate::data::SqlType::{BigInt, Boolean, Int, String as Text};
use crate::data::{SqlType, Value};
use foldhash::{HashMap, HashSet};
use keystead_stream::Result;
use regex::Regex;
use std::sync::LazyLock;

/// A longer list of characters is hashed, which keeps the time linear.
const MAX_SCANNED_BYTES: usize = 64;

pub(super) const FUNCTIONS: &[Builtin] = &[
    function(&["||", "concat"], |site| {
        let count = site.types.len();
        site.function(&vec![Text; count], 1, Text, move |a| join((0..count).map(|at| a.text(at)), ""))
    }),
    function(&["concat_ws"], |site| {
        let count = site.types.len();
        site.function(&vec![Text; count], 1, Text, move |a| match a.optional_text(0) {
            Some(separator) => join((1..count).filter_map(|at| a.optional_text(at)), separator),
            None => Ok(Value::Null),
        })
        .map(Bound::with_nulls)
    }),
    function(&["char_length", "character_length"], |site| {
        site.function(&[Text], 1, Int, |a| Ok(Value::Int(length(a.text(0)))))
    }),
    function(&["upper"], |site| unary(site, str::to_uppercase)),
    function(&["lower"], |site| unary(site, str::to_lowercase)),
    function(&["initcap"], |site| unary(site, initcap)),
    function(&["reverse"], |site| unary(site, |text| text.chars().rev().collect())),
    function(&["substring", "substr"], |site| {
        site.function(&[Text, BigInt, BigInt], 2, Text, |a| Ok(text(substring(a))))
    }),
    function(&["left"], |site| {
        site.function(&[Text, BigInt], 2, Text, |a| Ok(text(Some(split(a.text(0), a.int(1)).0))))
    }),
    function(&["right"], |site| {
        site.function(&[Text, BigInt], 2, Text, |a| {
            Ok(text(Some(split(a.text(0), length(a.text(0)).saturating_sub(a.int(1))).1)))
        })
    }),
    function(&["ltrim"], |site| trim(site, true, false)),
    function(&["rtrim"], |site| trim(site, false, true)),
    function(&["btrim"], |site| trim(site, true, true)),
    function(&["lpad"], |site| site.function(&[Text, BigInt, Text], 3, Text, |a| pad(a, true))),
    function(&["rpad"], |site| site.function(&[Text, BigInt, Text], 3, Text, |a| pad(a, false))),
    function(&["repeat"], |site| {
        site.function(&[Text, BigInt], 2, Text, |a| {
            let times = usize::try_from(a.int(1)).unwrap_or(0);
            check_length(a.text(0).len().saturating_mul(times)).map(|()| Value::Text(a.text(0).repeat(times)))
        })
    }),
    function(&["replace"], |site| {
        site.function(&[Text, Text, Text], 3, Text, |a| {
            if a.text(2).len() > a.text(1).len() {
                let growth = (a.text(2).len() - a.text(1).len()).saturating_mul(a.text(0).matches(a.text(1)).count());
                check_length(a.text(0).len().saturating_add(growth))?;
            }
            Ok(Value::Text(a.text(0).replace(a.text(1), a.text(2))))
        })
    }),
    function(&["overlay"], |site| {
        site.function(&[Text, Text, BigInt, BigInt], 3, Text, |a| {
            if !(1..=length(a.text(0))).contains(&a.int(2)) {
                return Ok(a.value(0).clone());
            }
            let ((before, rest), count) =
                (split(a.text(0), a.int(2) - 1), a.optional_int(3).unwrap_or(length(a.text(1))));
            join([before, a.text(1), if count > 0 { split(rest, count).1 } else { "" }].into_iter(), "")
        })
    }),
    function(&["translate"], |site| {
        site.function(&[Text, Text, Text], 3, Text, |a| {
            let pairs = || a.text(1).chars().zip(a.text(2).chars().map(Some).chain(std::iter::repeat(None)));
            let mut table = HashMap::default();
            if a.text(1).len() > MAX_SCANNED_BYTES {
                pairs().for_each(|(from, to)| _ = table.entry(from).or_insert(to));
            }
            let translate = |letter| match table.is_empty() {
                true => pairs().find(|(from, _)| *from == letter).map_or(Some(letter), |(_, to)| to),
                false => table.get(&letter).copied().unwrap_or(Some(letter)),
            };
            Ok(text(a.optional_text(0).map(|all| all.chars().filter_map(translate).collect::<String>())))
        })
        .map(Bound::with_nulls)
    }),
    function(&["locate"], |site| {
        site.function(&[Text, Text, BigInt], 2, Int, |a| Ok(locate(a.text(0), a.text(1), a.int(2))))
    }),
    function(&["instr"], |site| site.function(&[Text, Text], 2, Int, |a| Ok(locate(a.text(1), a.text(0), 1)))),
    function(&["ascii"], |site| {
        site.function(&[Text], 1, Int, |a| {
            Ok(Value::Int(a.bytes(0).first().map_or(0, |byte| byte.cast_signed().into())))
        })
    }),
    function(&["chr"], |site| {
        site.function(&[BigInt], 1, Text, |a| {
            Ok(Value::Text(if a.int(0) < 0 { String::new() } else { char::from(a.int(0) as u8).into() }))
        })
    }),
    function(&["split_index"], |site| {
        site.function(&[Text, Text, BigInt], 3, Text, |a| {
            let at = usize::try_from(a.int(2)).ok().filter(|_| !a.text(0).is_empty());
            let mut letters = a.text(1).chars();
            Ok(text(at.and_then(|at| match (letters.next(), letters.next()) {
                (None, _) => a.text(0).split(is_breaking_space).nth(at),
                (Some(letter), None) if letter.is_ascii() => part(a.text(0), letter as u8, at),
                _ => a.text(0).split(a.text(1)).nth(at),
            })))
        })
    }),
    function(&["split"], |site| {
        site.function(&[Text, Text], 2, SqlType::Array(Box::new(Text)), |a| {
            let keeps_empty = !a.text(0).is_empty() && !a.text(1).is_empty();
            let parts = a.text(0).split(a.text(1)).filter(|part| keeps_empty || !part.is_empty());
            Ok(Value::List(parts.map(|part| text(Some(part))).collect()))
        })
    }),
    function(&["startswith"], |site| {
        site.function(&[Text, Text], 2, Boolean, |a| Ok(Value::Bool(a.text(0).starts_with(a.text(1)))))
    }),
    function(&["endswith"], |site| {
        site.function(&[Text, Text], 2, Boolean, |a| Ok(Value::Bool(a.text(0).ends_with(a.text(1)))))
    }),
    function(&["elt"], |site| {
        let count = site.types.len();
        site.function(&[vec![BigInt], vec![Text; count]].concat(), 2, Text, |a| {
            Ok(text(usize::try_from(a.int(0)).ok().and_then(|at| a.optional_text(at))))
        })
        .map(Bound::with_nulls)
    }),
    function(&["is_decimal"], |site| is(site, is_number)),
    function(&["is_digit"], |site| is(site, |text| consists_of(text, u8::is_ascii_digit, &DIGITS))),
    function(&["is_alpha"], |site| is(site, |text| consists_of(text, u8::is_ascii_alphabetic, &LETTERS))),
];

/// Matches a text of one Unicode category. The standard library tests only wider properties.
type Category = LazyLock<Option<Regex>>;

static DIGITS: Category = LazyLock::new(|| Regex::new(r"^\d+$").ok());
static LETTERS: Category = LazyLock::new(|| Regex::new(r"^\pL+$").ok());

fn consists_of(text: &str, ascii: impl Fn(&u8) -> bool, category: &Category) -> bool {
    match text.is_ascii() {
        true => text.as_bytes().iter().all(ascii),
        false => category.as_ref().is_some_and(|regex| regex.is_match(text)),
    }
}

fn is_number(text: &str) -> bool {
    let text = text.trim_ascii();
    let word = text.trim_start_matches(['+', '-']);
    text.parse::<f64>().is_ok() && (!word.starts_with(char::is_alphabetic) || matches!(word, "NaN" | "Infinity"))
}

fn is_breaking_space(letter: char) -> bool {
    letter.is_whitespace() && !matches!(letter, '\u{85}' | '\u{A0}' | '\u{2007}' | '\u{202F}')
}

fn unary(site: &Site<'_>, change: fn(&str) -> String) -> Result<Bound> {
    site.function(&[Text], 1, Text, move |a| Ok(Value::Text(change(a.text(0)))))
}

/// A test that `NULL` and the empty string fail.
fn is(site: &Site<'_>, test: fn(&str) -> bool) -> Result<Bound> {
    site.function(&[Text], 1, Boolean, move |a| Ok(Value::Bool(!a.text(0).is_empty() && test(a.text(0)))))
        .map(Bound::with_nulls)
}

fn trim(site: &Site<'_>, start: bool, end: bool) -> Result<Bound> {
    site.function(&[Text, Text], 1, Text, move |a| {
        Ok(trimmed(a.text(0), a.optional_text(1).unwrap_or(" "), start, end))
    })
}

pub(super) fn trimmed(all: &str, letters: &str, start: bool, end: bool) -> Value {
    let set = (letters.len() > MAX_SCANNED_BYTES).then(|| letters.chars().collect::<HashSet<char>>());
    let is_trimmed = |letter: char| set.as_ref().map_or_else(|| letters.contains(letter), |set| set.contains(&letter));
    let rest = if start { all.trim_start_matches(is_trimmed) } else { all };
    text(Some(if end { rest.trim_end_matches(is_trimmed) } else { rest }))
}

pub(super) fn length(text: &str) -> i64 {
    text.chars().count() as i64
}

/// The first `count` characters and the rest.
fn split(text: &str, count: i64) -> (&str, &str) {
    let at = text.char_indices().nth(usize::try_from(count).unwrap_or(0));
    text.split_at(at.map_or(text.len(), |(at, _)| at))
}

pub(super) fn join<'a>(parts: impl Iterator<Item = &'a str> + Clone, separator: &str) -> Result<Value> {
    let bytes = parts.clone().map(|part| part.len() + separator.len()).sum();
    check_length(bytes)?;
    let mut joined = String::with_capacity(bytes);
    parts.enumerate().for_each(|(at, part)| joined.extend([if at > 0 { separator } else { "" }, part]));
    Ok(Value::Text(joined))
}

fn initcap(text: &str) -> String {
    let mut is_in_word = false;
    let change = |letter: char| match std::mem::replace(&mut is_in_word, letter.is_ascii_alphanumeric()) {
        true => letter.to_ascii_lowercase(),
        false => letter.to_ascii_uppercase(),
    };
    text.chars().map(change).collect()
}

/// A negative position counts from the end, and 0 is 1.
fn substring(a: Args<'_>) -> Option<&str> {
    let count = Some(a.optional_int(2).unwrap_or(i64::MAX)).filter(|count| *count >= 0)?;
    let skipped = if a.int(1) < 0 { length(a.text(0)) + a.int(1) } else { (a.int(1) - 1).max(0) };
    Some(if skipped < 0 { "" } else { split(split(a.text(0), skipped).1, count).0 })
}

fn pad(a: Args<'_>, is_left: bool) -> Result<Value> {
    if a.int(1) < 0 || a.text(2).is_empty() {
        return Ok(Value::Null);
    }
    let kept = split(a.text(0), a.int(1)).0;
    let missing = (a.int(1) - length(kept)) as usize;
    check_length(missing)?;
    let padding: String = a.text(2).chars().cycle().take(missing).collect();
    join(if is_left { [&padding, kept] } else { [kept, &padding] }.into_iter(), "")
}

fn locate(wanted: &str, text: &str, from: i64) -> Value {
    let (before, rest) = split(text, if wanted.is_empty() { 0 } else { from.saturating_sub(1) });
    Value::Int(rest.find(wanted).map_or(0, |at| length(before) + length(&rest[..at]) + 1))
}

/// As `text.split(separator).nth(at)`, which is slow for short parts.
fn part(text: &str, separator: u8, at: usize) -> Option<&str> {
    let mut ends = text.bytes().enumerate().filter(|(_, byte)| *byte == separator).map(|(end, _)| end);
    let start = if at == 0 { 0 } else { ends.nth(at - 1)? + 1 };
    text.get(start..ends.next().unwrap_or(text.len()))
}
