//! What SQL needs from the peer that it runs on.

use super::Result;
use bytes::Bytes;
use keystead_sql_tables::store::Slots;
use keystead_sql_types::data::{Column, Row};
use keystead_stream::KeyFormat;
use keystead_stream::engine::MapCodec;
use keystead_stream::engine::savepoint::Metadata;
use std::collections::BTreeMap;

/// The tables of the schema `system`.
pub const SYSTEM_TABLES: [&str; 4] = ["maps", "members", "partitions", "pipelines"];

/// Keyed entries that a query can read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// A map.
    Map(String),
    /// A pipeline, and one of its keyed states.
    State(String, String),
}

/// An entry of a [`Source`].
#[derive(Clone, Debug)]
pub struct Entry {
    /// The key's bytes.
    pub key: Bytes,
    /// The value's codec.
    pub codec: MapCodec,
    /// The value's bytes.
    pub value: Bytes,
}

/// A page of a [`Source`]. It may be empty although more follow.
#[derive(Clone, Debug)]
pub struct Entries {
    /// How the keys are read.
    pub key_format: KeyFormat,
    /// The entries.
    pub entries: Vec<Entry>,
    /// The cursor of the next page.
    pub next: Option<Bytes>,
}

/// A map of the grid.
#[derive(Clone, Debug)]
pub struct MapInfo {
    /// Its name.
    pub name: String,
    /// The codec of its values.
    pub codec: MapCodec,
}

/// A pipeline of the kind `sql`.
#[derive(Clone, Debug)]
pub struct Job {
    /// Its name.
    pub name: String,
    /// `running`, `paused`, `failed` or `finished`.
    pub state: &'static str,
    /// When it was launched, in Unix milliseconds.
    pub launched_ms: u64,
    /// Why it failed.
    pub error: Option<String>,
}

/// A page of a pipeline's subscription.
#[derive(Clone, Debug)]
pub struct Outputs {
    /// The outputs.
    pub payloads: Vec<Bytes>,
    /// Continues after them.
    pub token: Bytes,
    /// Whether the pipeline has finished and no output follows.
    pub is_last: bool,
}

/// Keeps a temporary pipeline alive. The grid cancels it when the lease is dropped or its peer dies.
pub struct Lease {
    /// Names the peer in the pipeline's arguments.
    pub owner: String,
    /// Ends the lease when it is dropped.
    pub guard: Box<dyn Send + Sync>,
}

/// The grid, as a peer offers it. Calls come from SQL's own threads, and retry through a failover.
#[async_trait::async_trait]
pub trait Host: Send + Sync + 'static {
    /// The wall clock, in Unix milliseconds.
    fn now_ms(&self) -> u64;

    /// 64 random bits.
    fn random(&self) -> u64;

    /// The stored catalogue: each object's definition by its name, with every change that preceded the call.
    async fn objects(&self) -> Result<BTreeMap<String, String>>;

    /// Replaces, creates or deletes a definition, provided that it is still `old`.
    async fn replace_object(&self, name: &str, old: Option<&str>, new: Option<&str>) -> Result<()>;

    /// Without it, tables are written only by pipelines.
    fn store(&self) -> Option<&dyn super::Store> {
        None
    }

    /// Launches a pipeline of the kind `sql`, with empty state.
    async fn launch(&self, name: &str, arguments: serde_json::Value) -> Result<()>;

    /// Launches a pipeline that runs a graph algorithm.
    async fn launch_graph(&self, _name: &str, _arguments: serde_json::Value) -> Result<()> {
        Err(super::Error::invalid("this host runs no graph algorithms", ""))
    }

    /// Pushes events, numbered from `first`, to a source. Waits while the pipeline is behind, and fails with its error.
    async fn feed(&self, _name: &str, _source: &str, _first: u64, _events: Vec<Bytes>, _is_last: bool) -> Result<()> {
        Err(super::Error::invalid("this host cannot push rows to a pipeline", ""))
    }

    /// Launches a pipeline of the kind `sql` from a savepoint. With `is_lenient` the savepoint may hold state that the pipeline does not have.
    async fn restore(&self, name: &str, arguments: serde_json::Value, savepoint: &str, is_lenient: bool) -> Result<()>;

    /// The metadata of a savepoint. Without it, `EXPLAIN` lists no state and a new materialized view is not filled.
    async fn saved(&self, _savepoint: &str) -> Result<Option<Metadata>> {
        Ok(None)
    }

    /// The arguments of the pipeline with this name, as of the last [`Host::objects`].
    fn job_arguments(&self, _name: &str) -> Option<serde_json::Value> {
        None
    }

    /// A lease for a temporary pipeline that is about to be launched.
    fn lease(&self, name: &str) -> Result<Lease>;

    /// The pipelines of the kind `sql`, by name.
    async fn jobs(&self) -> Result<Vec<Job>>;

    /// Waits until a pipeline has finished. Fails with the pipeline's error.
    async fn finished(&self, name: &str) -> Result<()>;

    /// Removes a pipeline and its state, if it exists.
    async fn cancel(&self, name: &str) -> Result<()>;

    /// As [`Host::cancel`], and returns warnings. With `keeps_saved`, the replication slots of its savepoint stay.
    async fn remove(&self, name: &str, _keeps_saved: bool) -> Result<Vec<String>> {
        self.cancel(name).await.map(|()| Vec::new())
    }

    /// Writes a savepoint below a directory, by default the peers' own, and returns its path. With `stop` the pipeline
    /// is then removed, and has processed nothing after the savepoint.
    async fn savepoint(&self, name: &str, directory: Option<&str>, stop: bool) -> Result<String>;

    /// The outputs of a subscription after a token, or none after a short wait. Fails with the pipeline's error.
    async fn poll(&self, name: &str, sink: &str, token: Option<Bytes>) -> Result<Outputs>;

    /// Deletes a subscription's outputs up to a token.
    async fn acknowledge(&self, name: &str, sink: &str, token: Bytes) -> Result<()>;

    /// The maps, by name.
    async fn maps(&self) -> Result<Vec<MapInfo>>;

    /// Drops a map, if it exists.
    async fn drop_map(&self, name: &str) -> Result<()>;

    /// One entry, from the one partition that holds it.
    async fn get(&self, source: &Source, key: Bytes) -> Result<Option<Entry>>;

    /// At most `limit` entries from a cursor on.
    async fn scan(&self, source: &Source, cursor: Option<Bytes>, limit: usize) -> Result<Entries>;

    /// The partitions.
    fn partitions(&self) -> Result<Vec<Slots>>;

    /// Runs a [`Step`](crate::batch::Step) on a partition's leader from a cursor on. Returns its output and the cursor
    /// of the next step.
    async fn step(&self, partition: Slots, fragment: Bytes, cursor: Option<Bytes>) -> Result<(Bytes, Option<Bytes>)>;

    /// The columns and rows of one of the [`SYSTEM_TABLES`].
    async fn system_table(&self, name: &str) -> Result<(Vec<Column>, Vec<Row>)>;
}
