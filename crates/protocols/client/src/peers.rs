//! Connections to peers, shared by streams and unary calls.

use super::config::ClientConfig;
use super::core::Peer;
use super::driver::RoutingView;
use super::retry;
use super::security::{Dialer, is_refusal};
use grid_proto::keystead::v1;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use keystead_base::flow::Backoff;
use keystead_base::types::{GridId, HybridTime};
use keystead_wire::report::PlacementTable;
use keystead_wire::{GRID_METADATA, LocalPeer};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use v1::apps_client::AppsClient;
use v1::cluster_client::ClusterClient;
use v1::partitioning_client::PartitioningClient;
use v1::transactions_client::TransactionsClient;

/// The maximum duration of one `Cluster` call to a peer.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout for one peer when `further` peers remain to be tried: a hung peer leaves at least half of the remaining
/// time for the next.
pub(super) fn share(deadline: Instant, further: usize) -> Duration {
    let left = deadline.saturating_duration_since(Instant::now());
    if further == 0 { left } else { left / 2 }
}

/// The metadata of each request.
#[derive(Clone, Debug)]
pub(super) struct CallMetadata {
    /// The client's grid id, once known. A dead peer's address may since have been reused by another grid, whose peer
    /// then rejects the request instead of executing it.
    grid: Arc<OnceLock<MetadataValue<Ascii>>>,
    authorization: Option<MetadataValue<Ascii>>,
}

impl Interceptor for CallMetadata {
    fn call(&mut self, mut request: tonic::Request<()>) -> Result<tonic::Request<()>, tonic::Status> {
        if let Some(grid) = self.grid.get() {
            request.metadata_mut().insert(GRID_METADATA, grid.clone());
        }
        if let Some(authorization) = &self.authorization {
            request.metadata_mut().insert("authorization", authorization.clone());
        }
        Ok(request)
    }
}

/// A connection that adds the grid id and the credentials to each request.
pub(super) type GridChannel = InterceptedService<Channel, CallMetadata>;

/// Converts a status to an error. A peer of another grid counts as unreachable.
pub(super) fn error_of(status: &tonic::Status) -> Error {
    let error = keystead_wire::error_from_status(status);
    if error.code == Code::ForeignGrid {
        return Error { code: Code::PeerUnreachable, ..error };
    }
    error
}

/// Whether a stream was rejected for its grid id or its credentials, in which case nothing on it was executed.
pub(super) fn is_rejected(status: &tonic::Status) -> bool {
    let error = keystead_wire::error_from_status(status);
    error.code == Code::ForeignGrid || is_refusal(&error)
}

/// Connections by address, opened on first use.
pub(super) struct Peers {
    dialer: Dialer,
    routing_view: Arc<RwLock<RoutingView>>,
    backoff: Backoff,
    max_message_bytes: usize,
    channels: Mutex<BTreeMap<Peer, Channel>>,
    metadata: CallMetadata,
    /// The peer in this process, if the client is its embedded one.
    in_process: Option<Arc<dyn LocalPeer>>,
}

impl Peers {
    pub(super) fn new(
        dialer: Dialer,
        routing_view: Arc<RwLock<RoutingView>>,
        authorization: Option<MetadataValue<Ascii>>,
        config: &ClientConfig,
        in_process: Option<Arc<dyn LocalPeer>>,
    ) -> Self {
        let channels = Mutex::new(BTreeMap::new());
        Peers {
            dialer,
            routing_view,
            // Zero would stay zero however often it is doubled.
            backoff: Backoff::new(config.backoff_min.max(Duration::from_millis(1)), config.backoff_max),
            max_message_bytes: config.max_message_bytes,
            channels,
            metadata: CallMetadata { grid: Arc::default(), authorization },
            in_process,
        }
    }

    /// The endpoints, followed by the other peers that lead a partition.
    pub(super) fn known(&self) -> Vec<Peer> {
        self.routing_view.read().peers.clone()
    }

    /// The pauses between the attempts of one call.
    pub(super) fn backoff(&self) -> Backoff {
        self.backoff
    }

    /// The peer's services if it runs in this process.
    pub(super) fn in_process(&self, peer: &Peer) -> Option<&dyn LocalPeer> {
        self.in_process.as_deref().filter(|local| local.address() == &**peer)
    }

    /// Binds the client to a grid, so that only its peers accept requests. Only the first call has an effect.
    pub(super) fn bind_to_grid(&self, grid: GridId) {
        if grid != GridId::default()
            && let Ok(name) = grid.to_string().parse()
        {
            // A client never changes its grid.
            drop(self.metadata.grid.set(name));
        }
    }

    /// The connection to a peer.
    pub(super) async fn channel(&self, peer: &Peer) -> Result<Channel> {
        if let Some(channel) = self.channels.lock().get(peer) {
            return Ok(channel.clone());
        }
        let channel = self.dialer.channel(peer, self.metadata.authorization.is_some()).await?;
        Ok(self.channels.lock().entry(peer.clone()).or_insert(channel).clone())
    }

