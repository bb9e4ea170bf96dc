//! The standard gRPC health service: serving while the peer is ready.

use keystead_base::clock;
use keystead_node::GridService;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

/// How often a health watch polls the peer's readiness.
const WATCH_PERIOD: Duration = Duration::from_millis(500);

/// The service names that can be checked; the empty name means the whole peer.
const KNOWN: [&str; 7] = [
    "",
    "keystead.v1.Kv",
    "keystead.v1.Transactions",
    "keystead.v1.Watch",
    "keystead.v1.Tasks",
    "keystead.v1.Cluster",
    "keystead.v1.Partitioning",
];

pub(super) struct ReadyHealth {
    service: Arc<dyn GridService>,
    has_pipelines: bool,
}

pub(super) fn server(service: Arc<dyn GridService>, has_pipelines: bool) -> HealthServer<ReadyHealth> {
    // Anyone may call it, and a request holds only a service's name.
    HealthServer::new(ReadyHealth { service, has_pipelines }).max_decoding_message_size(4 << 10)
}

fn current(service: &Arc<dyn GridService>) -> HealthCheckResponse {
    let status = if service.ready().is_ok() { ServingStatus::Serving } else { ServingStatus::NotServing };
    HealthCheckResponse { status: status.into() }
}

impl ReadyHealth {
    fn knows(&self, name: &str) -> bool {
        KNOWN.contains(&name)
            || self.has_pipelines
                && (matches!(name, "keystead.v1.Pipelines" | "keystead.v1.Workers" | "keystead.v1.Apps")
                    || cfg!(feature = "sql") && matches!(name, "keystead.v1.Sql" | "keystead.v1.Tables"))
    }
}

#[tonic::async_trait]
impl Health for ReadyHealth {
    type WatchStream = ReceiverStream<Result<HealthCheckResponse, Status>>;

    async fn check(&self, request: Request<HealthCheckRequest>) -> Result<Response<HealthCheckResponse>, Status> {
        if !self.knows(&request.get_ref().service) {
            return Err(Status::not_found("there is no such service"));
        }
        Ok(Response::new(current(&self.service)))
    }

    async fn watch(&self, request: Request<HealthCheckRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let (sender, receiver) = mpsc::channel(1);
        let service = self.service.clone();
        let known = self.knows(&request.get_ref().service);
        let stopping = service.stopping();
        clock::spawn(async move {
            let mut told = None;
            loop {
                let unknown = HealthCheckResponse { status: ServingStatus::ServiceUnknown.into() };
                let now = if known { current(&service) } else { unknown };
                if told.as_ref() != Some(&now) {
                    if sender.send(Ok(now)).await.is_err() {
                        return;
                    }
                    told = Some(now);
                }
                tokio::select! {
                    biased;
                    () = sender.closed() => return,
                    () = stopping.cancelled() => return,
                    () = clock::sleep(WATCH_PERIOD) => {}
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}
