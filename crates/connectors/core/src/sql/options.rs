//! Reads and checks the options in a table's `WITH` clause, and hides the secrets among them.

use super::Table;
use keystead_stream::{Error, ErrorKind, Result};
use regex::Regex;
use std::str::FromStr;
use std::time::Duration;

pub const IDLE_TIMEOUT: &str = "scan.watermark.idle-timeout";
/// Accepted for Flink's sake: the watermark always advances after each row.
pub const EMIT_STRATEGY: &str = "scan.watermark.emit.strategy";
const ALIGNMENT_GROUP: &str = "scan.watermark.alignment.group";
const MAX_DRIFT: &str = "scan.watermark.alignment.max-drift";
/// Accepted for Flink's sake: peers exchange watermarks all the time.
const ALIGNMENT_INTERVAL: &str = "scan.watermark.alignment.update-interval";
/// The options of every connector. A sink runs in every partition, whatever `sink.parallelism` says.
pub const COMMON: [&str; 7] =
    ["connector", IDLE_TIMEOUT, EMIT_STRATEGY, ALIGNMENT_GROUP, MAX_DRIFT, ALIGNMENT_INTERVAL, "sink.parallelism"];

/// Prefix of the key of an option that refers to a secret.
pub const SECRET_PREFIX: &str = "secret:";

const HIDDEN: &str = "******";
const SECRET_WORDS: [&str; 12] = [
    "password",
    "passphrase",
    "secret",
    "token",
    "jaas",
    "credential",
    "key.pem",
    "keystore.key",
    "apikey",
    "api-key",
    "access-key",
    "oauthbearer.config",
];
/// Any header may carry a key.
const HEADERS: [&str; 2] = ["http.sink.header.", "http.source.lookup.header."];
/// Options that end like this hold no secret, whatever words they have.
const PUBLIC_ENDS: [&str; 3] = [".credentials-source", ".schema", ".descriptor-set"];

impl Table {
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    pub fn required(&self, name: &str) -> Result<&str> {
        self.option(name).filter(|value| !value.is_empty()).ok_or_else(|| {
            self.invalid(format!("the option '{name}' is missing")).with_remedy(format!("add '{name}' = '...' to WITH"))
        })
    }

    /// The group of its watermark, and how far it may be ahead of that group's.
    pub fn alignment(&self) -> Result<Option<(String, Duration)>> {
        let (drift, _) = (self.duration(MAX_DRIFT)?, self.duration(ALIGNMENT_INTERVAL)?);
        if self.option(ALIGNMENT_GROUP).is_some() {
            self.required(MAX_DRIFT)?;
        }
        drift.map(|drift| Ok((self.required(ALIGNMENT_GROUP)?.to_owned(), drift))).transpose()
    }

    /// An option that `parse` reads. `expected` completes "it must be ...".
    pub fn parsed<T>(&self, name: &str, expected: &str, parse: impl FnOnce(&str) -> Option<T>) -> Result<Option<T>> {
        let Some(value) = self.option(name) else { return Ok(None) };
        parse(value).map(Some).ok_or_else(|| {
            let cause = format!("the option '{name}' cannot be '{}'", printable(&redact(name, value)));
            self.invalid(cause).with_remedy(format!("it must be {expected}"))
        })
    }

    /// A whole number in a range.
    pub fn number(&self, name: &str, least: u64, most: u64) -> Result<Option<u64>> {
        let expected = format!("a whole number from {least} to {most}");
        self.parsed(name, &expected, |value| value.trim().parse().ok().filter(|n| (least..=most).contains(n)))
    }

    pub fn flag(&self, name: &str) -> Result<Option<bool>> {
        self.parsed(name, "'true' or 'false'", |value| bool::from_str(&value.to_ascii_lowercase()).ok())
    }

