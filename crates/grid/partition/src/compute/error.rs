//! Errors of task handlers.

use keystead_base::error::{Code, Error};
use std::fmt;

/// A handler's error: an application error, or a grid error that it propagates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskError {
    /// An application error. The caller receives it as `TaskFailed`.
    Failed {
        /// A code of the user's choice.
        code: String,
        /// What happened.
        message: String,
    },
    /// A grid error, propagated with its code.
    Grid(Error),
}

impl TaskError {
    /// Creates an application error.
    pub fn new(code: impl Into<String>, message: impl Into<String>) -> Self {
        TaskError::Failed { code: code.into(), message: message.into() }
    }

    /// Converts to the error that the caller receives, which names the task.
    pub(super) fn into_error(self, task: &str) -> Error {
        let error = match self {
            TaskError::Failed { code, message } => Error::new(Code::TaskFailed, format!("{code}: {message}")),
            TaskError::Grid(error) => error,
        };
        if error.place.is_empty() { error.at(format!("task {task}")) } else { error }
    }
}

impl From<Error> for TaskError {
    fn from(error: Error) -> Self {
        TaskError::Grid(error)
    }
}

impl fmt::Display for TaskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TaskError::Failed { code, message } => write!(f, "{code}: {message}"),
            TaskError::Grid(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for TaskError {}
