//! The observations that `doctor` evaluates: each peer's report and the cluster metadata. Plain data. Reports are sent
//! as MessagePack with field names, so that peers of different versions can decode them.

use keystead_base::flow::LatencySummary;
use keystead_base::types::{GroupId, NodeId, PartitionId};
use keystead_meta::MemberIntent;
use keystead_partition::HotKey;
use keystead_storage::disk::DiskSpace;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A peer's report on its own health.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PeerReport {
    /// The health fault that makes it give up its leaderships, if any.
    pub trouble: Option<String>,
    /// How far its clock is ahead of the members' median, in milliseconds.
    pub clock_offset_ms: i64,
    /// The recent latency of its log writes, including syncs.
    pub syncs: LatencySummary,
    /// The disk space of its data directory, if known.
    pub disk: Option<DiskSpace>,
    /// Whether its log cannot be written because the disk is full.
    pub disk_full: bool,
    /// Bytes of RAM used by its state.
    pub memory_used: u64,
    /// Its memory limit in bytes; 0 if unlimited.
    pub memory_limit: u64,
    /// Whether writes are rejected because nothing is left to evict.
    pub memory_exhausted: bool,
    /// The resident bytes of its process, while they are too many for the limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_over: Option<u64>,
    /// Bytes of keys and values in the largest partition that it leads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub largest_partition: Option<u64>,
    /// Bytes in the files of its largest replica on disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub largest_on_disk: Option<u64>,
    /// Its replicas on disk whose writes wait for merges.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub awaiting_merges: Vec<GroupId>,
    /// Threads stuck in user code.
    pub stuck_threads: u32,
    /// The groups that it leads.
    pub led: Vec<GroupId>,
    /// Recent commands per second over all its partitions.
    pub commands_per_second: u64,
    /// The busiest partitions that it leads, in descending order.
    pub busiest: Vec<Busy>,
    /// Groups whose local replica knows no leader.
    pub leaderless: Vec<Ongoing<GroupId>>,
    /// Lagging replicas of the groups that it leads, in descending order of lag; at most [`MAX_LAGS`].
    pub lagging: Vec<Lag>,
    /// Groups that it leads although another live replica is preferred, each with that replica's peer.
    pub misplaced: Vec<Ongoing<(GroupId, NodeId)>>,
    /// Moving partitions that it leads, each with the time since its last progress.
    pub stuck_moves: Vec<Ongoing<GroupId>>,
    /// On the meta group's leader: the unreachable members.
    pub away: Vec<Ongoing<NodeId>>,
    /// Its data directory is an older copy, and some replicas have not been replaced yet.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub rebuilding: bool,
    /// Why it hands its leaderships to faster peers, if it does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slowness: Option<String>,
    /// The peers that it reaches only through a relay, each with that relay.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub relayed: Vec<(NodeId, NodeId)>,
    /// The maps with an index that a partition which it leads is still building.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub indexing: BTreeSet<String>,
    /// The partitions that it leads in which a transaction has held a lock for long.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub locked: Vec<GroupId>,
    /// Each app whose wanted version has no worker there, with the reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unserved_apps: Vec<(String, String)>,
    /// Seconds since its TLS certificate became valid, and until it expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<(i64, i64)>,
}

/// Maximum number of lagging replicas in a report.
pub const MAX_LAGS: usize = 64;

/// A condition and how long it has persisted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ongoing<T> {
    /// The item that the condition applies to.
    pub what: T,
    /// The duration, in milliseconds.
    pub for_ms: u64,
}

/// The recent load of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Busy {
    /// Its group.
    pub group: GroupId,
    /// Commands per second.
    pub per_second: u64,
    /// Commands rejected because the queue was full.
    pub refused: u64,
    /// Its hottest keys.
    pub keys: Vec<HotKey>,
}

/// A replica that lags behind its leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lag {
    /// Its group.
    pub group: GroupId,
    /// The peer that holds it.
    pub node: NodeId,
    /// Number of log entries that it lacks.
    pub entries: u64,
    /// How long it has been lagging, in milliseconds.
    pub for_ms: u64,
}

