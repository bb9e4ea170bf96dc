//! The client on a secured grid: TLS, credentials, and the management of users and tokens.

mod dialer;
mod options;
mod users;

pub(super) use dialer::Dialer;
pub use options::ConnectOptions;
pub use users::{Identity, NewToken, TokenInfo, UserInfo, Users};

use keystead_base::error::{Code, Error};

/// Whether the caller's credentials or TLS settings were refused. A retry would fail too, and would count as another
/// failed login.
pub(super) fn is_refusal(error: &Error) -> bool {
    matches!(error.code, Code::Unauthorized | Code::PublicAddress)
}

/// Whether a request that failed with this error may have been executed.
pub(super) fn is_uncertain(error: &Error) -> bool {
    matches!(error.code, Code::PeerUnreachable | Code::DeadlineExceeded | Code::OutcomeUnknown)
}
