//! Makes this crate's errors.

use keystead_connectors::errors::printable;
use keystead_stream::{Error, ErrorKind};
use std::fmt::Display;

/// An error about one message, which a replay gives again.
#[cold]
pub(crate) fn bad(cause: impl Into<String>, remedy: impl Into<String>) -> Error {
    Error::new(ErrorKind::BadInput, cause).with_remedy(remedy)
}

pub(crate) fn invalid(cause: impl Into<String>, remedy: impl Into<String>) -> Error {
    Error::new(ErrorKind::Invalid, cause).with_remedy(remedy)
}

pub(crate) fn fatal(cause: impl Into<String>, remedy: impl Into<String>) -> Error {
    Error::new(ErrorKind::Fatal, cause).with_remedy(remedy)
}

pub(crate) fn with_kind(kind: ErrorKind) -> impl Fn(Error) -> Error {
    move |error| Error::new(kind, error.cause()).at(error.location()).with_remedy(error.remedy())
}

/// What a library or server says, fit for a message.
pub fn shown(said: impl Display) -> String {
    printable(&said.to_string(), 400)
}

/// Adds the column to an error's location, in front of any field within it.
#[cold]
pub(crate) fn in_column(error: Error, name: &str) -> Error {
    let inner = error.location().strip_prefix("column ").map(|inner| format!(".{inner}")).unwrap_or_default();
    error.at(format!("column {}{inner}", printable(name, 100)))
}
