//! Why a change of users or a login message is not accepted.

use std::fmt;

/// The class of a [`Problem`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProblemKind {
    /// The input is malformed.
    Invalid,
    /// There is no such user or token.
    NotFound,
    /// The change contradicts the current users.
    Conflict,
    /// A limit is reached.
    Limit,
    /// Stored bytes are damaged, or the system has no random numbers.
    Internal,
}

/// An error with its cause and remedy. It never holds a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Its class.
    pub kind: ProblemKind,
    /// What happened.
    pub cause: String,
    /// How to fix it.
    pub remedy: String,
}

impl Problem {
    pub(super) fn new(kind: ProblemKind, cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Problem { kind, cause: cause.into(), remedy: remedy.into() }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.cause, self.remedy)
    }
}

impl std::error::Error for Problem {}

/// Quotes a caller's text for a message: escaped, and cut to a readable length.
pub(super) fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(80).collect::<String>())
}
