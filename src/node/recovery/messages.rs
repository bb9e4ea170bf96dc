//! What peers say to each other, and to people, of what is lost.

use crate::meta::Remains;
use crate::types::{NodeId, PartitionId, ReplicaId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// What a peer has of all groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Testimony {
    /// Its replicas.
    pub(crate) remains: Vec<Remains>,
    /// The highest replica id that it has ever heard of.
    pub(crate) highest: ReplicaId,
    /// Whether replicas that it should hold do not run yet.
    pub(crate) starts: bool,
    /// Its replicas that cannot vote because its directory is an older copy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) fenced: Vec<ReplicaId>,
}

/// A peer asks that another's replica of the meta group keeps silent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ask {
    /// Who asks.
    pub(crate) to: NodeId,
    /// Where it is reached.
    pub(crate) address: String,
    /// The peers that are there.
    pub(crate) survivors: BTreeSet<NodeId>,
    /// Those of them that have promised it already.
    pub(crate) promised: BTreeSet<NodeId>,
}

/// A member that is lost, unless it is started again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostMember {
    /// Its name.
    pub name: String,
    /// Its identity.
    pub id: NodeId,
    /// Since when nobody has heard of it, in seconds, as far as the answering peer knows.
    pub away_s: u64,
}

/// A partition that has lost its majority.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostPartition {
    /// Which.
    pub id: PartitionId,
    /// The peer that has most of it; `None` where no copy is left.
    pub best: Option<String>,
    /// The last log index there: what was acknowledged behind it is lost.
    pub index: u64,
    /// Whether that copy's rows are of one moment.
    pub whole: bool,
}

/// What is lost, and what becomes of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryReport {
    /// Whether the meta group has lost its majority.
    pub meta_lost: bool,
    /// The peer that has most of the meta group, if that is lost.
    pub meta_best: Option<String>,
    /// The members that would be removed.
    pub members: Vec<LostMember>,
    /// The partitions that have lost their majority.
    pub partitions: Vec<LostPartition>,
    /// Groups that are being founded anew.
    pub under_way: u32,
    /// Why nothing can be done yet.
    pub waits_for: Option<String>,
}

impl RecoveryReport {
    /// Whether everything has a majority, and nothing is under way.
    pub fn is_whole(&self) -> bool {
        !self.meta_lost && self.partitions.is_empty() && self.under_way == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::wire;
    use crate::types::GroupId;

    #[test]
    fn what_peers_say_of_losses_has_golden_bytes() {
        let remains = Remains {
            group: GroupId(1),
            node: NodeId(2),
            replica: 3,
            last: Some((4, 5)),
            voters: vec![[(3, NodeId(2))].into()],
            whole: true,
        };
        let testimony = Testimony { remains: vec![remains], highest: 6, starts: false, fenced: Vec::new() };
        let bytes = wire::encode(&testimony).expect("encodes");
        let expected: &[u8] =
            b"\x01\x83\xa7remains\x91\x86\xa5group\x01\xa4node\x02\xa7replica\x03\xa4last\x92\x04\x05\
            \xa6voters\x91\x81\x03\x02\xa5whole\xc3\xa7highest\x06\xa6starts\xc2";
        assert_eq!(&bytes[..], expected);
        assert_eq!(wire::decode::<Testimony>(&bytes).expect("decodes"), testimony);
        let ask = Ask { to: NodeId(1), address: "a".into(), survivors: [NodeId(1)].into(), promised: [].into() };
        let bytes = wire::encode(&ask).expect("encodes");
        let expected: &[u8] = b"\x01\x84\xa2to\x01\xa7address\xa1a\xa9survivors\x91\x01\xa8promised\x90";
        assert_eq!(&bytes[..], expected);
        assert_eq!(wire::decode::<Ask>(&bytes).expect("decodes"), ask);
    }
}
