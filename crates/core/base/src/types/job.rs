//! Types of background tasks, for requests, rows and replies. A job is a row in the partition of its key's slot, and
//! its id starts with that slot.

use super::{NodeId, Slot, TaskPayload};
use crate::error::Error;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// A background task: the slot in the upper 16 bits, a random number below. Shown as 16 hex digits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct JobId(pub u64);

impl JobId {
    /// The job of a slot with this random number.
    pub fn new(slot: Slot, random: u64) -> Self {
        JobId(u64::from(slot.0) << 48 | (random >> 16).max(1))
    }

    /// The slot that it was started in.
    pub fn slot(self) -> Slot {
        Slot((self.0 >> 48) as u16)
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for JobId {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u64::from_str_radix(text, 16).map(JobId)
    }
}

/// The state of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    /// Waiting for capacity on the leader, or for a leader that has the task registered, which its text then says.
    Queued,
    /// Running.
    Running,
    /// Finished with a result.
    Done,
    /// Ended with an error.
    Failed,
    /// Was cancelled.
    Cancelled,
}

impl JobState {
    /// Whether the state is final.
    pub fn ended(self) -> bool {
        matches!(self, JobState::Done | JobState::Failed | JobState::Cancelled)
    }

    /// The display name.
    pub fn name(self) -> &'static str {
        match self {
            JobState::Queued => "queued",
            JobState::Running => "running",
            JobState::Done => "done",
            JobState::Failed => "failed",
            JobState::Cancelled => "cancelled",
        }
    }
}

/// A background task, as its partition keeps it. Times are the partition's, Unix milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobInfo {
    /// The job's id.
    pub id: JobId,
    /// The registered name.
    pub name: String,
    /// The key that it was started by.
    pub key: Bytes,
    /// The job's input.
    pub payload: TaskPayload,
    /// The current state.
    pub state: JobState,
    /// The number of attempts started.
    pub attempt: u32,
    /// The peer of the latest attempt.
    pub node: Option<NodeId>,
    /// Self-reported progress, in thousandths.
    pub permille: u16,
    /// Self-reported progress text.
    pub text: String,
    /// When it was submitted.
    pub submitted_ms: u64,
    /// When the latest attempt started; 0 if none has.
    pub begun_ms: u64,
    /// When it ended; 0 before.
    pub ended_ms: u64,
    /// The job's deadline.
    pub deadline_ms: u64,
    /// Whether cancellation was requested.
    pub cancelling: bool,
    /// The result, once it has ended.
    pub outcome: Option<Result<TaskPayload, Error>>,
}

/// A step in a job's lifecycle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobStep {
    /// Creates a job, or returns it if it exists.
    Start {
        /// The registered name.
        name: String,
        /// The key.
        key: Bytes,
        /// The job's input.
        payload: TaskPayload,
        /// The total time limit in milliseconds.
        time_ms: u64,
    },
    /// An attempt begins on a node.
    Begin {
        /// The attempt, from 1.
        attempt: u32,
        /// The node.
        node: NodeId,
    },
    /// An attempt reports progress.
    Report {
        /// The attempt.
        attempt: u32,
        /// Progress in thousandths.
        permille: u16,
        /// Progress text.
        text: String,
    },
    /// An attempt has ended.
    End {
        /// The attempt.
        attempt: u32,
        /// The result.
        outcome: Result<TaskPayload, Error>,
    },
    /// The leader does not have the task registered, so the job waits for a peer that does.
    Wait {
        /// The latest attempt.
        attempt: u32,
        /// Names the peers that have the task registered.
        text: String,
    },
    /// Requests cancellation.
    Cancel,
    /// Reads it.
    Get,
    /// Reads all jobs of the partition.
    List,
    /// Deletes the partition's jobs that ended long ago.
    Forget,
}
