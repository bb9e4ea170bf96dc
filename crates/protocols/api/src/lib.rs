//! The gRPC services of `keystead.v1`, health, reflection and the HTTP endpoints, as thin adapters over a
//! [`GridService`].
//!
//! They translate client calls and streams to grid requests, and replies and errors back. They do no routing and keep
//! no state, and they bound the requests in flight per stream ([`Limits`]).

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]
#![allow(missing_docs, reason = "most public items serve only the crates above")]

mod access;
mod cluster;
mod details;
pub mod dev;
mod exchange;
mod guard;
mod health;
pub mod http;
mod in_flight;
mod in_process;
mod kv;
mod partitioning;
mod pipelines;
pub mod rest;
mod snapshots;
mod tasks;
mod trace;
mod transactions;
mod watch;

#[cfg(any(test, feature = "test-util"))]
pub mod testing;
#[cfg(test)]
mod tests;

use access::{Requester, UserEdge};
use axum::middleware::from_fn_with_state;
use grid_proto::keystead::v1;
use guard::Guard;
pub use in_process::InProcess;
use keystead_base::clock::{self, Instant};
use keystead_base::config::Limits;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, Op, Reply, Request};
use keystead_node::access::{Resource, Role};
use keystead_node::{GridService, StreamReply};
use keystead_runtime::PipelineService;
pub use keystead_wire as wire;
pub use keystead_wire::GRID_METADATA;
use pipelines::PipelineEdge;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tonic::service::Routes;
use v1::access_server::AccessServer;
use v1::cluster_server::ClusterServer;
use v1::kv_server::KvServer;
use v1::partitioning_server::PartitioningServer;
use v1::pipelines_server::PipelinesServer;
use v1::snapshots_server::SnapshotsServer;
use v1::tasks_server::TasksServer;
use v1::transactions_server::TransactionsServer;
use v1::watch_server::WatchServer;

/// How long after its deadline the edge times a request out itself, so that a hung request cannot occupy a stream's
/// capacity forever.
const DEADLINE_GRACE: Duration = Duration::from_millis(200);

/// Room for the most grants that one user can have, twice over.
const MAX_ACCESS_MESSAGE_BYTES: usize = 64 << 10;

/// State shared by the services: the grid and the limits.
#[derive(Clone)]
struct Edge {
    service: Arc<dyn GridService>,
    limits: Arc<Limits>,
    /// Permits for open streams, across all connections.
    streams: Arc<Semaphore>,
    /// On whose behalf [`Edge::execute`] and [`Edge::submit_here`] run.
    requester: Requester,
}

/// The roles that an operation needs. A task may touch any map, except that Redis commands stay in theirs.
fn needs(op: &Op) -> impl Iterator<Item = (Role, Resource<'_>)> {
    let role = |writes: bool| if writes { Role::Write } else { Role::Read };
    let items = match op {
        Op::Transaction(transaction) if transaction.task.is_none() => &transaction.items[..],
        _ => &[],
    };
    let whole = items.is_empty().then(|| (role(!op.is_read()), op.map().map_or(Resource::Grid, Resource::Map)));
    whole.into_iter().chain(items.iter().map(move |item| (role(item.action.writes()), Resource::Map(&item.map))))
}

impl Edge {
    /// This edge on behalf of a call's caller.
    fn serving<T>(&self, call: &tonic::Request<T>) -> Result<Edge, tonic::Status> {
        let (service, limits, streams) = (self.service.clone(), self.limits.clone(), self.streams.clone());
        Ok(Edge { service, limits, streams, requester: Requester::of(call)? })
    }

    /// Executes a request that came from a client.
    async fn execute(&self, mut request: Request) -> Result<Reply> {
        let lacking =
            Vec::from_iter(needs(&request.op).filter(|(role, resource)| !self.requester.allows(*role, *resource)));
        if !lacking.is_empty() {
            // The time that it takes to learn of a new grant counts against the deadline.
            let (began, most) = (Instant::now(), Duration::from_millis(request.deadline_ms.into()));
            let late = || Err(Error::new(Code::NotReady, "this peer could not check the caller's grants in time"));
            for (role, resource) in lacking {
                let required = self.requester.require(role, resource);
                clock::timeout_at(began + most, required).await.unwrap_or_else(|clock::Elapsed| late())?;
            }
            request.deadline_ms = (most.saturating_sub(began.elapsed()).as_millis() as u32).max(1);
        }
        let is_read = request.op.is_read();
        let deadline = Duration::from_millis(request.deadline_ms.into()) + DEADLINE_GRACE;
        match clock::timeout(deadline, self.service.execute(request, 0)).await {
            Ok(outcome) => outcome,
            Err(clock::Elapsed) if is_read => Err(Error::new(Code::DeadlineExceeded, "no answer within the deadline")),
            Err(clock::Elapsed) => Err(Error::new(Code::OutcomeUnknown, "no answer within the deadline")),
        }
    }

