//! Converts between the errors of statements and the grid's coded errors.

use keystead_base::error::{Code, Error, Retry};
use keystead_sql::session;
use keystead_sql_tables::store;
use keystead_stream::ErrorKind;

const _: () = assert!(
    Code::ConditionFailed as u16 == store::UNIQUE_VIOLATION
        && Code::NoSuchMap as u16 == store::NO_SUCH_MAP
        && Code::ResendFrom as u16 == store::RESEND_FROM
        && Code::Compacted as u16 == store::COMPACTED
        && Code::InvalidToken as u16 == store::INVALID_TOKEN
);

/// An error may quote a statement or a row, and must fit into a gRPC header.
const MAX_TEXT: usize = 1_000;

/// A statement's error as a coded one.
pub(crate) fn coded(error: session::Error) -> Error {
    let code = error.code.and_then(Code::from_number).unwrap_or(match error.kind {
        ErrorKind::Invalid => Code::InvalidRequest,
        ErrorKind::BadInput => Code::ValueMismatch,
        ErrorKind::TooLarge => Code::TooLarge,
        ErrorKind::Unavailable => Code::Overloaded,
        ErrorKind::Panicked => Code::TaskPanicked,
        _ => Code::TaskFailed,
    });
    let cut = |text| keystead_partition::compute::cut(text, MAX_TEXT);
    let remedy = if error.remedy.is_empty() { "correct the statement or its input".to_owned() } else { error.remedy };
    Error::new(code, cut(error.cause)).at(cut(error.location)).remedy(cut(remedy))
}

/// The grid's error as a statement's.
pub(super) fn of_statement(mut error: Error) -> session::Error {
    // `ShuttingDown` says that nothing was done, which a failed read cannot promise for its statement or script.
    // Other peers may also still apply an abandoned write.
    if error.code == Code::ShuttingDown {
        error = Error::new(Code::OutcomeUnknown, "the peer is shutting down, and changes may have been applied")
            .remedy("run a query again on another peer; check the effects of other statements before repeating them");
    }
    let kind = match error.code {
        code if code.retry() != Retry::Never => ErrorKind::Unavailable,
        Code::TooLarge => ErrorKind::TooLarge,
        Code::TaskFailed | Code::TaskCodec | Code::ValueMismatch => ErrorKind::Failed,
        Code::Internal | Code::TaskPanicked => ErrorKind::Fatal,
        _ => ErrorKind::Invalid,
    };
    session::Error {
        kind,
        code: Some(error.code as u16),
        cause: error.what,
        location: error.place,
        remedy: error.remedy,
    }
}