/// The observations about one member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerObservations {
    /// Its node id.
    pub node: NodeId,
    /// Its name.
    pub name: String,
    /// Its address.
    pub address: String,
    /// Whether gossip considers it alive.
    pub alive: bool,
    /// Whether it is active, draining or being removed.
    pub intent: MemberIntent,
    /// Whether it was started with `--no-data`.
    pub is_without_data: bool,
    /// Number of partition replicas assigned to it.
    pub replicas: u32,
    /// Its report, if it responded.
    pub report: Option<PeerReport>,
    /// The reason why there is no report.
    pub report_error: String,
}

impl PeerObservations {
    /// Whether replicas may be moved to it.
    pub fn takes_replicas(&self) -> bool {
        self.intent == MemberIntent::Active && !self.is_without_data
    }
}

/// The placement of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionObservations {
    /// The partition id.
    pub id: PartitionId,
    /// The peers of its replicas.
    pub nodes: Vec<NodeId>,
    /// Whether some of them are being replaced.
    pub moving: bool,
}

/// All observations about the grid.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GridObservations {
    /// Why the queried peer is not ready, if it is not.
    pub not_ready: Option<String>,
    /// The members, by name.
    pub peers: Vec<PeerObservations>,
    /// Replicas that were behind their leader and made no progress while they were observed.
    pub stalled: Vec<Lag>,
    /// The configured number of replicas per partition.
    pub replicas: usize,
    /// The partitions.
    pub partitions: Vec<PartitionObservations>,
    /// The peers that vote in the meta group.
    pub meta_voters: Vec<NodeId>,
    /// How long a peer may be unreachable before its replicas are re-created elsewhere, in milliseconds.
    pub replace_after_ms: u64,
    /// The user who paused rebalancing, if it is paused.
    pub paused_by: Option<String>,
    /// The pipelines that have failed, each with its error.
    pub failed_pipelines: Vec<(String, String)>,
    /// The pipelines that are not running, each with a map that it follows.
    pub halted_followers: Vec<(String, String)>,
    /// What sources say about the systems that they read: the pipeline, the warning and its remedy.
    pub source_warnings: Vec<(String, String, String)>,
    /// The maps whose limits are too small to be divided evenly, each with its real bounds.
    pub coarse_maps: Vec<(String, String)>,
    /// The partition count and its changes, without their progress.
    pub partitioning: keystead_wire::report::Partitioning,
}

impl GridObservations {
    /// Looks up a member.
    pub fn peer(&self, node: NodeId) -> Option<&PeerObservations> {
        self.peers.iter().find(|peer| peer.node == node)
    }

    /// A member's display name.
    pub fn name(&self, node: NodeId) -> String {
        self.peer(node).map_or_else(|| node.to_string(), |peer| peer.name.clone())
    }

    /// The reports received, each with its peer.
    pub fn reports(&self) -> impl Iterator<Item = (&PeerObservations, &PeerReport)> {
        self.peers.iter().filter_map(|peer| Some((peer, peer.report.as_ref()?)))
    }

    /// Whether a member is reachable: gossip sees it, or it has responded.
    pub fn is_reachable(&self, node: NodeId) -> bool {
        self.peer(node).is_some_and(|peer| peer.alive || peer.report.is_some())
    }

    /// How long a member has been unreachable, in milliseconds, if the meta group's leader reports it.
    pub fn unreachable_for(&self, node: NodeId) -> Option<u64> {
        let all = self.reports().flat_map(|(_, report)| &report.away);
        all.filter(|away| away.what == node).map(|away| away.for_ms).max()
    }

    /// How long a partition has lacked a quorum, in milliseconds: 0 if the duration is unknown, `None` if it has a
    /// quorum. Without one, the partition serves no reads or writes, even if a replica believes that it leads.
    pub fn without_quorum(&self, partition: &PartitionObservations) -> Option<u64> {
        let away = partition.nodes.iter().filter(|node| !self.is_reachable(**node));
        let mut away: Vec<u64> = away.map(|node| self.unreachable_for(*node).unwrap_or(0)).collect();
        away.sort_unstable_by_key(|ms| std::cmp::Reverse(*ms));
        // The quorum was lost when the last of this many replicas became unreachable.
        away.get(partition.nodes.len().div_ceil(2).checked_sub(1)?).copied()
    }

