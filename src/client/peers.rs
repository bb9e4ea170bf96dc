//! Connections to peers, shared by streams and unary calls.

use super::config::ClientConfig;
use super::core::Peer;
use crate::api::{GRID_METADATA, InProcess};
use crate::clock::{self, Instant};
use crate::error::{Code, Error, Result};
use crate::net::Network;
use crate::net::grpc::{self, GrpcConfig};
use crate::node::PlacementTable;
use crate::types::{GridId, HybridTime};
use grid_proto::keystead::v1;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use v1::cluster_client::ClusterClient;

/// The maximum duration of one `Cluster` call to a peer.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout for one peer when `further` peers remain to be tried: a hung peer leaves at least half of the remaining
/// time for the next.
pub(super) fn share(deadline: Instant, further: usize) -> Duration {
    let left = deadline.saturating_duration_since(Instant::now());
    if further == 0 { left } else { left / 2 }
}

/// Adds the client's grid id, once known, to each request. A dead peer's address may since have been reused by another
/// grid, whose peer then rejects the request instead of executing it.
#[derive(Clone, Debug, Default)]
pub(super) struct GridIdInterceptor(Arc<OnceLock<MetadataValue<Ascii>>>);

impl Interceptor for GridIdInterceptor {
    fn call(&mut self, mut request: tonic::Request<()>) -> Result<tonic::Request<()>, tonic::Status> {
        if let Some(grid) = self.0.get() {
            request.metadata_mut().insert(GRID_METADATA, grid.clone());
        }
        Ok(request)
    }
}

/// A connection that adds the grid id to each request.
pub(super) type GridChannel = InterceptedService<Channel, GridIdInterceptor>;

/// Converts a status to an error. A peer of another grid counts as unreachable.
pub(super) fn error_of(status: &tonic::Status) -> Error {
    let error = crate::api::wire::error_from_status(status);
    if error.code == Code::ForeignGrid {
        return Error { code: Code::PeerUnreachable, ..error };
    }
    error
}

/// Whether a peer of another grid rejected the call, in which case nothing was executed.
pub(super) fn is_foreign(status: &tonic::Status) -> bool {
    crate::api::wire::error_from_status(status).code == Code::ForeignGrid
}

/// Connections by address, opened on first use.
pub(super) struct Peers {
    network: Arc<dyn Network>,
    grpc: GrpcConfig,
    max_message_bytes: usize,
    channels: Mutex<BTreeMap<Peer, Channel>>,
    grid_id: GridIdInterceptor,
    /// The peer in this process, if the client is its embedded one.
    in_process: Option<Arc<InProcess>>,
}

impl Peers {
    pub(super) fn new(network: Arc<dyn Network>, config: &ClientConfig, in_process: Option<Arc<InProcess>>) -> Self {
        let grpc = GrpcConfig { keepalive: config.keepalive, ..GrpcConfig::default() };
        let channels = Mutex::new(BTreeMap::new());
        Peers {
            network,
            grpc,
            max_message_bytes: config.max_message_bytes,
            channels,
            grid_id: GridIdInterceptor::default(),
            in_process,
        }
    }

    /// The peer's services if it runs in this process.
    pub(super) fn in_process(&self, peer: &Peer) -> Option<&InProcess> {
        self.in_process.as_deref().filter(|local| local.address() == &**peer)
    }

    /// Binds the client to a grid, so that only its peers accept requests. Only the first call has an effect.
    pub(super) fn bind_to_grid(&self, grid: GridId) {
        if grid != GridId::default()
            && let Ok(name) = grid.to_string().parse()
        {
            // A client never changes its grid.
            drop(self.grid_id.0.set(name));
        }
    }

