//! The error of a statement. Unlike an operator's error it can carry one of the grid's codes.

use datafusion::arrow::error::ArrowError;
use datafusion::error::DataFusionError;
use keystead_stream::ErrorKind;
use std::fmt;

/// The [`Error::code`] of a refusal by a [`Caller`](super::Caller).
pub const ACCESS_DENIED: u16 = keystead_sql_tables::store::ACCESS_DENIED;

/// Why a statement failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// The kind of failure.
    pub kind: ErrorKind,
    /// The number of the grid's error code, if the error came from the [`Host`](super::Host).
    pub code: Option<u16>,
    /// What went wrong.
    pub cause: String,
    /// Where it happened; may be empty.
    pub location: String,
    /// What the user can do; may be empty.
    pub remedy: String,
}

/// A result with a statement's [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    pub(crate) fn new(kind: ErrorKind, cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Error { kind, code: None, cause: cause.into(), location: String::new(), remedy: remedy.into() }
    }

    pub(crate) fn invalid(cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Error::new(ErrorKind::Invalid, cause, remedy)
    }

    pub(crate) fn at(self, location: impl Into<String>) -> Self {
        Error { location: location.into(), ..self }
    }
}

impl From<keystead_stream::Error> for Error {
    fn from(error: keystead_stream::Error) -> Self {
        Error { code: error.code(), ..Error::new(error.kind(), error.cause(), error.remedy()).at(error.location()) }
    }
}

impl Error {
    /// The same error for the crates below this one.
    pub fn lowered(self) -> keystead_stream::Error {
        keystead_stream::Error::new(self.kind, self.cause)
            .at(self.location)
            .with_remedy(self.remedy)
            .with_code(self.code)
    }
}

impl From<DataFusionError> for Error {
    fn from(error: DataFusionError) -> Self {
        match error.find_root() {
            DataFusionError::External(inner) => {
                if let Some(own) = inner.downcast_ref::<Error>() {
                    return own.clone();
                }
            }
            DataFusionError::ResourcesExhausted(what) => {
                let cause = format!("the query exceeds this peer's memory or disk space for queries: {what}");
                return Error::new(
                    ErrorKind::TooLarge,
                    cause,
                    "filter or aggregate earlier, or run fewer queries at once",
                );
            }
            _ => {}
        }
        keystead_sql_planner::explain_error(error).into()
    }
}

impl From<ArrowError> for Error {
    fn from(error: ArrowError) -> Self {
        DataFusionError::from(error).into()
    }
}

impl From<Error> for DataFusionError {
    fn from(error: Error) -> Self {
        DataFusionError::External(Box::new(error))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause)?;
        if self.location.is_empty() { Ok(()) } else { write!(f, " ({})", self.location) }
    }
}

impl std::error::Error for Error {}
