//! The embedding API: a peer inside the user's process. [`Grid::builder`] collects settings and tasks, wires up the
//! node, its services and HTTP, and returns a handle for creating clients and shutting down.

mod audit;
mod builder;
mod http;
mod listeners;
#[cfg(not(feature = "sql"))]
mod no_sql;
mod secrets;
#[cfg(feature = "sql")]
pub mod sql;
mod tls;
mod workers;

pub use builder::GridBuilder;
#[cfg(not(feature = "sql"))]
use no_sql as sql;

use crate::client::{
    Client, ClientBuilder, ClientConfig, Codec, MapKey, RunningPipeline, SqlResult, SqlSession, TypedMap, TypedOptions,
    WatchBuilder,
};
use crate::compute;
use crate::config::Listeners;
use crate::error::Result;
use crate::types::PartitionId;
use bytes::Bytes;
use keystead_api::InProcess;
use keystead_node::{Ended, GridService, LocalEntry, Node, Ports};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;

/// How long a shutdown waits for the last replies to embedded calls.
const LAST_REPLIES: Duration = Duration::from_secs(3);

/// A running embedded peer.
pub struct Grid {
    node: Arc<Node>,
    ports: Ports,
    http: Option<String>,
    /// The bound addresses of the Postgres and Redis protocols.
    listeners: Listeners,
    /// Stops those and HTTP.
    stop_listeners: CancellationToken,
    sql: sql::Sql,
    /// The client behind maps and tasks, connected when it is first used.
    own_client: OnceCell<Client>,
    /// How that client reaches this peer.
    in_process: Arc<InProcess>,
    /// Kept so that a temporary data directory lives as long as the peer.
    _directory: Option<tempfile::TempDir>,
}

impl Grid {
    /// Returns a builder for a peer.
    pub fn builder() -> GridBuilder {
        GridBuilder::default()
    }

    /// Where clients and peers reach the peer.
    pub fn address(&self) -> &str {
        self.node.address()
    }

    /// The address of `/healthz`, `/readyz` and `/metrics`, if enabled.
    pub fn http_address(&self) -> Option<&str> {
        self.http.as_deref()
    }

