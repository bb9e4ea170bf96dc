//! The moves in progress, and what limits them.

use keystead_base::types::PartitionId;
use keystead_meta::MoveReason;
use serde::{Deserialize, Serialize};

/// The phase of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MoveStep {
    /// The new replicas are starting or already replicate the log.
    Following,
    /// A new replica is receiving a snapshot of the partition.
    Copying,
    /// The voters are being changed.
    Switching,
}

/// A move, as `keystead rebalance status --json` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveInfo {
    /// The partition.
    pub partition: PartitionId,
    /// The reason for the move.
    pub why: MoveReason,
    /// The peers that gain a replica.
    pub coming: Vec<String>,
    /// The peers that lose their replica.
    pub leaving: Vec<String>,
    /// The peer that sends the snapshot, during a transfer.
    pub from: Option<String>,
    /// The current phase.
    pub step: MoveStep,
    /// Row bytes transferred, and the estimated total.
    pub bytes: (u64, u64),
    /// The average rate so far, in bytes per second.
    pub rate: u64,
    /// Whether the transfer is suspended because rebalancing is paused.
    pub paused: bool,
}

impl MoveInfo {
    /// The estimated remaining transfer time in seconds, if known.
    pub fn seconds_left(&self) -> Option<u64> {
        let left = self.bytes.1.saturating_sub(self.bytes.0);
        (self.step == MoveStep::Copying && !self.paused && self.rate > 0).then(|| left.div_ceil(self.rate))
    }
}

/// Describes a pause of rebalancing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseInfo {
    /// The name given by the user who paused it.
    pub by: String,
    /// The start of the pause, in Unix milliseconds.
    pub since_ms: u64,
    /// Whether the re-creation of lost replicas is paused too.
    pub repairs_too: bool,
}

/// The snapshot transfer rate limit of one peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BudgetInfo {
    /// The peer.
    pub peer: String,
    /// Bytes per second, sent and received combined; `None` means unlimited.
    pub rate: Option<u64>,
}

/// The rebalancing status of the grid.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebalanceInfo {
    /// The moves in progress, by partition.
    pub moves: Vec<MoveInfo>,
    /// The current pause, if rebalancing is paused.
    pub pause: Option<PauseInfo>,
    /// The snapshot transfer rate limits, by peer.
    pub budgets: Vec<BudgetInfo>,
}
