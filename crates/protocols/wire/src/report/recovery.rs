//! The groups that have lost their quorum, and what remains of them.

use keystead_base::types::{NodeId, PartitionId};
use serde::{Deserialize, Serialize};

/// A member that counts as lost unless it is restarted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostMember {
    /// Its name.
    pub name: String,
    /// Its node id.
    pub id: NodeId,
    /// How long it has been unreachable, in seconds, as far as the responding peer knows.
    pub away_s: u64,
}

/// A partition that has lost its quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostPartition {
    /// The partition id.
    pub id: PartitionId,
    /// The peer with the most advanced replica; `None` if no replica survived.
    pub best: Option<String>,
    /// That replica's last log index. Writes acknowledged after it are lost.
    pub index: u64,
    /// Whether that replica's rows are from a single point in time.
    pub whole: bool,
}

/// The groups that have lost their quorum, and what a forced recovery would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryReport {
    /// Whether the meta group has lost its quorum.
    pub meta_lost: bool,
    /// The peer with the most advanced meta group replica, if that group has lost its quorum.
    pub meta_best: Option<String>,
    /// The members that would be removed.
    pub members: Vec<LostMember>,
    /// The partitions that have lost their quorum.
    pub partitions: Vec<LostPartition>,
    /// Number of groups that are being force-recovered.
    pub under_way: u32,
    /// The reason why recovery cannot start yet, if there is one.
    pub waits_for: Option<String>,
}

impl RecoveryReport {
    /// Whether every group has a quorum and no recovery is in progress.
    pub fn is_whole(&self) -> bool {
        !self.meta_lost && self.partitions.is_empty() && self.under_way == 0
    }
}