    /// The peer itself.
    #[doc(hidden)]
    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }

    /// Waits until the peer is ready to serve requests.
    ///
    /// # Errors
    /// `NotReady` with the reason, on timeout.
    pub async fn wait_ready(&self, at_most: Duration) -> Result<()> {
        self.node.wait_ready(at_most).await
    }

    /// Connects a client to this grid, using this peer as its first endpoint. It has the role admin.
    ///
    /// # Errors
    /// `RemoteCallInTask` inside a task handler; any connection error.
    pub async fn client(&self) -> Result<Client> {
        compute::refuse_inside_task("connecting a client")?;
        self.client_builder().connect(vec![self.address().to_owned()]).await
    }

    fn client_builder(&self) -> ClientBuilder {
        // The peer's own token keeps the embedding program's rights once the grid has users.
        let options = crate::client::ConnectOptions::new().allow_plaintext();
        Client::builder()
            .options(self.node.access.own_token().into_iter().fold(options, |options, token| options.token(token)))
            .config(ClientConfig::default())
            .network(self.ports.network.clone())
            .random(self.ports.random.clone())
    }

    async fn own_client(&self) -> Result<&Client> {
        compute::refuse_inside_task("a request to the grid")?;
        let connect =
            || self.client_builder().in_process(self.in_process.clone()).connect(vec![self.address().to_owned()]);
        self.own_client.get_or_try_init(connect).await
    }

    /// A map of typed keys and values; created if there is none.
    ///
    /// # Errors
    /// As [`TypedMap::open`] and [`Grid::client`].
    pub async fn map<K, V>(&self, name: &str) -> Result<TypedMap<K, V>>
    where
        K: MapKey + ?Sized,
        V: Serialize + DeserializeOwned,
    {
        TypedMap::open(self.own_client().await?.clone(), name).await
    }

    /// A map of typed keys and values with another codec, a schema version, or options.
    ///
    /// # Errors
    /// As [`TypedMap::open_with`] and [`Grid::client`].
    pub async fn map_with<K, V, C>(&self, name: &str, options: TypedOptions) -> Result<TypedMap<K, V, C>>
    where
        K: MapKey + ?Sized,
        C: Codec<V>,
    {
        TypedMap::open_with(self.own_client().await?.clone(), name, options).await
    }

    /// Reads an entry from this peer's replica of a replicated map, once the replica has reached revision `at_least` (0
    /// does not wait). The result includes the replica's revision.
    ///
    /// # Errors
    /// `NoSuchMap`, `NoLocalCopy`, `DeadlineExceeded`.
    pub async fn get_local(
        &self,
        map: &str,
        key: impl AsRef<[u8]>,
        at_least: u64,
        at_most: Duration,
    ) -> Result<LocalEntry> {
        self.node.get_local(map, Bytes::copy_from_slice(key.as_ref()), at_least, at_most).await
    }

    /// Follows a map's changes, through this peer first.
    ///
    /// # Errors
    /// As [`Grid::client`].
    pub async fn watch(&self, map: &str) -> Result<WatchBuilder> {
        Ok(self.own_client().await?.watch(map))
    }

    /// Runs a task on the leader of its key's partition.
    ///
    /// # Errors
    /// As [`Client::submit`] and [`Grid::client`].
    pub async fn submit<In, Out>(&self, name: &str, key: impl AsRef<[u8]>, input: &In) -> Result<Out>
    where
        In: Serialize,
        Out: DeserializeOwned,
    {
        self.own_client().await?.submit(name, key, input).await
    }

    /// Runs a partition task exactly once on every partition, even if peers fail.
    ///
    /// # Errors
    /// As [`Client::broadcast_typed`] and [`Grid::client`].
    pub async fn broadcast<In, Out>(&self, name: &str, input: &In) -> Result<Vec<(PartitionId, Out)>>
    where
        In: Serialize,
        Out: DeserializeOwned,
    {
        self.own_client().await?.broadcast_typed(name, input).await
    }

    /// Runs a scatter: a step on every partition, reduced to one result.
    ///
    /// # Errors
    /// As [`Client::scatter_typed`] and [`Grid::client`].
    pub async fn scatter<In: Serialize, Out: DeserializeOwned>(&self, name: &str, input: &In) -> Result<Out> {
        self.own_client().await?.scatter_typed(name, input).await
    }

    /// Runs a background task on the leader of its key's partition and waits for it to finish.
    ///
    /// # Errors
    /// As [`Client::run_job`] and [`Grid::client`].
    pub async fn run_job<In, Out>(&self, name: &str, key: impl AsRef<[u8]>, input: &In, time: Duration) -> Result<Out>
    where
        In: Serialize,
        Out: DeserializeOwned,
    {
        self.own_client().await?.run_job(name, key, input, time).await
    }

    /// Launches a pipeline that is named after its kind. Launching is idempotent, so every peer may do it.
    ///
    /// # Errors
    /// As [`Grid::launch_as`].
    pub async fn launch(&self, kind: &str, arguments: &(impl Serialize + ?Sized)) -> Result<RunningPipeline> {
        self.launch_as(kind, kind, arguments).await
    }

    /// Launches a pipeline under a name of its own.
    ///
    /// # Errors
    /// As [`Pipelines::launch_as`](crate::client::Pipelines::launch_as) and [`Grid::client`].
    pub async fn launch_as(
        &self,
        name: &str,
        kind: &str,
        arguments: &(impl Serialize + ?Sized),
    ) -> Result<RunningPipeline> {
        self.own_client().await?.pipelines().launch_as(name, kind, arguments).await
    }

    /// A pipeline that has been launched.
    ///
    /// # Errors
    /// `NoSuchJob` if there is none of this name; as [`Grid::client`].
    pub async fn pipeline(&self, name: &str) -> Result<RunningPipeline> {
        let pipeline = self.own_client().await?.pipelines().get(name);
        pipeline.info().await?;
        Ok(pipeline)
    }

    /// Runs SQL statements in a session of their own, and returns the result of the last.
    ///
    /// # Errors
    /// As [`SqlSession::execute`] and [`Grid::client`].
    pub async fn sql(&self, script: &str) -> Result<SqlResult> {
        self.own_client().await?.sql(script).await
    }

    /// A SQL session, for parameters, and for settings and temporary objects that outlast one script.
    ///
    /// # Errors
    /// As [`Grid::client`].
    pub async fn sql_session(&self) -> Result<SqlSession> {
        Ok(self.own_client().await?.sql_session())
    }

    /// Waits until the peer stops, because of a failure or [`Grid::shutdown`].
    pub async fn ended(&self) -> Ended {
        self.node.ended().await
    }

    /// Transfers this peer's leaderships and stops cleanly.
    pub async fn shutdown(self) {
        self.node.shutdown().await;
        self.in_process.drained(LAST_REPLIES).await;
        self.stop_listeners.cancel();
    }
}
