//! Converts between the errors of operators and the grid's coded errors.

use keystead_base::error::{Code, Error};
use keystead_stream::ErrorKind;

/// User code may put anything into a message, and it ends up in the cluster metadata.
const MAX_TEXT: usize = 2_000;

pub(super) fn cut(text: &str) -> String {
    keystead_partition::compute::cut(text.to_owned(), MAX_TEXT)
}

/// An operator's error as a coded one.
pub(super) fn coded(error: &keystead_stream::Error) -> Error {
    const RESUME: &str = "correct the cause and run `keystead pipeline resume`";
    const OR_SKIP: &str = "correct the input or the code and run `keystead pipeline resume`, \
        or launch the pipeline with the error policy dead-letter";
    let (code, remedy) = match error.kind() {
        ErrorKind::Invalid => (Code::InvalidRequest, "correct the pipeline's arguments or definition"),
        ErrorKind::BadInput => (Code::TaskCodec, OR_SKIP),
        ErrorKind::Failed => (Code::TaskFailed, OR_SKIP),
        ErrorKind::Panicked => (Code::TaskPanicked, OR_SKIP),
        ErrorKind::TooLarge => (Code::TooLarge, OR_SKIP),
        ErrorKind::Unavailable => (Code::NotReady, "try again in a moment"),
        _ => (Code::TaskFailed, RESUME),
    };
    let remedy = if error.remedy().is_empty() { remedy } else { error.remedy() };
    Error::new(code, cut(error.cause())).at(cut(error.location())).remedy(cut(remedy))
}

/// Adds the stage to an error's location.
pub(super) fn in_stage(error: Error, uid: &str) -> Error {
    let place = if error.place.is_empty() { format!("stage {uid}") } else { format!("stage {uid}, {}", error.place) };
    error.at(place)
}

/// A failure of the grid under an operator. It is never the event's fault, so the step is retried.
pub(super) fn unavailable(error: Error) -> keystead_stream::Error {
    keystead_stream::Error::new(ErrorKind::Unavailable, error.brief())
}
