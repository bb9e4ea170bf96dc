//! The error of operators, sources and sinks. Its kind decides what the pipeline does next.

use std::fmt;

/// What went wrong, as far as it decides how a pipeline reacts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The pipeline's description or arguments are wrong. The launch is refused.
    Invalid,
    /// One input event cannot be read. The error policy applies.
    BadInput,
    /// User code returned an error for one event or timer. The error policy applies.
    Failed,
    /// User code panicked on one event or timer. The error policy applies.
    Panicked,
    /// One event, key or state value exceeds a limit. The error policy applies.
    TooLarge,
    /// Something outside is not available at the moment. The work is retried with backoff.
    Unavailable,
    /// No single event is at fault: state cannot be decoded, an input file has changed. The pipeline stops.
    Fatal,
}

/// An error with its cause, location and remedy.
///
/// Every [`std::error::Error`] converts into it, so operators can use `?`. For that reason it does not implement
/// that trait itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error(Box<Parts>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Parts {
    kind: ErrorKind,
    cause: String,
    location: String,
    remedy: String,
    code: Option<u16>,
}

/// A result with this crate's [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// An error of the given kind.
    pub fn new(kind: ErrorKind, cause: impl Into<String>) -> Self {
        Error(Box::new(Parts { kind, cause: cause.into(), location: String::new(), remedy: String::new(), code: None }))
    }

    /// User code rejects the current event or timer.
    pub fn failed(cause: impl Into<String>) -> Self {
        Error::new(ErrorKind::Failed, cause)
    }

    /// Adds where it happened: a file and line, a stage.
    #[must_use]
    pub fn at(mut self, location: impl Into<String>) -> Self {
        self.0.location = location.into();
        self
    }

    /// Adds what the user can do about it.
    #[must_use]
    pub fn with_remedy(mut self, remedy: impl Into<String>) -> Self {
        self.0.remedy = remedy.into();
        self
    }

    /// Adds the number of the grid's error code.
    #[doc(hidden)]
    #[must_use]
    pub fn with_code(mut self, code: Option<u16>) -> Self {
        self.0.code = code;
        self
    }

    #[doc(hidden)]
    pub fn code(&self) -> Option<u16> {
        self.0.code
    }

    /// Its kind.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// What went wrong.
    pub fn cause(&self) -> &str {
        &self.0.cause
    }

    /// Where it happened; may be empty.
    pub fn location(&self) -> &str {
        &self.0.location
    }

    /// What the user can do; may be empty.
    pub fn remedy(&self) -> &str {
        &self.0.remedy
    }

    /// Whether a single event or timer is at fault, so that the error policy may set it aside.
    pub fn is_about_one_event(&self) -> bool {
        matches!(self.0.kind, ErrorKind::BadInput | ErrorKind::Failed | ErrorKind::Panicked | ErrorKind::TooLarge)
    }
}

/// Runs user code and turns a panic into an error of kind [`ErrorKind::Panicked`].
#[inline]
pub fn contain<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<&str>().copied().or_else(|| panic.downcast_ref::<String>().map(String::as_str));
        Err(Error::new(ErrorKind::Panicked, format!("panicked: {}", text.unwrap_or("without a message"))))
    })
}

impl<E: std::error::Error> From<E> for Error {
    fn from(error: E) -> Self {
        Error::failed(error.to_string())
    }
}

impl From<Error> for Box<dyn std::error::Error + Send + Sync> {
    fn from(error: Error) -> Self {
        error.to_string().into()
    }
}

impl From<Error> for Box<dyn std::error::Error> {
    fn from(error: Error) -> Self {
        error.to_string().into()
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.cause())?;
        if !self.location().is_empty() {
            write!(f, " ({})", self.location())?;
        }
        if !self.remedy().is_empty() {
            write!(f, "; {}", self.remedy())?;
        }
        Ok(())
    }
}
