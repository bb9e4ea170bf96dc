//! Why a caller is refused, and the errors that say so.

use super::{Caller, Denial, DenialKind, Resource, Role};
use keystead_base::error::{Code, Error};
use keystead_security::access::{Problem, ProblemKind};
use keystead_wire::LOGIN_FAILED;

const RATE_LIMITED: &str = "too many failed logins";
const NEW_TOKEN: &str = "get a new one with `keystead token create`";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    NotKnown,
    NoUsersYet,
    NoCredentials,
    WrongToken,
    RevokedToken,
    ExpiredToken,
    WrongPassword,
    PasswordChanged,
    RateLimited { wait_ms: u64, is_token: bool },
    NoGrant,
}

impl Refusal {
    pub(super) fn denial(self, caller: &Caller, need: Option<(Role, Resource<'_>)>) -> Denial {
        match self {
            Refusal::NotKnown => {
                Error::new(Code::NotReady, "this peer is starting or cut off, and does not know the users yet").into()
            }
            Refusal::NoUsersYet => unauthenticated(
                "the grid has no users yet, and until then accepts only loopback and peer certificates",
                "run `keystead user create NAME --grant admin` on a peer's machine",
            ),
            Refusal::NoCredentials => unauthenticated(
                "the grid has users, and the request has no credentials",
                "pass a token (KEYSTEAD_TOKEN, --token-file) or a user and password (--user)",
            ),
            Refusal::WrongToken => unauthenticated(
                "the token is wrong",
                "check that it is complete, of this grid, and that its user exists",
            ),
            Refusal::RevokedToken => unauthenticated("the token was revoked", NEW_TOKEN),
            Refusal::ExpiredToken => unauthenticated("the token has expired", NEW_TOKEN),
            Refusal::WrongPassword => unauthenticated("the user or password is wrong", "check both"),
            Refusal::PasswordChanged => unauthenticated("the password was changed or the user deleted", "log in again"),
            Refusal::RateLimited { wait_ms, is_token: false } => failed_login(
                DenialKind::RateLimited,
                &format!("{RATE_LIMITED} from this address"),
                &format!("try again in {} s, or use a token", wait_ms.div_ceil(1_000)),
            ),
            Refusal::RateLimited { is_token: true, .. } => failed_login(
                DenialKind::RateLimited,
                &format!("{RATE_LIMITED} from this address, and the token is wrong"),
                "use a valid token, which is accepted at once",
            ),
            Refusal::NoGrant => {
                no_grant(caller.name().unwrap_or_default(), need.unwrap_or((Role::Read, Resource::Any)))
            }
        }
    }
}

fn no_grant(user: &str, (role, resource): (Role, Resource<'_>)) -> Denial {
    let (lacks, grant) = match resource {
        Resource::Any => (format!("has the role {role} on nothing"), format!("{role}:map:NAME")),
        Resource::Grid => (format!("lacks the grant {role} on the whole grid"), role.to_string()),
        named => {
            // Some protocols check a name before they validate it.
            let grant: String = format!("{role}:{named}").escape_debug().take(160).collect();
            (format!("lacks the grant {grant}"), grant)
        }
    };
    let error = Error::new(Code::Unauthorized, format!("permission denied: the user {user} {lacks}"))
        .remedy(format!("an admin can add it: `keystead user grant {user} {grant}`"));
    Denial::new(DenialKind::Forbidden, error)
}

fn failed_login(kind: DenialKind, why: &str, remedy: &str) -> Denial {
    Denial::new(kind, Error::new(Code::Unauthorized, format!("{LOGIN_FAILED}{why}")).remedy(remedy))
}

pub(super) fn unauthenticated(why: &str, remedy: &str) -> Denial {
    failed_login(DenialKind::Unauthenticated, why, remedy)
}

/// Gives a problem its error code.
pub fn coded(problem: Problem) -> Error {
    let code = match problem.kind {
        ProblemKind::Invalid => Code::InvalidRequest,
        ProblemKind::NotFound => Code::NoSuchKey,
        ProblemKind::Conflict => Code::ConditionFailed,
        ProblemKind::Limit => Code::TooLarge,
        ProblemKind::Internal => Code::Internal,
    };
    Error::new(code, problem.cause).remedy(problem.remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_refusal_has_its_kind_and_keeps_its_grpc_status_as_a_plain_error() {
        use DenialKind::{Failed, Forbidden, RateLimited, Unauthenticated};
        let cases = [
            (Refusal::NotKnown, Failed),
            (Refusal::NoUsersYet, Unauthenticated),
            (Refusal::NoCredentials, Unauthenticated),
            (Refusal::WrongToken, Unauthenticated),
            (Refusal::RevokedToken, Unauthenticated),
            (Refusal::ExpiredToken, Unauthenticated),
            (Refusal::WrongPassword, Unauthenticated),
            (Refusal::PasswordChanged, Unauthenticated),
            (Refusal::RateLimited { wait_ms: 1, is_token: false }, RateLimited),
            (Refusal::RateLimited { wait_ms: 1, is_token: true }, RateLimited),
            (Refusal::NoGrant, Forbidden),
        ];
        for (refusal, kind) in cases {
            let denial = refusal.denial(&Caller::internal(), None);
            assert_eq!(denial.kind, kind, "{refusal:?}");
            let plain = keystead_wire::status(&denial.error).code();
            let failed_login = keystead_wire::failed_login_status(&denial.error).code();
            assert_eq!(plain == failed_login, denial.is_failed_login(), "{refusal:?}");
        }
    }
}
