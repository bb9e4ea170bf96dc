//! The service interface for user code that is not routed by a key: broadcasts, scatters, background tasks and
//! cancellations.

use bytes::Bytes;
use keystead_base::error::{Error, Result};
use keystead_base::types::{JobId, JobInfo, PartitionId, SlotRange, TaskPayload};
pub use keystead_wire::report::{
    Broadcast, CancelReport, PartitionAnswer, Scatter, ScatterAnswer, ScatterEvent, StartJob,
};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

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

/// A [`MapCall`] that may be for parts of its partitions. If it is not, both have the same bytes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StepCall {
    pub(crate) name: String,
    pub(crate) payload: TaskPayload,
    pub(crate) partitions: Vec<PartitionId>,
    pub(crate) id: u64,
    pub(crate) deadline_ms: u32,
    /// For each partition, the slots to read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) slots: Vec<SlotRange>,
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

    /// Starts a background task on the leader of its key's partition. If the job already exists, returns its current
    /// state.
    async fn start_job(&self, job: StartJob) -> Result<JobInfo>;

    /// The current state of a background task.
    async fn job(&self, id: JobId) -> Result<JobInfo>;

    /// All known background tasks, ordered by submission time and id.
    async fn jobs(&self) -> Result<Vec<JobInfo>>;

    /// Requests the cancellation of a background task.
    async fn cancel_job(&self, id: JobId) -> Result<JobInfo>;

    /// Cancels everything submitted under an id. Work that has not started does not run, and the writes of running work
    /// are discarded unless they are already committed.
    async fn cancel(&self, id: u64) -> CancelReport;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::wire;
    use keystead_base::types::ValueCodec;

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
