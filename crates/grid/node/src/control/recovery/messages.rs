//! The peer messages and user-facing reports of forced recovery.

use keystead_base::types::{NodeId, ReplicaId};
use keystead_meta::SurvivingReplica;
pub use keystead_wire::report::{LostMember, LostPartition, RecoveryReport};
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
    /// Whether it was started with `--no-data`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_without_data: bool,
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::wire;
    use keystead_base::types::GroupId;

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
