//! The server behind `--http`: probes, metrics, the console's files and the REST API.
//!
//! An operation converts JSON to a call of this peer's gRPC services, made in process with the caller attached, so
//! both protocols share their access checks, audit records and limits. Nothing here retries: the router deduplicates
//! its own retries of a write. `crates/protocols/web/openapi.json` describes the operations.

mod apps;
mod call;
mod cluster;
mod front;
#[cfg(test)]
mod fuzz;
mod maps;
mod pipelines;
mod reply;
mod savepoints;
mod server;
mod session;
mod sql;
mod tables;
mod tasks;
mod transactions;
mod values;

use call::Call;
use keystead_base::clock::Instant;
use keystead_net::Acceptor;
use keystead_node::Node;
use keystead_node::access::Caller;
use keystead_web::guard::Hosts;
use keystead_web::routes::Operation;
use keystead_web::sessions::Sessions;
use parking_lot::Mutex;
use reply::Reply;
pub use server::serve;
use std::sync::Arc;
use tonic::service::Routes;

/// What all HTTP connections of a peer share.
pub struct Site {
    node: Arc<Node>,
    /// The peer's gRPC services.
    services: Routes,
    acceptor: Acceptor,
    hosts: Hosts,
    sessions: Mutex<Sessions<Caller>>,
    /// The origin of the sessions' times.
    started: Instant,
}

impl Site {
    pub fn new(node: Arc<Node>, services: Routes, acceptor: Acceptor, hosts: Hosts) -> Self {
        let (services, sessions) = (services.prepare(), Mutex::default());
        Site { node, services, acceptor, hosts, sessions, started: Instant::now() }
    }
}

async fn run(operation: Operation, call: &Call) -> Reply {
    // Boxed, so that a request's future is as large as its own operation and not as the largest.
    let work: futures::future::BoxFuture<'_, Reply> = match operation {
        Operation::GetDescription => return Ok(reply::content("application/json", keystead_web::OPENAPI)),
        Operation::GetSession => return session::show(call),
        Operation::LogOut => return session::log_out(call),
        Operation::LogIn => Box::pin(session::log_in(call)),
        Operation::ListMembers => Box::pin(cluster::members(call)),
        Operation::RemoveMember => Box::pin(cluster::remove_member(call)),
        Operation::DrainMember => Box::pin(cluster::drain_member(call)),
        Operation::ListPartitions => Box::pin(cluster::partitions(call)),
        Operation::GetRebalance => Box::pin(cluster::rebalance(call)),
        Operation::PauseRebalance => Box::pin(cluster::pause_rebalance(call)),
        Operation::ResumeRebalance => Box::pin(cluster::resume_rebalance(call)),
        Operation::GetDoctor => Box::pin(cluster::doctor(call)),
        Operation::GetStats => Box::pin(cluster::stats(call)),
        Operation::ListMaps => Box::pin(maps::list(call)),
        Operation::GetMap => Box::pin(maps::show(call)),
        Operation::CreateMap => Box::pin(maps::create(call)),
        Operation::DropMap => Box::pin(maps::remove(call)),
        Operation::ScanEntries => Box::pin(maps::scan(call)),
        Operation::GetEntry => Box::pin(maps::get(call)),
        Operation::PutEntry => Box::pin(maps::put(call)),
        Operation::DeleteEntry => Box::pin(maps::delete(call)),
        Operation::IncrementEntry => Box::pin(maps::increment(call)),
        Operation::ListTasks => Box::pin(tasks::list(call)),
        Operation::RunTask => Box::pin(tasks::run(call)),
        Operation::ScatterTask => Box::pin(tasks::scatter(call)),
        Operation::StartJob => Box::pin(tasks::start_job(call)),
        Operation::ListJobs => Box::pin(tasks::jobs(call)),
        Operation::GetJob => Box::pin(tasks::job(call)),
        Operation::CancelJob => Box::pin(tasks::cancel_job(call)),
        Operation::ListPipelines => Box::pin(pipelines::list(call)),
        Operation::GetPipeline => Box::pin(pipelines::show(call)),
        Operation::LaunchPipeline => Box::pin(pipelines::launch(call)),
        Operation::CancelPipeline => Box::pin(pipelines::cancel(call)),
        Operation::PausePipeline => Box::pin(pipelines::pause(call)),
        Operation::ResumePipeline => Box::pin(pipelines::resume(call)),
        Operation::PushEvents => Box::pin(pipelines::push(call)),
        Operation::ScanState => Box::pin(pipelines::scan_state(call)),
        Operation::GetState => Box::pin(pipelines::get_state(call)),
        Operation::CreateSavepoint => Box::pin(savepoints::create(call)),
        Operation::ListSavepoints => Box::pin(savepoints::list(call)),
        Operation::GetSavepoint => Box::pin(savepoints::show(call)),
        Operation::DisposeSavepoint => Box::pin(savepoints::dispose(call)),
        Operation::RestoreSavepoint => Box::pin(savepoints::restore(call)),
        Operation::RunSql => Box::pin(sql::run(call)),
        Operation::PushRows => Box::pin(tables::push(call)),
        Operation::GetChanges => Box::pin(tables::changes(call)),
        Operation::CommitTransaction => Box::pin(transactions::commit(call)),
        Operation::ListApps => Box::pin(apps::list(call)),
        Operation::GetAppLogs => Box::pin(apps::logs(call)),
    };
    work.await
}
