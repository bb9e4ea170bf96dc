//! What goes into the audit log.

use super::caller::Identity;
use super::{Access, Caller, Parts};
use keystead_base::clock::{ThreadKind, run_on};
use keystead_base::error::{Code, Error};
use keystead_security::access::{AuditEvent, AuditLog, Outcome};

pub(super) fn default_log(parts: &Parts) -> AuditLog {
    let clock = parts.clock.clone();
    AuditLog::new(parts.data.join("audit.log"), move || clock.unix_ms())
}

impl Access {
    fn chosen_log(&self) -> Option<&AuditLog> {
        self.options.get()?.audit_log.as_ref()
    }

    fn audit_log(&self) -> &AuditLog {
        self.chosen_log().unwrap_or(&self.default_audit_log)
    }

    /// Records an administrative action. A grid without users does so only if it was given a file. `resource` must
    /// hold no secret.
    pub fn audit(&self, caller: &Caller, action: &str, resource: &str, outcome: Result<(), &Error>) {
        if self.chosen_log().is_some() || self.accounts().is_some() {
            self.record(caller, caller.name(), action, resource, outcome);
        }
    }

    pub(super) fn record(
        &self,
        caller: &Caller,
        user: Option<&str>,
        action: &str,
        resource: &str,
        outcome: Result<(), &Error>,
    ) {
        // No user's name has parentheses.
        let user = user.or(match caller.identity() {
            Identity::Certificate => Some("(peer certificate)"),
            Identity::Internal | Identity::Peer(_) => Some("(embedding program)"),
            _ => None,
        });
        self.audit_log().record(AuditEvent {
            user: user.map(str::to_owned),
            token: caller.token_id().map(str::to_owned),
            address: caller.origin().remote.address.clone(),
            protocol: caller.origin().protocol,
            action: action.to_owned(),
            resource: resource.to_owned(),
            outcome: match outcome {
                Ok(()) => Outcome::Ok,
                Err(error) if error.code == Code::Unauthorized => Outcome::Refused,
                Err(_) => Outcome::Failed,
            },
            reason: outcome.err().map(|error| error.what.clone()),
        });
    }

    /// Writes out the audit log before the peer stops.
    pub(crate) async fn flush_audit_log(self: &std::sync::Arc<Self>) {
        if self.audit_log().is_used() {
            let access = self.clone();
            // The job reports its own failure.
            drop(run_on(&self.parts.threads, ThreadKind::Backend, move || access.audit_log().flush()).await);
        }
    }
}
