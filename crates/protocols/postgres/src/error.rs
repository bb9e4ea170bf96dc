//! Errors, with the SQLSTATE that Postgres has for them.

use std::fmt::Display;

/// Why a statement or value was refused.
#[derive(Clone, Debug)]
pub enum Error {
    /// A SQLSTATE and a message.
    State(&'static str, String),
    /// The message for a name that is cast to `regtype` or its like, and means nothing. No other planner would know it.
    NoSuchObject(String),
    /// A limit of the statement's budget, a cancellation, or a failed conversion.
    Engine(keystead_stream::Error),
}

/// A result with this crate's error.
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    pub(crate) fn new(sqlstate: &'static str, message: impl Into<String>) -> Self {
        Error::State(sqlstate, message.into())
    }

    pub(crate) fn unsupported(what: impl Display) -> Self {
        Error::new("0A000", format!("{what} is not supported"))
    }

    pub(crate) fn missing(sqlstate: &'static str, what: &str, name: &str) -> Self {
        Error::new(sqlstate, format!("{what} \"{name}\" does not exist"))
    }

    /// Whether the query may be valid, with syntax, types, functions or implied casts that the interpreter lacks.
    pub fn may_be_valid(&self) -> bool {
        matches!(self, Error::State("0A000" | "42601" | "42883" | "42804" | "42703" | "42704" | "22007" | "22003", _))
    }
}

impl From<keystead_stream::Error> for Error {
    fn from(error: keystead_stream::Error) -> Self {
        Error::Engine(error)
    }
}
