//! What the gRPC service and the embedded API ask of a peer about pipelines. Any peer answers for the whole grid.

use super::{BackupAction, BackupStatus, Checkpoints, SavepointInfo, SavepointStatus, SavepointWork};
use bytes::Bytes;
use keystead_base::error::Result;
use keystead_wire::report::{OutputPage, PipelineInfo, PipelineReport, StatePage};
use std::time::Duration;

/// The key of a state query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateKey {
    /// The key's encoded bytes.
    Bytes(Bytes),
    /// The key as a user types it; it is parsed by the state's key format.
    Text(String),
}

/// Numbered events for a push source.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Push {
    /// Names the client's sequence of events; 1 to 128 bytes.
    pub producer: String,
    /// The number of the first event. A producer counts from 0 without gaps.
    pub first: u64,
    /// The events, as JSON; at most 1 MiB together.
    pub events: Vec<Bytes>,
    /// Whether the source's input ends after these events.
    pub finish: bool,
}

/// Pipelines, as clients see them.
///
/// Every call is idempotent, so callers may retry it on any peer. Each retries internally through a failover until its
/// `timeout`. Errors reuse the general codes: `NoSuchJob` for an unknown pipeline, stage or state, `NoSuchTask` for
/// an unknown kind, `InvalidRequest` for wrong arguments, `ConditionFailed` for a name that is taken or a state that
/// does not allow the call.
#[async_trait::async_trait]
pub trait PipelineService: Send + Sync + 'static {
    /// The kinds of pipeline that this peer can launch.
    fn kinds(&self) -> Vec<String>;

    /// Launches a pipeline. The same name, kind and arguments again return the pipeline that exists.
    async fn launch(&self, name: &str, kind: &str, arguments: serde_json::Value) -> Result<PipelineInfo>;

    /// All pipelines, by name.
    async fn list(&self) -> Result<Vec<PipelineInfo>>;

    /// One pipeline with its figures.
    async fn show(&self, name: &str) -> Result<PipelineReport>;

    /// Stops processing and keeps everything.
    async fn pause(&self, name: &str) -> Result<PipelineInfo>;

    /// Continues a paused or failed pipeline.
    async fn resume(&self, name: &str) -> Result<PipelineInfo>;

    /// Removes a pipeline and deletes its state; what it wrote to maps and files stays. Returns what it was. A retry
    /// after success gets `NoSuchJob`.
    async fn cancel(&self, name: &str) -> Result<PipelineInfo>;

    /// One key's state, linearizable: a page with no entry or one. `state` is `uid/name`, or just the uid of a stage
    /// with one keyed state, or a state name that is unique in the pipeline.
    async fn get_state(&self, name: &str, state: &str, key: StateKey, timeout: Duration) -> Result<StatePage>;

    /// At most `limit` keys of a state, from a cursor on. Each entry is linearizable; the scan is not a snapshot.
    async fn scan_state(
        &self,
        name: &str,
        state: &str,
        cursor: Option<Bytes>,
        limit: usize,
        timeout: Duration,
    ) -> Result<StatePage>;

    /// Commits events to a push source, all or none, and returns the producer's next number. Events that it already
    /// has are skipped, so an empty push asks for that number. `ResendFrom` names the first missing number of a gap;
    /// `TaskCodec` names an event that cannot be read; backpressure ends in `Overloaded` after the timeout.
    async fn push(&self, name: &str, source: &str, push: Push, timeout: Duration) -> Result<u64>;

    /// About 1 MiB of a subscription's outputs after a token. Without one, an empty page whose token starts at the
    /// oldest unacknowledged output. Waits at most `wait` for the first. `Compacted` if outputs after the token were
    /// acknowledged already; `InvalidToken` for a token of another sink or launch.
    async fn poll(&self, name: &str, sink: &str, token: Option<Bytes>, wait: Duration) -> Result<OutputPage>;

    /// Deletes a subscription's outputs up to a token. Unacknowledged outputs cause backpressure.
    async fn acknowledge(&self, name: &str, sink: &str, token: Bytes, timeout: Duration) -> Result<()>;

    /// Begins work on a savepoint unless this peer knows its id, and waits at most `wait` for its end.
    async fn savepoint(&self, id: &str, work: SavepointWork, wait: Duration) -> Result<SavepointStatus>;

    /// As [`PipelineService::savepoint`], for a backup of the whole grid.
    async fn backup(&self, id: &str, action: BackupAction, url: &str, wait: Duration) -> Result<BackupStatus>;

    /// The savepoints and checkpoints in a directory, or in the default one.
    async fn savepoints(&self, directory: Option<&str>) -> Result<Vec<SavepointInfo>>;

    /// Sets or ends a pipeline's periodic checkpoints.
    async fn set_checkpoints(&self, name: &str, checkpoints: Option<Checkpoints>) -> Result<PipelineInfo>;
}
