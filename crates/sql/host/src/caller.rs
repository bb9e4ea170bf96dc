//! Answers SQL's questions about its caller with the peer's access check.

use super::errors::{coded, of_statement};
use keystead_base::error::Code;
use keystead_node::access::{self, Access, Caller};
use keystead_sql::session::{self, Resource, Role};
use std::sync::Arc;

const _: () = assert!(Code::Unauthorized as u16 == session::ACCESS_DENIED);

struct SqlCaller {
    access: Arc<Access>,
    caller: Caller,
}

/// A caller as the SQL engine takes it.
pub(crate) fn sql_caller(access: Arc<Access>, caller: Caller) -> Arc<dyn session::Caller> {
    Arc::new(SqlCaller { access, caller: caller.doing("sql") })
}

fn role_of(role: Role) -> access::Role {
    match role {
        Role::Read => access::Role::Read,
        Role::Write => access::Role::Write,
        Role::Admin => access::Role::Admin,
    }
}

fn resource_of(resource: &Resource) -> access::Resource<'_> {
    match resource {
        Resource::Any => access::Resource::Any,
        Resource::Grid => access::Resource::Grid,
        Resource::Map(name) => access::Resource::Map(name),
        Resource::Pipeline(name) => access::Resource::Pipeline(name),
    }
}

#[async_trait::async_trait]
impl session::Caller for SqlCaller {
    fn check(&self, role: Role, resource: &Resource) -> session::Result<()> {
        self.access
            .check(&self.caller, role_of(role), resource_of(resource))
            .map_err(|denial| of_statement(denial.into()))
    }

    fn allows(&self, role: Role, resource: &Resource) -> bool {
        self.access.allows(&self.caller, role_of(role), resource_of(resource))
    }

    async fn revoked(&self) -> session::Error {
        of_statement(self.access.revoked(&self.caller, access::Role::Read, access::Resource::Any).await)
    }

    fn audit(&self, action: &str, resource: &str, outcome: Result<(), &session::Error>) {
        let error = outcome.err().cloned().map(coded);
        self.access.audit(&self.caller, action, resource, error.as_ref().map_or(Ok(()), Err));
    }
}