    async fn line(&self, peer: &Peer) -> Result<GridChannel> {
        Ok(InterceptedService::new(self.channel(peer).await?, self.metadata.clone()))
    }

    /// Refuses a peer to which a password or token would travel over the network in plaintext.
    pub(super) fn check_confidential(&self, peer: &Peer) -> Result<()> {
        self.dialer.check_confidential(peer)
    }

    /// Drops the cached connection to a peer; the next request reconnects.
    pub(super) fn forget(&self, peer: &Peer) {
        self.channels.lock().remove(peer);
    }

    pub(super) fn forget_if_unreachable(&self, peer: &Peer, error: &Error) {
        if error.code == Code::PeerUnreachable {
            self.forget(peer);
        }
    }

    pub(super) async fn kv(&self, peer: &Peer) -> Result<v1::kv_client::KvClient<GridChannel>> {
        let client = v1::kv_client::KvClient::new(self.line(peer).await?);
        Ok(client.max_decoding_message_size(self.max_message_bytes).max_encoding_message_size(usize::MAX))
    }

    pub(super) async fn tasks(&self, peer: &Peer) -> Result<v1::tasks_client::TasksClient<GridChannel>> {
        let client = v1::tasks_client::TasksClient::new(self.line(peer).await?);
        Ok(client.max_decoding_message_size(self.max_message_bytes).max_encoding_message_size(usize::MAX))
    }

    pub(super) async fn transactions(&self, peer: &Peer) -> Result<TransactionsClient<GridChannel>> {
        let client = TransactionsClient::new(self.line(peer).await?);
        Ok(client.max_decoding_message_size(self.max_message_bytes).max_encoding_message_size(usize::MAX))
    }

    pub(super) async fn watch(&self, peer: &Peer) -> Result<v1::watch_client::WatchClient<GridChannel>> {
        let client = v1::watch_client::WatchClient::new(self.line(peer).await?);
        Ok(client.max_decoding_message_size(self.max_message_bytes).max_encoding_message_size(usize::MAX))
    }

    pub(super) async fn snapshots(&self, peer: &Peer) -> Result<v1::snapshots_client::SnapshotsClient<GridChannel>> {
        let client = v1::snapshots_client::SnapshotsClient::new(self.line(peer).await?);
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

    pub(super) async fn tables(&self, peer: &Peer) -> Result<v1::tables_client::TablesClient<GridChannel>> {
        Ok(v1::tables_client::TablesClient::new(self.line(peer).await?).max_encoding_message_size(usize::MAX))
    }

    pub(super) async fn access(&self, peer: &Peer) -> Result<v1::access_client::AccessClient<GridChannel>> {
        let client = v1::access_client::AccessClient::new(self.line(peer).await?);
        Ok(client.max_decoding_message_size(self.max_message_bytes))
    }

    pub(super) async fn cluster(&self, peer: &Peer) -> Result<ClusterClient<GridChannel>> {
        Ok(ClusterClient::new(self.line(peer).await?).max_decoding_message_size(self.max_message_bytes))
    }

    pub(super) async fn apps(&self, peer: &Peer) -> Result<AppsClient<GridChannel>> {
        Ok(AppsClient::new(self.line(peer).await?).max_decoding_message_size(self.max_message_bytes))
    }

    pub(super) async fn partitioning(&self, peer: &Peer) -> Result<PartitioningClient<GridChannel>> {
        Ok(PartitioningClient::new(self.line(peer).await?))
    }

    /// One call to a peer's `Cluster` service, within this time and [`CALL_TIMEOUT`].
    async fn ask<T, F>(
        &self,
        peer: &Peer,
        within: Duration,
        call: impl FnOnce(ClusterClient<GridChannel>) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let asked = async {
            let answer = call(self.cluster(peer).await?).await.map_err(|status| error_of(&status))?;
            Ok(answer.into_inner())
        };
        let outcome = retry::within(peer, within.min(CALL_TIMEOUT), asked).await;
        outcome.inspect_err(|error| self.forget_if_unreachable(peer, error))
    }

    pub(super) async fn placement(&self, peer: &Peer, within: Duration) -> Result<PlacementTable> {
        let ask =
            |mut client: ClusterClient<GridChannel>| async move { client.placement(v1::PlacementRequest {}).await };
        self.ask(peer, within, ask).await.and_then(keystead_wire::placement_from_wire)
    }

    pub(super) async fn time(&self, peer: &Peer, within: Duration) -> Result<HybridTime> {
        let ask = |mut client: ClusterClient<GridChannel>| async move { client.time(v1::TimeRequest {}).await };
        self.ask(peer, within, ask).await.map(|reply| HybridTime(reply.time))
    }
}
