//! From the text of a cell or a JSON value to a typed field: numbers, times and strings as people write them.

pub(crate) mod cell;
pub(crate) mod json;
pub(crate) mod names;
pub(crate) mod number;
pub(crate) mod row;
pub(crate) mod text;
pub(crate) mod time;

use crate::options::{DateOrder, DecimalMark, FileOptions, TimeUnit};
use serde::de::{Expected, Unexpected};
use std::fmt;

/// How the values of one column are read: the options, completed by what the column's first rows show.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rules {
    pub(crate) decimal: Option<DecimalMark>,
    /// Without a known decimal mark, `1.234` is refused instead of being read with a decimal point.
    pub(crate) doubt_points: bool,
    pub(crate) date_order: Option<DateOrder>,
    pub(crate) date_format: Option<String>,
    pub(crate) offset_seconds: i32,
    pub(crate) time_unit: Option<TimeUnit>,
    /// The column's numbers are all in the range of a spreadsheet's day numbers.
    pub(crate) day_numbers: bool,
    pub(crate) nulls: Vec<String>,
    /// The encoding is known, so bytes that are not UTF-8 are damage and not Windows-1252.
    pub(crate) known_encoding: bool,
}

impl Rules {
    pub(crate) fn new(options: &FileOptions, known_encoding: bool) -> keystead_stream::Result<Rules> {
        Ok(Rules {
            decimal: options.decimal,
            date_order: options.date_order,
            date_format: options.date_format.clone(),
            offset_seconds: options.offset_seconds()?,
            time_unit: options.time_unit,
            nulls: options.nulls.clone(),
            known_encoding,
            ..Rules::default()
        })
    }

    pub(crate) fn is_null(&self, text: &[u8]) -> bool {
        let text = text.trim_ascii();
        text.is_empty() || self.nulls.iter().any(|null| null.as_bytes() == text)
    }
}

/// Why a row is not an event.
#[derive(Debug)]
pub(crate) struct Problem(pub(crate) Box<Details>);

#[derive(Debug, Default)]
pub(crate) struct Details {
    pub(crate) cause: String,
    pub(crate) remedy: &'static str,
    /// The column, or the path of JSON keys.
    pub(crate) column: Option<String>,
    /// The required field for which there is no value.
    pub(crate) missing: Option<&'static str>,
}

impl Problem {
    pub(crate) fn new(cause: impl Into<String>) -> Problem {
        Problem(Box::new(Details { cause: cause.into(), ..Details::default() }))
    }

    /// A problem that reads `"TEXT" PREDICATE`.
    pub(crate) fn about(text: &str, predicate: &str) -> Problem {
        Problem::new(format!("{} {predicate}", quoted(text)))
    }

    pub(crate) fn remedy(mut self, remedy: &'static str) -> Problem {
        self.0.remedy = remedy;
        self
    }

    pub(crate) fn within(mut self, column: &str) -> Problem {
        self.0.column = Some(match self.0.column.take() {
            Some(inner) => format!("{column}.{inner}"),
            None => column.to_owned(),
        });
        self.0.missing = None;
        self
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.cause)
    }
}

impl std::error::Error for Problem {}

impl serde::de::Error for Problem {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Problem::new(printable(&message.to_string(), 300))
    }

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        match found {
            Unexpected::Unit => Problem::custom(format_args!("the value is null, but {expected} is required")),
            _ => Problem::custom(format_args!("the value is {found}, but {expected} is required")),
        }
    }

    fn missing_field(field: &'static str) -> Self {
        let mut problem = Problem::new(format!("there is no value for {}", quoted(field)));
        problem.0.missing = Some(field);
        problem
    }
}

/// Text from a file for a message: shortened, and with control characters escaped.
pub fn printable(text: &str, most: usize) -> String {
    let mut shown = String::new();
    for (count, character) in text.chars().enumerate() {
        match character {
            _ if count == most => return shown + "...",
            '"' | '\'' | '\\' => shown.push(character),
            _ => shown.extend(character.escape_debug()),
        }
    }
    shown
}

/// A name for a message.
pub fn quoted(text: &str) -> String {
    format!("\"{}\"", printable(text, 60))
}

/// Names for a message; the first 40 of them.
pub fn listed<S: AsRef<str>>(names: impl IntoIterator<Item = S>) -> String {
    let mut names = names.into_iter();
    let shown: Vec<String> = names.by_ref().take(40).map(|name| quoted(name.as_ref())).collect();
    match names.count() {
        0 if shown.is_empty() => "none".to_owned(),
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
