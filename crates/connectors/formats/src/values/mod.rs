//! From the text of a cell or a JSON value to a typed field: numbers, times and strings as people write them.

pub mod cell;
pub mod json;
pub mod names;
pub mod notations;
pub mod number;
pub mod row;
pub mod text;
pub mod time;

use crate::{DateOrder, DecimalMark, TimeUnit};
use keystead_connectors::errors::{printable, quoted};
use serde::de::{Expected, Unexpected};
use std::fmt;

/// How the values of one column are read: the options, completed by what the column's first rows show.
#[derive(Clone, Debug, Default)]
pub struct Rules {
    pub decimal: Option<DecimalMark>,
    /// Without a known decimal mark, `1.234` is refused instead of being read with a decimal point.
    pub doubt_points: bool,
    pub date_order: Option<DateOrder>,
    pub date_format: Option<String>,
    pub offset_seconds: i32,
    pub time_unit: Option<TimeUnit>,
    /// The column's numbers are all in the range of a spreadsheet's day numbers.
    pub day_numbers: bool,
    pub nulls: Vec<String>,
}

impl Rules {
    pub fn is_null(&self, text: &[u8]) -> bool {
        let text = text.trim_ascii();
        text.is_empty() || self.nulls.iter().any(|null| null.as_bytes() == text)
    }
}

/// Why a row is not an event.
#[derive(Debug)]
pub struct Problem(pub Box<Details>);

#[derive(Debug, Default)]
pub struct Details {
    pub cause: String,
    pub remedy: &'static str,
    /// The column, or the path of JSON keys.
    pub column: Option<String>,
    /// The required field for which there is no value.
    pub missing: Option<&'static str>,
}

impl Problem {
    pub fn new(cause: impl Into<String>) -> Problem {
        Problem(Box::new(Details { cause: cause.into(), ..Details::default() }))
    }

    /// A problem that reads `"TEXT" PREDICATE`.
    pub fn about(text: &str, predicate: &str) -> Problem {
        Problem::new(format!("{} {predicate}", quoted(text)))
    }

    pub fn remedy(mut self, remedy: &'static str) -> Problem {
        self.0.remedy = remedy;
        self
    }

    pub fn within(mut self, column: &str) -> Problem {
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
