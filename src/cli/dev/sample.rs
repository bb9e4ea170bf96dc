//! Samples the grid: each peer's metrics, the partitions, and the changes since the last sample.

use crate::cli::local::{Peer, Peers, endpoint};
use crate::client::Client;
use crate::clock::{self, Instant};
use keystead_node::{PartitionInfo, ReplicaState};
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

/// Timeout for a peer's metrics. A peer that misses it is shown as silent.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(300);
/// Maximum number of changes listed; the rest are summarised.
const MAX_CHANGES: usize = 4;

/// A sample of one peer.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(super) struct PeerSample {
    /// Its name.
    pub(super) name: String,
    /// Where clients reach it.
    pub(super) address: String,
    /// `serving`, `not ready` (a group has no leader, say), `silent` or `dead`.
    pub(super) state: &'static str,
    /// Partitions that it leads.
    pub(super) leaders: u64,
    /// Replicas that it holds.
    pub(super) replicas: u64,
    /// Rows in them.
    pub(super) rows: u64,
    /// Commands served per second since the last sample.
    pub(super) commands_per_second: f64,
    /// Log entries written per second since the last sample.
    pub(super) entries_per_second: f64,
}

/// A sample of the grid.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(super) struct Sample {
    /// In the order in which they were first started.
    pub(super) peers: Vec<PeerSample>,
    /// Per partition the leader's name; empty for none.
    pub(super) leaders: Vec<String>,
    /// Partitions that have no leader.
    pub(super) leaderless: usize,
    /// Partitions with fewer live replicas than configured.
    pub(super) under_replicated: usize,
    /// Partitions with a replica that is being added or removed.
    pub(super) moving: usize,
    /// Requests per second of the built-in load.
    pub(super) load: u32,
    /// The URL of the web console.
    pub(super) console: String,
    /// The partitions themselves, for the picture.
    #[serde(skip)]
    pub(super) partitions: Vec<PartitionInfo>,
    /// Descriptions of the changes since the last sample.
    #[serde(skip)]
    pub(super) changes: Vec<String>,
}

#[derive(Clone, Copy, Default)]
struct Counts {
    commands: u64,
    entries: u64,
}

/// Takes samples, and keeps the previous one to compute rates and changes.
pub(super) struct Sampler {
    client: Client,
    counts: BTreeMap<String, (Instant, Counts)>,
    partitions: Vec<PartitionInfo>,
}

impl Sampler {
    /// Creates a sampler with no previous sample.
    pub(super) fn new(client: Client) -> Self {
        Sampler { client, counts: BTreeMap::new(), partitions: Vec::new() }
    }

    /// Takes a sample.
    pub(super) async fn sample(&mut self, peers: &Peers, load: u32) -> Sample {
        let mut sample = Sample { load, ..Sample::default() };
        let all = peers.all();
        let asked = futures::future::join_all(all.iter().map(|peer| metrics(peer))).await;
        for (peer, metrics) in all.iter().zip(asked) {
            sample.peers.push(self.peer(peer, metrics.as_deref()));
        }
        if let Ok(Ok(partitions)) = clock::timeout(REQUEST_TIMEOUT * 2, self.client.partitions()).await {
            sample.changes = changes(&self.partitions, &partitions);
            self.partitions = partitions;
        }
        sample.leaders = self.partitions.iter().map(|one| one.leader.clone().unwrap_or_default()).collect();
        sample.leaderless = sample.leaders.iter().filter(|leader| leader.is_empty()).count();
        let moves = |one: &&PartitionInfo| one.replicas.iter().any(|replica| replica.state != ReplicaState::Holding);
        sample.moving = self.partitions.iter().filter(moves).count();
        sample.under_replicated = self.partitions.iter().filter(|one| one.under_replicated > 0).count();
        sample.partitions = self.partitions.clone();
        sample
    }

    fn peer(&mut self, peer: &Peer, metrics: Option<&str>) -> PeerSample {
        let mut sample = PeerSample { name: peer.name.clone(), address: peer.address.clone(), ..PeerSample::default() };
        let Some(metrics) = metrics else {
            sample.state = if peer.has_ended() { "dead" } else { "silent" };
            self.counts.remove(&peer.name);
            return sample;
        };
        let number = |name| endpoint::counter(metrics, name).unwrap_or(0);
        sample.state = if number("keystead_ready") == 1 { "serving" } else { "not ready" };
        sample.leaders = number("keystead_partition_leaders");
        sample.replicas = number("keystead_partition_replicas");
        sample.rows = number("keystead_rows");
        let now = Counts { commands: number("keystead_commands_total"), entries: number("keystead_log_entries_total") };
        if let Some((at, then)) = self.counts.insert(peer.name.clone(), (Instant::now(), now)) {
            let seconds = at.elapsed().as_secs_f64().max(0.001);
            sample.commands_per_second = now.commands.saturating_sub(then.commands) as f64 / seconds;
            sample.entries_per_second = now.entries.saturating_sub(then.entries) as f64 / seconds;
        }
        sample
    }
}

async fn metrics(peer: &Peer) -> Option<String> {
    match endpoint::get(peer.http(), "/metrics", REQUEST_TIMEOUT).await {
        Ok((200, metrics)) => Some(metrics),
        _ => None,
    }
}

/// Describes the leader and replica changes between two samples.
fn changes(before: &[PartitionInfo], now: &[PartitionInfo]) -> Vec<String> {
    let names = |one: &PartitionInfo| {
        let mut names: Vec<&str> = one.replicas.iter().map(|replica| replica.name.as_str()).collect();
        names.sort_unstable();
        names.join(",")
    };
    let leader = |one: &PartitionInfo| one.leader.clone().unwrap_or_else(|| "nobody".to_owned());
    let mut lines = Vec::new();
    for (then, now) in before.iter().zip(now).filter(|(then, now)| then.id == now.id) {
        if leader(then) != leader(now) {
            lines.push(format!("partition {}: led by {}, was {}", now.id, leader(now), leader(then)));
        }
        if names(then) != names(now) {
            lines.push(format!("partition {}: on {}, was on {}", now.id, names(now), names(then)));
        }
    }
    if lines.len() > MAX_CHANGES {
        let more = lines.len() - MAX_CHANGES + 1;
        lines.truncate(MAX_CHANGES - 1);
        lines.push(format!("and {more} more changes of leaders and replicas"));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::PartitionId;

    fn partition(id: u32, leader: &str) -> PartitionInfo {
        PartitionInfo {
            id: PartitionId(id),
            first_slot: 0,
            last_slot: 0,
            leader: Some(leader.to_owned()),
            replicas: Vec::new(),
            term: 1,
            applied: 0,
            rows: 0,
            bytes: 0,
            under_replicated: 0,
            parked: false,
        }
    }

    #[test]
    fn changes_are_listed_and_many_are_summarised() {
        let before: Vec<_> = (0..8).map(|id| partition(id, "n1")).collect();
        let mut now = before.clone();
        assert_eq!(changes(&before, &now), Vec::<String>::new());
        now[2].leader = Some("n2".to_owned());
        assert_eq!(changes(&before, &now), ["partition 2: led by n2, was n1"]);
        now.iter_mut().for_each(|one| one.leader = None);
        let lines = changes(&before, &now);
        assert_eq!((lines.len(), lines[3].as_str()), (4, "and 5 more changes of leaders and replicas"));
    }
}