    fn channels(&self) -> std::sync::MutexGuard<'_, BTreeMap<Peer, Channel>> {
        self.channels.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The connection to a peer.
    pub(super) async fn channel(&self, peer: &Peer) -> Result<Channel> {
        if let Some(channel) = self.channels().get(peer) {
            return Ok(channel.clone());
        }
        let channel = grpc::channel(self.network.clone(), peer, &self.grpc).await?;
        Ok(self.channels().entry(peer.clone()).or_insert(channel).clone())
    }

    async fn line(&self, peer: &Peer) -> Result<GridChannel> {
        Ok(InterceptedService::new(self.channel(peer).await?, self.grid_id.clone()))
    }

    /// Drops the cached connection to a peer; the next request reconnects.
    pub(super) fn forget(&self, peer: &Peer) {
        self.channels().remove(peer);
    }

    pub(super) async fn kv(&self, peer: &Peer) -> Result<v1::kv_client::KvClient<GridChannel>> {
        let client = v1::kv_client::KvClient::new(self.line(peer).await?);
        Ok(client.max_decoding_message_size(self.max_message_bytes).max_encoding_message_size(usize::MAX))
    }

    pub(super) async fn tasks(&self, peer: &Peer) -> Result<v1::tasks_client::TasksClient<GridChannel>> {
        let client = v1::tasks_client::TasksClient::new(self.line(peer).await?);
        Ok(client.max_decoding_message_size(self.max_message_bytes).max_encoding_message_size(usize::MAX))
    }

    pub(super) async fn watch(&self, peer: &Peer) -> Result<v1::watch_client::WatchClient<GridChannel>> {
        let client = v1::watch_client::WatchClient::new(self.line(peer).await?);
        Ok(client.max_decoding_message_size(self.max_message_bytes).max_encoding_message_size(usize::MAX))
    }

    pub(super) async fn pipelines(&self, peer: &Peer) -> Result<v1::pipelines_client::PipelinesClient<GridChannel>> {
        let client = v1::pipelines_client::PipelinesClient::new(self.line(peer).await?);
        Ok(client.max_decoding_message_size(self.max_message_bytes).max_encoding_message_size(usize::MAX))
    }

    /// The `Sql` service of a peer.
    pub(super) async fn sql(&self, peer: &Peer) -> Result<v1::sql_client::SqlClient<GridChannel>> {
        let client = v1::sql_client::SqlClient::new(self.line(peer).await?);
        Ok(client.max_decoding_message_size(self.max_message_bytes).max_encoding_message_size(usize::MAX))
    }

    /// One call to a peer's `Cluster` service, within this time and [`CALL_TIMEOUT`].
    pub(super) async fn cluster<T, F>(
        &self,
        peer: &Peer,
        within: Duration,
        call: impl FnOnce(ClusterClient<GridChannel>) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let asked = async {
            let client = ClusterClient::new(self.line(peer).await?);
            let client = client.max_decoding_message_size(self.max_message_bytes);
            let answer = call(client).await.map_err(|status| error_of(&status))?;
            Ok(answer.into_inner())
        };
        let outcome = match clock::timeout(within.min(CALL_TIMEOUT), asked).await {
            Ok(outcome) => outcome,
            Err(clock::Elapsed) => Err(Error::new(Code::PeerUnreachable, "no answer in time").at(&**peer)),
        };
        if outcome.as_ref().is_err_and(|error| error.code == Code::PeerUnreachable) {
            self.forget(peer);
        }
        outcome
    }

    pub(super) async fn placement(&self, peer: &Peer, within: Duration) -> Result<PlacementTable> {
        let ask =
            |mut client: ClusterClient<GridChannel>| async move { client.placement(v1::PlacementRequest {}).await };
        self.cluster(peer, within, ask).await.and_then(crate::api::wire::placement_from_wire)
    }

    pub(super) async fn time(&self, peer: &Peer, within: Duration) -> Result<HybridTime> {
        let ask = |mut client: ClusterClient<GridChannel>| async move { client.time(v1::TimeRequest {}).await };
        self.cluster(peer, within, ask).await.map(|reply| HybridTime(reply.time))
    }
}
