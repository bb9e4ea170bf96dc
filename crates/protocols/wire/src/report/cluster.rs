//! Members, partitions and placement, as a peer reports them.

use keystead_base::types::{GridId, NodeId, PartitionId, ReplicaId, Slot, StoredValue};
use serde::{Deserialize, Serialize};

/// The state of a member, derived from gossip and the meta group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberState {
    /// Known and alive.
    Alive,
    /// Known to the meta group, but not seen by gossip.
    Unreachable,
    /// Seen by gossip, but not yet known to the meta group.
    Joining,
    /// Alive, and its replicas are being moved to other peers.
    Draining,
    /// Being removed: it leaves the grid once it holds no replicas.
    Removing,
}

/// The state of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaState {
    /// It belongs to the partition.
    #[default]
    Holding,
    /// It is catching up, and will replace a leaving replica.
    Coming,
    /// It is being replaced.
    Leaving,
}

/// A member, as `keystead members --json` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberInfo {
    /// Its name.
    pub name: String,
    /// Its node id.
    pub id: NodeId,
    /// The address at which clients and peers reach it.
    pub address: String,
    /// Its zone, if it has one.
    pub zone: Option<String>,
    /// Its state.
    pub state: MemberState,
    /// Number of partitions that it leads, as known to the responding peer.
    pub leaders: u32,
    /// Number of partition replicas that it holds.
    pub replicas: u32,
    /// The health fault (a full disk, a wrong clock) that makes it give up its leaderships, if any.
    pub trouble: Option<String>,
    /// The names of the tasks, scatters and jobs that its program registered in addition to the built-in ones;
    /// `name@version` if the version is not 1.
    pub tasks: Vec<String>,
}

/// One replica of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaInfo {
    /// Its id in the group.
    pub replica: ReplicaId,
    /// The node that holds it.
    pub node: NodeId,
    /// That node's name.
    pub name: String,
    /// Its state.
    #[serde(default)]
    pub state: ReplicaState,
}

/// A partition, as `keystead partitions --json` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionInfo {
    /// The partition id.
    pub id: PartitionId,
    /// Its first slot.
    pub first_slot: u16,
    /// Its last slot, inclusive.
    pub last_slot: u16,
    /// Name of the node that leads it, if one is known.
    pub leader: Option<String>,
    /// Its replicas, with the preferred leader first. During a move this includes the new replicas.
    pub replicas: Vec<ReplicaInfo>,
    /// The leader's term, if known.
    pub term: u64,
    /// The log index applied on the leader (or on the responding peer, if the leader is unreachable).
    pub applied: u64,
    /// Number of rows in its state.
    pub rows: u64,
    /// Total size of their keys and values, in bytes.
    #[serde(default)]
    pub bytes: u64,
    /// Number of desired replicas that are missing or whose node is not alive.
    pub under_replicated: u32,
    /// Whether its leader is parked because nothing has been written for a while.
    #[serde(default)]
    pub parked: bool,
}

/// The leaders of all partitions. Clients cache this table to send requests directly to the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementTable {
    /// The grid id.
    pub grid: GridId,
    /// Version of the placement in the meta group.
    pub version: u64,
    /// Per partition, ascending: first slot, leader's address (empty if unknown), leader's term.
    pub partitions: Vec<(u16, String, u64)>,
}

/// Where a key is stored, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Explanation {
    /// The key as given.
    pub key: String,
    /// The part of the key that determines its slot.
    pub affinity: String,
    /// Its slot.
    pub slot: Slot,
    /// The partition of that slot, with leader, replicas and term.
    pub partition: PartitionInfo,
    /// Sentences that explain the placement.
    pub why: Vec<String>,
}

/// An entry read from the serving peer's local copy of a replicated map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalEntry {
    /// The entry; `None` if the key does not exist at that revision.
    pub entry: Option<StoredValue>,
    /// The revision of the map's partition that the copy reflects.
    pub revision: u64,
}
