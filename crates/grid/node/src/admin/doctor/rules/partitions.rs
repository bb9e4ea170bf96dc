//! Rules for partitions without a leader, and for lagging or missing replicas.

use super::{counted, duration, listed};
use crate::admin::doctor::observations::{GridObservations, Lag, PartitionObservations, PeerObservations};
use keystead_base::types::NodeId;
use keystead_wire::report::{Finding, Severity};
use std::collections::BTreeMap;

/// An election normally takes less than this.
pub(super) const NO_LEADER_MS: u64 = 1_500;
/// A replica that lags for less than this is just replicating normally.
const LAGS_MS: u64 = 10_000;
/// Maximum number of lagging replicas shown per peer.
const SHOWN: usize = 3;

/// The partitions that can serve neither reads nor writes, each with a lower bound on the duration.
pub fn leaderless<'a>(observations: &'a GridObservations) -> Vec<(&'a PartitionObservations, u64)> {
    let led = observations.led();
    let mut since = BTreeMap::new();
    for duration in observations.reports().flat_map(|(_, report)| &report.leaderless) {
        let longest = since.entry(duration.what).or_insert(0);
        *longest = duration.for_ms.max(*longest);
    }
    let lasts = |partition: &'a PartitionObservations| {
        let group = partition.id.group();
        // A partition that no report mentions may be led by a peer that does not respond.
        let unled = || since.get(&group).copied().filter(|ms| *ms >= NO_LEADER_MS && !led.contains(&group));
        observations.without_quorum(partition).or_else(unled).map(|ms| (partition, ms))
    };
    observations.partitions.iter().filter_map(lasts).collect()
}

pub(super) fn without_leader(observations: &GridObservations) -> Vec<Finding> {
    let without = leaderless(observations);
    let Some(longest) = without.iter().map(|(_, ms)| *ms).max() else { return Vec::new() };
    let mut unreachable: Vec<NodeId> =
        without.iter().flat_map(|(partition, _)| partition.nodes.iter().copied()).collect();
    unreachable.sort_unstable();
    unreachable.dedup();
    unreachable.retain(|node| !observations.is_reachable(*node));
    let count = counted(without.len(), "partition");
    let has = if without.len() == 1 { "has" } else { "have" };
    let (lacks, remedy) = match unreachable.is_empty() {
        true => (
            "leader",
            "their peers are running but elect no leader: check that they can reach each other, and check their logs",
        ),
        false => (
            "quorum",
            "restart the unreachable peers: a partition needs more than half of its replicas. If their disks are \
             lost, `keystead recover` shows what a forced recovery would lose",
        ),
    };
    let since = if longest > 0 { format!(" (for {})", duration(longest)) } else { String::new() };
    let what = format!("{count} {has} no {lacks}{since}: reads and writes there are blocked");
    let mut finding = Finding::new(Severity::Critical, "no_leader", what, remedy)
        .shown_by(format!("partitions {}", listed(without.iter().map(|(partition, _)| partition.id))));
    if !unreachable.is_empty() {
        finding = finding
            .shown_by(format!("unreachable: {}", listed(unreachable.iter().map(|node| observations.name(*node)))));
    }
    vec![finding]
}

pub(super) fn lagging(observations: &GridObservations) -> Vec<Finding> {
    let moving = |lag: &Lag| observations.partitions.iter().any(|one| one.id.group() == lag.group && one.moving);
    let mut by_peer: BTreeMap<NodeId, Vec<&Lag>> = BTreeMap::new();
    for lag in observations.reports().flat_map(|(_, report)| &report.lagging) {
        // Unreachable peers and new replicas are expected to lag.
        if lag.for_ms >= LAGS_MS && observations.is_reachable(lag.node) && !moving(lag) {
            by_peer.entry(lag.node).or_default().push(lag);
        }
    }
    let finding = |(node, mut lags): (NodeId, Vec<&Lag>)| {
        lags.sort_by_key(|lag| std::cmp::Reverse(lag.entries));
        let longest = lags.iter().map(|lag| lag.for_ms).max().unwrap_or(0);
        let (name, count) = (observations.name(node), counted(lags.len(), "partition"));
        let what = format!("{name} has been lagging in {count} for {}", duration(longest));
        let remedy =
            format!("it catches up automatically if it can: check that {name}'s disk, CPU and network keep up");
        let mut finding = Finding::new(Severity::Warning, "lagging", what, remedy);
        finding.evidence = lags.into_iter().take(SHOWN).map(lacks).collect();
        finding
    };
    by_peer.into_iter().map(finding).collect()
}

/// Replicas that are behind and do not catch up, however little they lack.
pub(super) fn stalled(observations: &GridObservations) -> Vec<Finding> {
    let finding = |peer: &PeerObservations| {
        let lags: Vec<&Lag> = observations.stalled.iter().filter(|lag| lag.node == peer.node).collect();
        if lags.is_empty() || peer.report.as_ref().is_some_and(|report| report.rebuilding) {
            return None;
        }
        let name = &peer.name;
        let what = format!("{name} is not catching up in {}", counted(lags.len(), "group"));
        let remedy = format!(
            "a replica that is receiving a snapshot resumes by itself. Otherwise check {name}'s log, disk and network; \
             if its data directory was restored from a copy, start it with an empty one"
        );
        let mut finding = Finding::new(Severity::Warning, "stalled", what, remedy);
        finding.evidence = lags.into_iter().take(SHOWN).map(lacks).collect();
        Some(finding)
    };
    observations.peers.iter().filter_map(finding).collect()
}

fn lacks(lag: &Lag) -> String {
    let group = lag.group.partition().map_or_else(|| "the meta group".to_owned(), |id| format!("partition {id}"));
    format!("{group} lacks {} entries", lag.entries)
}

/// Reports partitions whose placement lists too few replicas, regardless of which peers are reachable.
pub(super) fn too_few_replicas(observations: &GridObservations) -> Vec<Finding> {
    let short = observations.partitions.iter().filter(|partition| partition.nodes.len() < observations.replicas);
    let (count, fewest) = short
        .fold((0, observations.replicas), |(count, fewest), partition| (count + 1, fewest.min(partition.nodes.len())));
    if count == 0 {
        return Vec::new();
    }
    let active = observations.peers.iter().filter(|peer| peer.takes_replicas()).count();
    let wanted = observations.replicas;
    let what = format!(
        "{} of {} have {fewest} of {wanted} replicas",
        count,
        counted(observations.partitions.len(), "partition")
    );
    let missing = wanted.saturating_sub(active);
    let start = format!("start {}", counted(missing, "more peer"));
    let found = match missing {
        0 => Finding::new(
            Severity::Warning,
            "too_few_replicas",
            what,
            "the grid creates the missing replicas automatically",
        )
        .run("keystead rebalance status"),
        // A single peer is presumably intended, so it only gets a note. Two peers look safer, but stop twice as often.
        _ if fewest == 1 => {
            let remedy = format!("{start}: data held by a single peer is lost with its disk");
            Finding::new(Severity::Note, "too_few_replicas", what, remedy)
        }
        _ if fewest == 2 => {
            let remedy =
                format!("{start}: a quorum needs both of two replicas, so the loss of either stops reads and writes");
            Finding::new(Severity::Warning, "too_few_replicas", what, remedy)
        }
        _ => Finding::new(Severity::Note, "too_few_replicas", what, start),
    };
    vec![found.shown_by(format!("{} to hold them", counted(active, "peer")))]
}
