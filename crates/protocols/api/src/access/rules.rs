//! The rule of each gRPC method. It is applied before the request's message is read, and a method without one is
//! closed.

use super::{PROTOCOL, Requester};
use crate::kv;
use http::request::Parts;
use keystead_base::error::{Code, Error, Result};
use keystead_net::Remote;
use keystead_node::access::{Access, Caller, Credentials, Denial, Origin, Resource, Role};
use std::sync::Arc;

#[derive(Clone, Copy)]
enum Rule {
    /// Valid credentials.
    Login,
    /// Valid credentials here; the service checks the map or pipeline that the message names.
    Named,
    /// As `Named`, for a stream of requests. It opens on a starting peer, where each request is refused by itself.
    Exchange,
    /// Any grant.
    Any,
    /// A grant on the whole grid.
    Grid(Role),
    /// See [`Access::permit_recovery`].
    Recovery,
}

/// A method's rule, and its action in the audit log.
fn rule(path: &str) -> Option<(Rule, &'static str)> {
    use Role::{Admin, Read, Write};
    use Rule::{Any, Exchange, Grid, Login, Named, Recovery};
    if let "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
    | "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo" = path
    {
        return Some((Login, "reflection"));
    }
    let method = path.strip_prefix("/keystead.v1.")?;
    if let Some(action) = method.strip_prefix("Kv/").and_then(kv::unary_action) {
        return Some((Named, action));
    }
    Some(match method {
        "Kv/Exchange" => (Exchange, "map.access"),
        "Transactions/Exchange" => (Exchange, "transaction"),
        "Transactions/Commit" => (Named, "transaction"),
        "Watch/GetLocal" | "Snapshots/Scan" => (Named, "map.read"),
        "Watch/Watch" => (Named, "map.watch"),

        // User code may touch any map, and a job's input and result may come from any.
        "Tasks/Exchange" => (Exchange, "task.run"),
        "Tasks/Submit" => (Named, "task.run"),
        "Tasks/Broadcast" | "Tasks/Scatter" | "Tasks/StartJob" => (Grid(Write), "task.run"),
        "Tasks/Cancel" | "Tasks/CancelJob" => (Grid(Write), "task.cancel"),
        "Tasks/GetJob" | "Tasks/ListJobs" => (Grid(Read), "job.read"),
        "Tasks/List" => (Any, "task.list"),

        // Every client needs these two to connect.
        "Cluster/Time" | "Cluster/Placement" => (Login, "grid.connect"),
        "Cluster/Members" | "Cluster/Partitions" | "Cluster/Explain" => (Any, "grid.inspect"),
        "Cluster/Rebalance" | "Cluster/PlanRebalance" => (Any, "grid.inspect"),
        "Cluster/Maps" => (Any, "map.list"),
        // Its report names hot keys of any map.
        "Cluster/Doctor" => (Grid(Read), "grid.doctor"),
        "Cluster/CreateMap" => (Named, "map.create"),
        "Cluster/DropMap" => (Named, "map.drop"),
        "Cluster/RemoveMember" => (Grid(Admin), "member.remove"),
        "Cluster/DrainMember" => (Grid(Admin), "member.drain"),
        "Cluster/PauseRebalance" => (Grid(Admin), "rebalance.pause"),
        "Partitioning/Show" => (Any, "grid.inspect"),
        "Partitioning/Set" => (Grid(Admin), "grid.repartition"),
        "Cluster/Recover" => (Recovery, "grid.recover"),

        "Pipelines/List" => (Any, "pipeline.list"),
        "Pipelines/Show" | "Pipelines/GetState" | "Pipelines/ScanState" => (Named, "pipeline.read"),
        "Pipelines/Subscribe" => (Named, "pipeline.subscribe"),
        "Pipelines/Push" | "Pipelines/Acknowledge" => (Named, "pipeline.write"),
        "Pipelines/Launch" => (Named, "pipeline.launch"),
        "Pipelines/Pause" => (Named, "pipeline.pause"),
        "Pipelines/Resume" => (Named, "pipeline.resume"),
        "Pipelines/Cancel" => (Named, "pipeline.cancel"),
        "Pipelines/SetCheckpoints" => (Named, "pipeline.checkpoints"),
        "Pipelines/CreateSavepoint" => (Named, "savepoint.create"),
        // These name a place in a store, which may hold the state of any pipeline.
        "Pipelines/RestoreSavepoint" => (Grid(Admin), "savepoint.restore"),
        "Pipelines/DisposeSavepoint" => (Grid(Admin), "savepoint.dispose"),
        "Pipelines/ShowSavepoint" | "Pipelines/ListSavepoints" => (Grid(Admin), "savepoint.read"),
        "Pipelines/Backup" | "Snapshots/Backup" => (Grid(Admin), "backup"),

        // A worker sees and writes any map for its callers.
        "Workers/Serve" => (Grid(Admin), "app.serve"),
        "Apps/Deploy" => (Grid(Admin), "app.deploy"),
        "Apps/Activate" => (Grid(Admin), "app.activate"),
        "Apps/Remove" => (Grid(Admin), "app.remove"),
        "Apps/List" => (Grid(Read), "app.list"),

        "Sql/Execute" | "Sql/Ping" => (Named, "sql"),
        "Tables/Push" => (Named, "table.push"),

        "Access/WhoAmI" => (Login, "user.whoami"),
        "Access/CreateUser" => (Grid(Admin), "user.create"),
        "Access/ListUsers" => (Grid(Admin), "user.list"),
        "Access/DeleteUser" => (Grid(Admin), "user.delete"),
        "Access/ChangeGrants" => (Grid(Admin), "user.grant"),
        "Access/SetPassword" => (Named, "user.password"),
        "Access/CreateToken" => (Named, "token.create"),
        "Access/ListTokens" => (Named, "token.list"),
        "Access/RevokeToken" => (Named, "token.revoke"),
        _ => return None,
    })
}

