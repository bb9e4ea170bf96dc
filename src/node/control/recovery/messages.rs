//! The peer messages and user-facing reports of forced recovery.

use crate::meta::SurvivingReplica;
use crate::types::{NodeId, PartitionId, ReplicaId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A peer's inventory of its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplicaInventory {
    /// Its replicas.
    pub(crate) remains: Vec<SurvivingReplica>,
    /// The highest replica id that it has ever seen.
    pub(crate) highest: ReplicaId,
    /// Whether some of its assigned replicas are not running yet.
    pub(crate) starts: bool,
    /// Its replicas that cannot vote because its directory is an older copy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) fenced: Vec<ReplicaId>,
    /// Whether it knows that the grid has users.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_users: bool,
}

/// A request that the receiver keeps its meta group replica stopped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PromiseRequest {
    /// The requesting peer.
    pub(crate) to: NodeId,
    /// That peer's address.
    pub(crate) address: String,
    /// The surviving peers.
    pub(crate) survivors: BTreeSet<NodeId>,
    /// The survivors that have already promised.
    pub(crate) promised: BTreeSet<NodeId>,
}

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::cluster::wire;
    use crate::types::GroupId;

    #[test]
    fn recovery_messages_have_golden_bytes() {
        let remains = SurvivingReplica {
            group: GroupId(1),
            node: NodeId(2),
            replica: 3,
            last: Some((4, 5)),
            voters: vec![[(3, NodeId(2))].into()],
            whole: true,
        };
        let inventory = ReplicaInventory { remains: vec![remains], highest: 6, ..ReplicaInventory::default() };
        let bytes = wire::encode(&inventory).expect("encodes");
        let expected: &[u8] =
            b"\x01\x83\xa7remains\x91\x86\xa5group\x01\xa4node\x02\xa7replica\x03\xa4last\x92\x04\x05\
            \xa6voters\x91\x81\x03\x02\xa5whole\xc3\xa7highest\x06\xa6starts\xc2";
        assert_eq!(&bytes[..], expected);
        assert_eq!(wire::decode::<ReplicaInventory>(&bytes).expect("decodes"), inventory);
        let ask =
            PromiseRequest { to: NodeId(1), address: "a".into(), survivors: [NodeId(1)].into(), promised: [].into() };
        let bytes = wire::encode(&ask).expect("encodes");
        let expected: &[u8] = b"\x01\x84\xa2to\x01\xa7address\xa1a\xa9survivors\x91\x01\xa8promised\x90";
        assert_eq!(&bytes[..], expected);
        assert_eq!(wire::decode::<PromiseRequest>(&bytes).expect("decodes"), ask);
    }
}
