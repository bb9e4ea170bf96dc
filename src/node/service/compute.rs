//! The service interface for user code that is not routed by a key: broadcasts, scatters, job tasks and cancellations.

use crate::error::{Error, Result};
use crate::types::{JobId, JobInfo, PartitionId, Served, SessionStamp, TaskPayload};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

/// A request to run a partition task on all partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broadcast {
    /// The task's registered name.
    pub name: String,
    /// The input of each partition's handler.
    pub payload: TaskPayload,
    /// The id by which it can be cancelled; 0 if it will not be.
    pub id: u64,
    /// Makes the task run once per partition, however often and through whichever peers the request is sent. Without a
    /// stamp, the coordinating peer's retries are deduplicated but the client's are not.
    pub stamp: Option<SessionStamp>,
    /// Time left until the deadline, in milliseconds.
    pub deadline_ms: u32,
}

/// One partition's response to a broadcast.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionAnswer {
    /// The partition.
    pub partition: PartitionId,
    /// Number of partitions that have responded so far, including this one.
    pub done: u32,
    /// Total number of partitions.
    pub of: u32,
    /// The handler's result, or the reason it did not run.
    pub outcome: Result<TaskPayload>,
    /// Where the task ran, if it did.
    pub served: Option<Served>,
}

/// How many peers a cancellation reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CancelReport {
    /// Number of peers that recorded the cancellation.
    pub told: u32,
    /// Number of peers that could not be reached.
    pub unreachable: u32,
}

/// A request to run a scatter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scatter {
    /// The registered name.
    pub name: String,
    /// The input of every step.
    pub payload: TaskPayload,
    /// The id by which it can be cancelled; 0 if it will not be.
    pub id: u64,
    /// Whether to accept a result that omits failed partitions.
    pub partial: bool,
    /// Return the peers' partial results instead of the final one, for the caller to reduce.
    pub parts: bool,
    /// Time left until the deadline, in milliseconds.
    pub deadline_ms: u32,
}

/// An event in the ordered output of a scatter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScatterEvent {
    /// More partitions have finished.
    Progress {
        /// Number of partitions that have returned a result.
        done: u32,
        /// Total number of partitions.
        of: u32,
        /// Their combined result as MessagePack, if the caller requested partial results.
        part: Option<Bytes>,
    },
    /// The final event.
    End(Result<ScatterAnswer>),
}

/// The result of a scatter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScatterAnswer {
    /// The reduced result; `None` if the caller requested partial results.
    pub answer: Option<TaskPayload>,
    /// Partitions missing from the result, each with the reason. Empty unless the request allowed missing partitions.
    pub failed: Vec<(PartitionId, Error)>,
}

/// A request from one peer to another to run a scatter's step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MapCall {
    /// The registered name.
    pub name: String,
    /// The input of the step.
    pub payload: TaskPayload,
    /// The partitions to run on. The sender believes that the receiver leads them.
    pub partitions: Vec<PartitionId>,
    /// The id by which the scatter can be cancelled.
    pub id: u64,
    /// Time left until the deadline, in milliseconds.
    pub deadline_ms: u32,
}

/// The results of a scatter's steps on one peer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MapReply {
    /// The combined result of the partitions that finished.
    pub part: Option<Bytes>,
    /// The partitions that finished.
    pub done: Vec<PartitionId>,
    /// The partitions that failed, each with the reason.
    pub failed: Vec<(PartitionId, Error)>,
}

/// A request to start a job task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartJob {
    /// The registered name.
    pub name: String,
    /// The routing key: the job runs on the leader of this key's partition.
    pub key: Bytes,
    /// The job's input.
    pub payload: TaskPayload,
    /// Random bits for the job id, identical in every retry; 0 lets the receiving peer generate them.
    pub random: u64,
    /// Total time limit, in milliseconds.
    pub time_ms: u64,
}

/// Runs user code on many partitions, or outside their executors.
#[async_trait::async_trait]
pub trait ComputeService: Send + Sync + 'static {
    /// Runs a partition task on every partition, at its leader, exactly once per partition despite failures. Responses
    /// arrive in any order. After the receiver is dropped, the task is not started on further partitions.
    ///
    /// # Errors
    /// `NotReady` if the peer does not know its grid's partitions yet.
    async fn broadcast(&self, request: Broadcast) -> Result<mpsc::Receiver<PartitionAnswer>>;

    /// Runs a scatter's step on every partition, at the leader but outside its executor, and reduces the results.
    /// Dropping the receiver cancels the scatter.
    ///
    /// # Errors
    /// `NotReady` if the peer does not know its grid's partitions yet.
    async fn scatter(&self, request: Scatter) -> Result<mpsc::Receiver<ScatterEvent>>;

    /// Starts a job task on the leader of its key's partition. If the job already exists, returns its current state.
    async fn start_job(&self, job: StartJob) -> Result<JobInfo>;

    /// The current state of a job task.
    async fn job(&self, id: JobId) -> Result<JobInfo>;

    /// All known job tasks, ordered by submission time and id.
    async fn jobs(&self) -> Result<Vec<JobInfo>>;

    /// Requests the cancellation of a job task.
    async fn cancel_job(&self, id: JobId) -> Result<JobInfo>;

    /// Cancels everything submitted under an id. Work that has not started does not run, and the writes of running work
    /// are discarded unless they are already committed.
    async fn cancel(&self, id: u64) -> CancelReport;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::cluster::wire;
    use crate::types::ValueCodec;

    #[test]
    fn peer_compute_messages_have_golden_bytes() {
        let hex = |bytes: Bytes| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        let payload = TaskPayload { codec: ValueCodec::Json, data: Bytes::from_static(b"1") };
        let call = MapCall { name: "n".into(), payload, partitions: vec![PartitionId(3)], id: 4, deadline_ms: 5 };
        assert_eq!(
            hex(wire::encode(&call).expect("encodes")),
            "0185a46e616d65a16ea77061796c6f616482a5636f646563a46a736f6ea464617461c40131aa706172746974696f6e739103a2696404ab646561646c696e655f6d7305"
        );
        let reply = MapReply { part: Some(Bytes::from_static(b"p")), done: vec![PartitionId(3)], failed: Vec::new() };
        assert_eq!(hex(wire::encode(&reply).expect("encodes")), "0183a470617274c40170a4646f6e659103a66661696c656490");
        assert_eq!(wire::decode::<MapReply>(&wire::encode(&reply).expect("encodes")), Ok(reply));
        assert_eq!(hex(wire::encode(&77u64).expect("encodes")), "014d", "a cancellation");
    }
}
