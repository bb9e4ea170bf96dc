//! Who is behind a Redis connection, and what it may do with the map of Redis's keys.

use crate::access::{self, Access, Caller, Credentials, Denial, DenialKind, Origin, Resource};
use keystead_base::error::Code;
use keystead_base::types::redis;
use keystead_net::Remote;
use keystead_partition::executor::redis::error_text;
use keystead_resp::session::{Denied, Role};
use std::sync::Arc;

const KEYS: Resource<'static> = Resource::Map(redis::MAP);

pub(super) struct Login {
    access: Arc<Access>,
    origin: Origin,
    caller: Caller,
}

fn role_of(role: Role) -> access::Role {
    match role {
        Role::Read => access::Role::Read,
        Role::Write => access::Role::Write,
        Role::Admin => access::Role::Admin,
    }
}

fn denied(Denial { kind, error }: Denial) -> Denied {
    match kind {
        DenialKind::Forbidden => Denied::Role,
        DenialKind::Unauthenticated => Denied::Credentials,
        // Clients know this word, and try again.
        DenialKind::Failed if error.code == Code::NotReady => Denied::Other(format!("LOADING {}", error.what)),
        DenialKind::RateLimited | DenialKind::Failed => Denied::Other(error_text(&error)),
    }
}

impl Login {
    pub(super) fn new(access: Arc<Access>, remote: Remote) -> Self {
        let origin = Origin { protocol: "redis", remote };
        Login { access, caller: Caller::anonymous(origin.clone()), origin }
    }

    pub(super) fn check(&self, role: Role) -> Result<(), Denied> {
        self.access.check(&self.caller, role_of(role), KEYS).map_err(denied)
    }

    pub(super) fn allows(&self, role: Role) -> bool {
        self.access.allows(&self.caller, role_of(role), KEYS)
    }

    /// Completes when the role is lost.
    pub(super) async fn revoked(&self, role: Role) {
        self.access.revoked(&self.caller, role_of(role), KEYS).await;
    }

    /// Whether the connection has no credentials that give it anything.
    pub(super) fn is_needed(&self) -> bool {
        !self.access.allows(&self.caller, access::Role::Read, Resource::Any)
    }

    pub(super) fn user(&self) -> Option<&str> {
        self.caller.name()
    }

    pub(super) async fn log_in(&mut self, user: &str, secret: &str) -> Result<(), Denied> {
        let credentials = Credentials::Password { user: user.to_owned(), password: secret.to_owned() };
        let caller = self.access.authenticate(credentials, self.origin.clone()).await.map_err(denied)?;
        // A grid without users ignores credentials, but Redis says so.
        if self.access.accounts().is_none() {
            return Err(Denied::NoUsers);
        }
        self.caller = caller;
        Ok(())
    }

    pub(super) fn log_out(&mut self) {
        self.caller = Caller::anonymous(self.origin.clone());
    }

    pub(super) fn audit(&self, action: &str) {
        self.access.audit(&self.caller, action, &KEYS.to_string(), Ok(()));
    }
}
