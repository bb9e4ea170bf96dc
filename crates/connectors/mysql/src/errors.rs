//! Which of the server's errors are retried, and the remedies for the others.

use keystead_connectors::errors::printable;
use keystead_stream::{Error, ErrorKind};
use mysql_async::{DriverError, ServerError};

pub(crate) const CHECK_LOGIN: &str = "check the database, the user and the password";
pub(crate) const CORRECT_ROW: &str =
    "correct the table and resume the pipeline, or launch it from a savepoint with the error policy dead-letter";

pub(crate) fn fatal(cause: impl Into<String>, remedy: impl Into<String>) -> Error {
    Error::new(ErrorKind::Fatal, cause).with_remedy(remedy)
}

pub(crate) fn unavailable(cause: impl Into<String>) -> Error {
    Error::new(ErrorKind::Unavailable, cause)
}

pub(crate) fn malformed() -> Error {
    fatal("MySQL has sent a message that cannot be read", "connect to MySQL or MariaDB itself, without a proxy")
}

pub(crate) fn failed(error: mysql_async::Error) -> Error {
    let cause = format!("MySQL cannot be reached: {}", printable(&error.to_string(), 300));
    let lasts = match error {
        mysql_async::Error::Server(error) => return refused(&error),
        mysql_async::Error::Driver(DriverError::NoClientSslFlagFromServer) => true,
        _ => ["certificate", "plugin", "mysql_clear_password"].iter().any(|word| cause.contains(word)),
    };
    if lasts {
        fatal(cause, "check the URL, the user's authentication plugin and the certificates")
    } else {
        unavailable(cause)
    }
}

pub(crate) fn refused(error: &ServerError) -> Error {
    let cause = format!("MySQL reports {}: {}", error.code, printable(&error.message, 400));
    match error.code {
        1044 | 1045 | 1049 | 1698 | 1820 | 1862 => fatal(cause, CHECK_LOGIN),
        // A locked account, also after failed logins.
        3118 | 3955 | 4150 | 4151 if error.message.contains("locked") => fatal(cause, CHECK_LOGIN),
        // Too many connections, no space or memory, and a read-only server.
        1040 | 1203 | 1226 | 1021 | 1037 | 1041 | 1114 | 1135 | 1290 | 1792 | 1836 => unavailable(cause),
        // Locks, concurrent changes, failed commits, and sessions that were ended.
        1205 | 1020 | 1412 | 1180 | 1053 | 3024 | 3169 | 4031 => unavailable(cause),
        _ if matches!(error.state.get(..2), Some("08" | "40" | "70")) => unavailable(cause),
        _ if is_about_a_row(error) => fatal(cause, CORRECT_ROW),
        _ => fatal(cause, "change the table or the user's privileges, and resume the pipeline"),
    }
}

/// Whether a value causes an error: bad data, a constraint, a missing partition or a trigger's `SIGNAL`.
pub(crate) fn is_about_a_row(error: &ServerError) -> bool {
    matches!(error.state.get(..2), Some("22" | "23" | "45"))
        || matches!(error.code, 1118 | 1265 | 1366 | 1526 | 1644 | 3819)
        || is_incomparable(error)
}

/// Whether a column was compared with a text or date that it cannot hold.
pub(crate) fn is_incomparable(error: &ServerError) -> bool {
    matches!(error.code, 1267 | 1525 | 3854 | 3988)
}