    /// Submits a stream's request directly to a local executor (the fast path) and returns its group.
    ///
    /// # Errors
    /// Returns the request if it cannot take the fast path.
    fn submit_here(&self, request: Request, reply: StreamReply) -> std::result::Result<GroupId, Box<Request>> {
        let is_allowed = needs(&request.op).all(|(role, resource)| self.requester.allows(role, resource));
        let refused = match is_allowed {
            true => match self.service.submit_here(request, reply) {
                Ok(group) => return Ok(group),
                Err(refused) => refused,
            },
            false => Box::new((request, reply)),
        };
        let (request, reply) = *refused;
        reply.withdraw();
        Err(Box::new(request))
    }

    /// Checks a response's size against the limit.
    fn check_answer(&self, bytes: usize) -> Result<()> {
        if bytes <= self.limits.max_answer_bytes {
            return Ok(());
        }
        let what = format!("the answer has {bytes} bytes; the limit is {}", self.limits.max_answer_bytes);
        Err(Error::new(Code::TooLarge, what)
            .remedy("request fewer keys at a time, or raise max_answer_bytes in the config"))
    }
}

/// The services that clients use: Kv, Tasks, Transactions, Cluster, health, reflection. A node adds its peer
/// service with [`Routes::add_service`] and serves the whole on one port.
///
/// # Errors
/// `Internal` when the embedded descriptors are not readable.
pub fn routes(service: Arc<dyn GridService>, limits: &Limits) -> Result<Routes> {
    assemble(service, None, Routes::default(), limits)
}

/// As [`routes`], with the `Pipelines` service and those in `more`.
pub fn routes_with_pipelines(
    service: Arc<dyn GridService>,
    pipelines: Arc<dyn PipelineService>,
    more: Routes,
    limits: &Limits,
) -> Result<Routes> {
    assemble(service, Some(pipelines), more, limits)
}

fn assemble(
    service: Arc<dyn GridService>,
    pipelines: Option<Arc<dyn PipelineService>>,
    more: Routes,
    limits: &Limits,
) -> Result<Routes> {
    let streams = Arc::new(Semaphore::new(limits.max_streams));
    let requester = Requester::nobody(service.access());
    let edge = Edge { service: service.clone(), limits: Arc::new(limits.clone()), streams, requester };
    let bytes = limits.max_message_bytes;
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(grid_proto::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let unreadable = |error| Error::internal(format!("the embedded descriptors are not readable: {error}"));
    let current = reflection().build_v1().map_err(unreadable)?;
    // Some clients, such as Python's reflection package, support only v1alpha.
    let older = reflection().build_v1alpha().map_err(unreadable)?;
    // Responses are bounded by the key and value limits, not by the message size.
    let kv = KvServer::new(edge.clone()).max_decoding_message_size(bytes).max_encoding_message_size(usize::MAX);
    let tasks = TasksServer::new(edge.clone()).max_decoding_message_size(bytes).max_encoding_message_size(usize::MAX);
    let watch = WatchServer::new(edge.clone()).max_decoding_message_size(bytes).max_encoding_message_size(usize::MAX);
    let transactions =
        TransactionsServer::new(edge.clone()).max_decoding_message_size(bytes).max_encoding_message_size(usize::MAX);
    let pipelines = pipelines.map(|service| PipelineEdge::new(edge.clone(), service));
    let partitioning = PartitioningServer::new(edge.clone()).max_decoding_message_size(bytes);
    let cluster = ClusterServer::new(edge).max_decoding_message_size(bytes).max_encoding_message_size(usize::MAX);
    let mut all = more
        .add_service(kv)
        .add_service(watch)
        .add_service(tasks)
        .add_service(transactions)
        .add_service(cluster)
        .add_service(partitioning)
        .add_service(health::server(service.clone(), pipelines.is_some()))
        .add_service(current)
        .add_service(older);
    if let Some(pipelines) = pipelines {
        let (snapshots, pipelines) = (SnapshotsServer::new(pipelines.clone()), PipelinesServer::new(pipelines));
        all = all.add_service(snapshots.max_decoding_message_size(bytes).max_encoding_message_size(usize::MAX));
        all = all.add_service(pipelines.max_decoding_message_size(bytes).max_encoding_message_size(usize::MAX));
    }
    if let Some(access) = service.access() {
        all = all.add_service(AccessServer::new(UserEdge(access)).max_decoding_message_size(MAX_ACCESS_MESSAGE_BYTES));
    }
    let guarded = from_fn_with_state(Guard::new(service, limits), guard::admit);
    Ok(all.into_axum_router().layer(guarded).into())
}