    /// How many of a member's partitions lack a quorum. Its replicas of those cannot be replaced.
    pub fn count_without_quorum(&self, node: NodeId) -> usize {
        let held = self.partitions.iter().filter(|partition| partition.nodes.contains(&node));
        held.filter(|partition| self.without_quorum(partition).is_some()).count()
    }

    /// The groups for which some peer reports itself as leader.
    pub fn led(&self) -> BTreeSet<GroupId> {
        self.reports().flat_map(|(_, report)| report.led.iter().copied()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::wire;

    #[test]
    fn a_report_has_golden_bytes_and_one_of_another_version_is_read() {
        let lasting = Ongoing { what: GroupId(1), for_ms: 2 };
        let keys = vec![HotKey { map: "m".to_owned(), key: "k".to_owned(), percent: 3 }];
        let report = PeerReport {
            unserved_apps: Vec::new(),
            certificate: None,
            trouble: Some("t".to_owned()),
            clock_offset_ms: -4,
            syncs: LatencySummary { count: 5, p50_us: 6, p99_us: 7, max_us: 8 },
            disk: Some(DiskSpace { free: 9, total: 10 }),
            disk_full: true,
            memory_used: 11,
            memory_limit: 12,
            memory_exhausted: false,
            memory_over: None,
            largest_partition: None,
            largest_on_disk: None,
            awaiting_merges: Vec::new(),
            indexing: BTreeSet::new(),
            locked: Vec::new(),
            stuck_threads: 13,
            led: vec![GroupId(14)],
            commands_per_second: 15,
            busiest: vec![Busy { group: GroupId(16), per_second: 17, refused: 18, keys }],
            leaderless: vec![lasting],
            lagging: vec![Lag { group: GroupId(1), node: NodeId(2), entries: 19, for_ms: 20 }],
            misplaced: vec![Ongoing { what: (GroupId(1), NodeId(2)), for_ms: 21 }],
            stuck_moves: vec![lasting],
            away: vec![Ongoing { what: NodeId(2), for_ms: 22 }],
            rebuilding: false,
            slowness: None,
            relayed: Vec::new(),
        };
        let bytes = wire::encode(&report).expect("encodes");
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, GOLDEN);
        assert_eq!(wire::decode::<PeerReport>(&bytes).expect("decodes"), report);
        // Another build of this protocol version may send fewer fields, or more.
        let other = wire::decode::<PeerReport>(b"\x01\x82\xadstuck_threads\x02\xa6colour\x05").expect("decodes");
        assert_eq!(other, PeerReport { stuck_threads: 2, ..PeerReport::default() });
    }

    const GOLDEN: &str = "01de0011a774726f75626c65a174af636c6f636b5f6f66667365745f6d73fca573796e637384a5636f756e7405a67035305f\
        757306a67039395f757307a66d61785f757308a46469736b82a46672656509a5746f74616c0aa96469736b5f66756c6cc3ab\
        6d656d6f72795f757365640bac6d656d6f72795f6c696d69740cb06d656d6f72795f657868617573746564c2ad737475636b\
        5f746872656164730da36c6564910eb3636f6d6d616e64735f7065725f7365636f6e640fa7627573696573749184a567726f\
        757010aa7065725f7365636f6e6411a77265667573656412a46b6579739183a36d6170a16da36b6579a16ba770657263656e\
        7403aa6c65616465726c6573739182a47768617401a6666f725f6d7302a76c616767696e679184a567726f757001a46e6f64\
        6502a7656e747269657313a6666f725f6d7314a96d6973706c616365649182a477686174920102a6666f725f6d7315ab7374\
        75636b5f6d6f7665739182a47768617401a6666f725f6d7302a4617761799182a47768617402a6666f725f6d7316";
}
