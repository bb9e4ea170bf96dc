//! What `doctor` judges by: what each peer says of itself, and the grid's own rows. Plain data; a peer's
//! report travels between peers in MessagePack with field names, so that one of another version is read.

use crate::meta::MemberIntent;
use crate::partition::HotKey;
use crate::storage::disk::DiskRoom;
use crate::types::{GroupId, NodeId, PartitionId, Took};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// How a peer stands, by its own word.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PeerReport {
    /// Why it gives up its leaderships, while it does.
    pub trouble: Option<String>,
    /// How far its clock is ahead of the members' median, in milliseconds.
    pub clock_offset_ms: i64,
    /// How long its log's writes took lately, syncs included.
    pub syncs: Took,
    /// The room on the disk of its data directory, where that is known.
    pub disk: Option<DiskRoom>,
    /// Nothing can be written to its log for want of room.
    pub disk_full: bool,
    /// Bytes that its state takes in RAM.
    pub memory_used: u64,
    /// Bytes that it may take; 0 without a limit.
    pub memory_limit: u64,
    /// Nothing is left to evict: writes are refused.
    pub memory_exhausted: bool,
    /// Bytes of keys and values in the largest partition that it leads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub largest_partition: Option<u64>,
    /// Threads stuck in user code.
    pub stuck_threads: u32,
    /// The groups that it leads.
    pub led: Vec<GroupId>,
    /// Commands a second that its partitions were asked lately.
    pub commands_per_second: u64,
    /// The partitions led here that were asked most, the busiest first.
    pub busiest: Vec<Busy>,
    /// Groups with a replica here that know no leader.
    pub leaderless: Vec<Lasting<GroupId>>,
    /// Replicas that lag behind the leaders here, the furthest first; no more than [`MOST_LAGS`].
    pub lagging: Vec<Lag>,
    /// Groups led here that another living replica should lead, with that replica's peer.
    pub misplaced: Vec<Lasting<(GroupId, NodeId)>>,
    /// Partitions led here that move, and have come no further for a while.
    pub stuck_moves: Vec<Lasting<GroupId>>,
    /// At the leader of the meta group: members that are away.
    pub away: Vec<Lasting<NodeId>>,
    /// Its data directory is an older copy, and some replicas have not been replaced yet.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub rebuilding: bool,
}

/// Lags that a report names.
pub const MOST_LAGS: usize = 64;

/// Something that has been so for a while.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lasting<T> {
    /// What.
    pub what: T,
    /// For how long, in milliseconds.
    pub for_ms: u64,
}

/// What a partition was asked lately.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Busy {
    /// Its group.
    pub group: GroupId,
    /// Commands a second.
    pub per_second: u64,
    /// Commands refused because too many waited.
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
    /// Log entries that it lacks.
    pub entries: u64,
    /// For how long it has lacked some, in milliseconds.
    pub for_ms: u64,
}

/// A member, and what it said.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerFacts {
    /// Which.
    pub node: NodeId,
    /// Its name.
    pub name: String,
    /// Where it is reached.
    pub address: String,
    /// Whether gossip holds it for alive.
    pub alive: bool,
    /// What is to become of it.
    pub intent: MemberIntent,
    /// Partition replicas that it is to hold.
    pub replicas: u32,
    /// Its report, if it gave one.
    pub report: Option<PeerReport>,
    /// Why there is none.
    pub silence: String,
}

/// Where a partition should be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionFacts {
    /// Which.
    pub id: PartitionId,
    /// The peers of its replicas.
    pub nodes: Vec<NodeId>,
    /// Whether some of them are being replaced.
    pub moving: bool,
}

/// All that is known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GridFacts {
    /// Why the asked peer does not serve, if it does not.
    pub not_ready: Option<String>,
    /// The members, by name.
    pub peers: Vec<PeerFacts>,
    /// Replicas that were behind their leader and made no progress while they were observed.
    pub stalled: Vec<Lag>,
    /// Replicas that each partition should have.
    pub replicas: usize,
    /// The partitions.
    pub partitions: Vec<PartitionFacts>,
    /// The peers that vote in the meta group.
    pub meta_voters: Vec<NodeId>,
    /// A peer that is away for so long has its replicas created elsewhere, in milliseconds.
    pub replace_after_ms: u64,
    /// Who has paused movement, if somebody has.
    pub paused_by: Option<String>,
}

