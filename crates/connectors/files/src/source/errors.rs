//! The errors of the file source that are about a whole file.

use super::place::Carried;
use keystead_connectors::errors::shown;
use keystead_stream::{Error, ErrorKind};
use std::io;
use std::path::Path;

pub(super) fn fatal(cause: impl Into<String>, remedy: &str) -> Error {
    Error::new(ErrorKind::Fatal, cause).with_remedy(remedy)
}

/// Only errors that may go away by themselves are retried.
pub(super) fn io_error(path: &Path, error: &io::Error) -> Error {
    use io::ErrorKind::*;
    if let Some(Carried(error)) = error.get_ref().and_then(|inner| inner.downcast_ref()) {
        return error.clone();
    }
    let cause = format!("the file cannot be read: {error}");
    let error = match error.kind() {
        NotFound => fatal(
            "the file has vanished before it was read to its end",
            "put it back where every peer sees it, then resume the pipeline",
        ),
        Unsupported => fatal(cause, "save it as CSV, JSON lines or text in UTF-8, plain or compressed with gzip"),
        InvalidData | InvalidInput | UnexpectedEof => {
            fatal(format!("the file is damaged or incomplete: {error}"), "replace it with a complete copy")
        }
        PermissionDenied | IsADirectory | NotADirectory | InvalidFilename => {
            fatal(cause, "check the path and its permissions")
        }
        _ => Error::new(ErrorKind::Unavailable, cause),
    };
    error.at(shown(path))
}

/// Why a file cannot be read any further. The reader adds the file's name.
pub(super) enum Stop {
    Io(io::Error),
    /// An error and its line.
    At(u64, Error),
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        Stop::Io(error)
    }
}

impl Stop {
    pub(super) fn in_file(self, path: &Path) -> Error {
        match self {
            Stop::Io(error) => io_error(path, &error),
            Stop::At(line, error) => error.at(format!("{}, line {line}", shown(path))),
        }
    }
}
