//! Names with their positions, and the errors that point at them.

use datafusion::sql::sqlparser::ast::Ident;
use datafusion::sql::sqlparser::tokenizer::Location;
use keystead_stream::{Error, ErrorKind};
use keystead_util::nearest;

/// An identifier and where it was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    /// The identifier, without quotes.
    pub text: String,
    /// Its line, from 1.
    pub line: u64,
    /// Its column, from 1.
    pub column: u64,
}

impl Name {
    pub fn new(text: impl Into<String>, at: Location) -> Self {
        Name { text: text.into(), line: at.line, column: at.column }
    }

    /// Its position, as errors give it.
    pub fn location(&self) -> String {
        position(Location::new(self.line, self.column))
    }
}

impl From<&Ident> for Name {
    fn from(ident: &Ident) -> Self {
        Name::new(&ident.value, ident.span.start)
    }
}

pub(super) fn position(at: Location) -> String {
    format!("line {}, column {}", at.line, at.column)
}

pub fn invalid(cause: impl Into<String>) -> Error {
    Error::new(ErrorKind::Invalid, cause)
}

pub fn refuse(cause: impl Into<String>, remedy: impl Into<String>) -> Error {
    invalid(cause).with_remedy(remedy)
}

/// The error for a name that is not among the valid ones.
pub fn unknown<'a>(what: &str, name: &str, valid: impl IntoIterator<Item = &'a str>) -> Error {
    let mut valid: Vec<&str> = valid.into_iter().collect();
    valid.sort_unstable();
    valid.dedup();
    let remedy = match nearest(name, valid.iter().copied()) {
        Some(near) if near.eq_ignore_ascii_case(name) => format!("did you mean `{near}`? Names are case-sensitive"),
        Some(near) => format!("did you mean `{near}`?"),
        None if (1..=12).contains(&valid.len()) => format!("use one of `{}`", valid.join("`, `")),
        None => String::new(),
    };
    refuse(format!("there is no {what} `{name}`"), remedy)
}

/// An identifier in backticks.
pub fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// A string in single quotes.
pub fn string(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