    /// One of some words, in any case.
    pub fn choice(&self, name: &str, words: &[&'static str]) -> Result<Option<&'static str>> {
        let expected = format!("one of '{}'", words.join("', '"));
        self.parsed(name, &expected, |value| words.iter().copied().find(|word| word.eq_ignore_ascii_case(value)))
    }

    /// A duration as Flink writes it: a whole number and a unit, or milliseconds.
    pub fn duration(&self, name: &str) -> Result<Option<Duration>> {
        self.parsed(name, "a duration such as '500 ms', '10 s', '5 min', '1 h' or '7 d'", |value| {
            let (number, unit) = number_and_unit(value);
            let millis = match unit.as_str() {
                "" | "ms" | "milli" | "millis" | "millisecond" | "milliseconds" => 1,
                "s" | "sec" | "secs" | "second" | "seconds" => 1_000,
                "m" | "min" | "minute" | "minutes" => 60_000,
                "h" | "hour" | "hours" => 3_600_000,
                "d" | "day" | "days" => 86_400_000,
                _ => return None,
            };
            Some(Duration::from_millis(number.parse::<i64>().ok()?.checked_mul(millis)?.cast_unsigned()))
        })
    }

    /// A positive size as Flink writes it: a whole number and a binary unit, or bytes.
    pub fn size(&self, name: &str) -> Result<Option<u64>> {
        self.parsed(name, "a size such as '512 kb' or '128MB'", |value| {
            let (number, unit) = number_and_unit(value);
            let shift = match unit.as_str() {
                "" | "b" | "bytes" => 0,
                "k" | "kb" | "kibibytes" => 10,
                "m" | "mb" | "mebibytes" => 20,
                "g" | "gb" | "gibibytes" => 30,
                "t" | "tb" | "tebibytes" => 40,
                _ => return None,
            };
            number.parse::<u64>().ok()?.checked_mul(1 << shift).filter(|bytes| *bytes > 0)
        })
    }

    /// A regular expression that must match a whole name.
    pub fn pattern(&self, name: &str) -> Result<Option<Regex>> {
        let whole = |pattern: &str| Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$"))).ok();
        self.parsed(name, "a regular expression", whole)
    }

    /// The physical columns that an option lists, separated by `;` or `,`.
    pub fn column_list(&self, name: &str) -> Result<Vec<usize>> {
        let names = self.option(name).unwrap_or_default().split([';', ',']).map(str::trim);
        let index = |wanted: &str| {
            self.physical().iter().position(|column| column.name == wanted).ok_or_else(|| {
                let remedy = suggestion(wanted, self.physical().iter().map(|column| column.name.as_str()));
                self.invalid(format!("the option '{name}' names no column '{}'", printable(wanted))).with_remedy(remedy)
            })
        };
        names.filter(|name| !name.is_empty()).map(index).collect()
    }

    /// Refuses options that are not `known`. A known name that ends in `*` stands for all with that start.
    pub fn check_option_names(&self, known: &[String]) -> Result<()> {
        let matches = |known: &str, name: &str| known.strip_suffix('*').map_or(known == name, |p| name.starts_with(p));
        match self.options.keys().find(|name| !known.iter().any(|known| matches(known, name))) {
            Some(name) => Err(self
                .invalid(format!("the connector '{}' has no option '{}'", self.connector(), printable(name)))
                .with_remedy(suggestion(name, known.iter().map(String::as_str)))),
            None => Ok(()),
        }
    }

    /// An error in the table's definition.
    pub fn invalid(&self, cause: impl Into<String>) -> Error {
        Error::new(ErrorKind::Invalid, cause).at(format!("table {}", printable(&self.name)))
    }
}

/// The option that a key sets, with a literal or with a reference to a secret.
pub fn option_of(key: &str) -> &str {
    key.strip_prefix(SECRET_PREFIX).unwrap_or(key)
}

fn number_and_unit(value: &str) -> (&str, String) {
    let value = value.trim();
    let (number, unit) = value.split_at(value.find(|c: char| !c.is_ascii_digit()).unwrap_or(value.len()));
    (number, unit.trim().to_ascii_lowercase())
}

/// A remedy with the nearest valid name, or with all of them if none is near.
pub fn suggestion<'a>(name: &str, valid: impl IntoIterator<Item = &'a str>) -> String {
    let mut valid: Vec<&str> = valid.into_iter().collect();
    valid.sort_unstable();
    valid.dedup();
    match keystead_util::nearest(name, valid.iter().copied()) {
        Some(nearest) => format!("did you mean '{nearest}'?"),
        None if valid.is_empty() => "remove it".to_owned(),
        None => format!("use one of '{}'", valid.join("', '")),
    }
}

/// A user's text for a message: shortened, and with control characters escaped.
pub fn printable(text: &str) -> String {
    const MOST: usize = 100;
    let shown = text.chars().take(MOST).map(|character| match character {
        '"' | '\'' | '\\' => character.to_string(),
        _ => character.escape_debug().to_string(),
    });
    shown.chain(text.chars().nth(MOST).map(|_| "...".to_owned())).collect()
}

/// An option's value without secrets.
pub fn redact(name: &str, value: &str) -> String {
    if is_hidden(name) || name == "http.request.body-template" {
        return HIDDEN.to_owned();
    } else if is_public(name) && !crate::store::is_url(value) || name == "path" && value.starts_with("file:") {
        return value.to_owned();
    } else if name == "path" && value.contains(['?', '@']) {
        return crate::store::redact(value);
    }
    let Some((scheme, rest)) = value.split_once("://") else {
        // A connection string of `name=value` pairs.
        let has_secret = value.rsplit_once('=').is_some_and(|(before, _)| is_secret(before));
        return if has_secret { HIDDEN } else { value }.to_owned();
    };
    // A database's URL has known parameters and a user's name. Other services give their keys any name, and take a
    // token in the user's place.
    let is_database = ["jdbc:", "postgres", "mysql", "mariadb"].iter().any(|start| scheme.starts_with(start));
    let is_secret = |query: &str| !is_database || is_secret(query);
    // A password may hold any character, so the user's part ends at the last `@`.
    let (user, address) = match rest.rsplit_once('@') {
        Some((user, _)) if user.split_once('?').is_some_and(|(_, query)| is_secret(query)) => {
            return format!("{scheme}://{HIDDEN}");
        }
        Some((user, address)) => match user.split_once(':') {
            // The name is the token if no password follows it.
            Some((_, "" | "x-oauth-basic")) if !is_database => (format!("{HIDDEN}@"), address),
            Some((name, _)) => (format!("{name}:{HIDDEN}@"), address),
            None if is_database => (format!("{user}@"), address),
            None => (format!("{HIDDEN}@"), address),
        },
        None => (String::new(), rest),
    };
    match address.split_once('?') {
        Some((path, query)) if is_secret(query) => format!("{scheme}://{user}{path}?{HIDDEN}"),
        _ => format!("{scheme}://{user}{address}"),
    }
}

fn is_public(name: &str) -> bool {
    PUBLIC_ENDS.iter().any(|end| name.ends_with(end))
}

fn is_hidden(name: &str) -> bool {
    HEADERS.iter().any(|start| name.starts_with(start))
        || name.ends_with("basic-auth.user-info")
        || is_secret(name) && !is_public(name)
}

/// Whether an option says who logs in, or proves it.
pub fn is_credential(name: &str) -> bool {
    !name.contains(':') && (is_hidden(name) || name.rsplit('.').next() == Some("username"))
}

fn is_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace('_', "-");
    SECRET_WORDS.iter().any(|word| name.contains(word))
}

/// Whether two names seem to mean the same: apart from case and punctuation, one is a part of the other.
pub fn resembles(a: &str, b: &str) -> bool {
    let [a, b] = [a, b].map(|name| name.to_lowercase().replace(|character: char| !character.is_alphanumeric(), ""));
    a == b || (a.len().min(b.len()) >= 3 && (a.contains(&b) || b.contains(&a)))
}