impl GridFacts {
    /// A member.
    pub fn peer(&self, node: NodeId) -> Option<&PeerFacts> {
        self.peers.iter().find(|peer| peer.node == node)
    }

    /// A member's name, for people.
    pub fn name(&self, node: NodeId) -> String {
        self.peer(node).map_or_else(|| node.to_string(), |peer| peer.name.clone())
    }

    /// The reports that came, with the peers that gave them.
    pub fn reports(&self) -> impl Iterator<Item = (&PeerFacts, &PeerReport)> {
        self.peers.iter().filter_map(|peer| Some((peer, peer.report.as_ref()?)))
    }

    /// Whether a member is there: gossip hears it, or it has answered.
    pub fn is_there(&self, node: NodeId) -> bool {
        self.peer(node).is_some_and(|peer| peer.alive || peer.report.is_some())
    }

    /// For how long a member has been away, in milliseconds, if the meta group's leader says so.
    pub fn away_for(&self, node: NodeId) -> Option<u64> {
        let all = self.reports().flat_map(|(_, report)| &report.away);
        all.filter(|away| away.what == node).map(|away| away.for_ms).max()
    }

    /// For how long a partition has lacked the majority of its replicas, in milliseconds; 0 if that is not known, `None`
    /// if it has one. Nobody can read or write there, whoever takes itself for the leader.
    pub fn without_majority(&self, partition: &PartitionFacts) -> Option<u64> {
        let away = partition.nodes.iter().filter(|node| !self.is_there(**node));
        let mut away: Vec<u64> = away.map(|node| self.away_for(*node).unwrap_or(0)).collect();
        away.sort_unstable_by_key(|ms| std::cmp::Reverse(*ms));
        // The majority went with the last of so many.
        away.get(partition.nodes.len().div_ceil(2).checked_sub(1)?).copied()
    }

    /// How many of the partitions that a member has a replica of lack their majority: nobody can take its place there.
    pub fn needing(&self, node: NodeId) -> usize {
        let held = self.partitions.iter().filter(|partition| partition.nodes.contains(&node));
        held.filter(|partition| self.without_majority(partition).is_some()).count()
    }

    /// The groups that somebody leads, by his own word.
    pub fn led(&self) -> BTreeSet<GroupId> {
        self.reports().flat_map(|(_, report)| report.led.iter().copied()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::wire;

    #[test]
    fn a_report_has_golden_bytes_and_one_of_another_version_is_read() {
        let lasting = Lasting { what: GroupId(1), for_ms: 2 };
        let keys = vec![HotKey { map: "m".to_owned(), key: "k".to_owned(), percent: 3 }];
        let report = PeerReport {
            trouble: Some("t".to_owned()),
            clock_offset_ms: -4,
            syncs: Took { count: 5, p50_us: 6, p99_us: 7, max_us: 8 },
            disk: Some(DiskRoom { free: 9, total: 10 }),
            disk_full: true,
            memory_used: 11,
            memory_limit: 12,
            memory_exhausted: false,
            largest_partition: None,
            stuck_threads: 13,
            led: vec![GroupId(14)],
            commands_per_second: 15,
            busiest: vec![Busy { group: GroupId(16), per_second: 17, refused: 18, keys }],
            leaderless: vec![lasting],
            lagging: vec![Lag { group: GroupId(1), node: NodeId(2), entries: 19, for_ms: 20 }],
            misplaced: vec![Lasting { what: (GroupId(1), NodeId(2)), for_ms: 21 }],
            stuck_moves: vec![lasting],
            away: vec![Lasting { what: NodeId(2), for_ms: 22 }],
            rebuilding: false,
        };
        let bytes = wire::encode(&report).expect("encodes");
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, GOLDEN);
        assert_eq!(wire::decode::<PeerReport>(&bytes).expect("decodes"), report);
        // An older peer says less, a newer one more.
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
