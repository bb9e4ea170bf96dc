//! The error of a login or an access check.

use keystead_base::error::Error;

/// Why a caller was not let in. Each protocol has its own answer for each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DenialKind {
    /// The credentials are missing or not valid.
    Unauthenticated,
    /// The caller's address has failed to log in too often.
    RateLimited,
    /// The credentials are valid, and a grant is missing.
    Forbidden,
    /// No decision was made, for example because the peer is starting. The error's code says why.
    Failed,
}

/// An [`Error`] with its [`DenialKind`]. Every refusal has the code `Unauthorized`, because the codes are released and
/// cannot grow, so the error alone does not tell them apart.
#[derive(Clone, Debug)]
pub struct Denial {
    pub kind: DenialKind,
    pub error: Box<Error>,
}

impl Denial {
    pub(super) fn new(kind: DenialKind, error: Error) -> Self {
        Denial { kind, error: Box::new(error) }
    }

    /// Whether the caller has not proved who it is.
    pub fn is_failed_login(&self) -> bool {
        matches!(self.kind, DenialKind::Unauthenticated | DenialKind::RateLimited)
    }

    /// Replaces the error's remedy.
    #[must_use]
    pub fn remedy(self, remedy: &str) -> Self {
        Denial::new(self.kind, self.error.remedy(remedy))
    }
}

impl From<Error> for Denial {
    fn from(error: Error) -> Self {
        Denial::new(DenialKind::Failed, error)
    }
}

impl From<Denial> for Error {
    fn from(denial: Denial) -> Self {
        *denial.error
    }
}