/// Identifies the caller, applies the method's rule, and puts the caller into the request's extensions.
///
/// # Errors
/// Those of [`Access::authenticate`] and [`Access::check`].
pub(crate) async fn admit(access: Option<&Arc<Access>>, request: &mut Parts) -> Result<(), Denial> {
    let path = request.uri.path();
    if let "/grpc.health.v1.Health/Check" | "/grpc.health.v1.Health/Watch" = path {
        return Ok(());
    }
    let Some(access) = access else {
        request.extensions.insert(Caller::internal());
        request.extensions.insert(Requester::internal());
        return Ok(());
    };
    let rule = rule(path);
    // The REST API calls the services in this process, for a caller that it has identified.
    let caller = match request.extensions.get::<Caller>().cloned() {
        Some(caller) => caller,
        None => {
            let remote = request.extensions.get::<Remote>().cloned().unwrap_or_default();
            let origin = Origin { protocol: PROTOCOL, remote };
            let header = request.headers.get(http::header::AUTHORIZATION).map(|header| header.as_bytes());
            let credentials = match Credentials::from_authorization(header) {
                Ok(credentials) => credentials,
                // A grid without users ignores the header, which may be meant for a proxy.
                Err(_) if !access.requires_login(&origin) => Credentials::None,
                Err(denial) => {
                    access.audit(&Caller::anonymous(origin), "login", "grid", Err(&denial.error));
                    return Err(denial);
                }
            };
            access.authenticate(credentials, origin).await?
        }
    };
    let caller = caller.doing(rule.map_or("unknown", |(_, action)| action));
    match rule.map(|(rule, _)| rule) {
        Some(Rule::Exchange) if !access.is_known() => {}
        Some(Rule::Login | Rule::Named | Rule::Exchange) => access.check_login(&caller)?,
        Some(Rule::Any) => access.permit(&caller, Role::Read, Resource::Any).await?,
        Some(Rule::Grid(role)) => access.permit(&caller, role, Resource::Grid).await?,
        Some(Rule::Recovery) => access.permit_recovery(&caller).await?,
        None => {
            access.check_login(&caller)?;
            if access.accounts().is_some() {
                return Err(Error::new(Code::ProtocolMismatch, "this peer has no such method")
                    .remedy("check the method's name, or upgrade the peer")
                    .into());
            }
        }
    }
    request.extensions.insert(caller.clone());
    request.extensions.insert(Requester { access: Some(access.clone()), caller });
    Ok(())
}
