//! Broadcasts, scatters and background tasks: what a client asks for, and the answers.

use bytes::Bytes;
use keystead_base::error::{Error, Result};
use keystead_base::types::{PartitionId, Served, SessionStamp, TaskPayload};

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

/// A request to start a background task.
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
