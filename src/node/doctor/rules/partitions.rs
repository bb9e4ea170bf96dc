//! Partitions that nobody leads, replicas that lag or are missing.

use super::super::facts::{GridFacts, Lag, PartitionFacts, PeerFacts};
use super::super::finding::{Finding, Severity};
use super::{counted, lasting, listed};
use crate::meta::MemberIntent;
use crate::types::NodeId;
use std::collections::BTreeMap;

/// An election takes less.
pub(super) const NO_LEADER_MS: u64 = 1_500;
/// A replica that lacks a few entries for less is at work.
const LAGS_MS: u64 = 10_000;
/// Lags that are shown of one peer.
const SHOWN: usize = 3;

/// Partitions that nobody can read or write, and for how long at least.
pub fn leaderless<'a>(facts: &'a GridFacts) -> Vec<(&'a PartitionFacts, u64)> {
    let led = facts.led();
    let mut since = BTreeMap::new();
    for lasting in facts.reports().flat_map(|(_, report)| &report.leaderless) {
        let longest = since.entry(lasting.what).or_insert(0);
        *longest = lasting.for_ms.max(*longest);
    }
    let lasts = |partition: &'a PartitionFacts| {
        let group = partition.id.group();
        // One that nobody speaks of may be led by a peer that does not answer.
        let unled = || since.get(&group).copied().filter(|ms| *ms >= NO_LEADER_MS && !led.contains(&group));
        facts.without_majority(partition).or_else(unled).map(|ms| (partition, ms))
    };
    facts.partitions.iter().filter_map(lasts).collect()
}

pub(super) fn without_leader(facts: &GridFacts) -> Vec<Finding> {
    let without = leaderless(facts);
    let Some(longest) = without.iter().map(|(_, ms)| *ms).max() else { return Vec::new() };
    let mut away: Vec<NodeId> = without.iter().flat_map(|(partition, _)| partition.nodes.iter().copied()).collect();
    away.sort_unstable();
    away.dedup();
    away.retain(|node| !facts.is_there(*node));
    let count = counted(without.len(), "partition");
    let has = if without.len() == 1 { "has" } else { "have" };
    let (lacks, remedy) = match away.is_empty() {
        true => (
            "leader",
            "their peers are there and do not agree: see that they reach each other, and what their logs say",
        ),
        false => (
            "majority",
            "start the peers again that are away: a partition needs more than half of its replicas. If their disks are \
             lost, `keystead recover` says what that costs",
        ),
    };
    let since = if longest > 0 { format!(", for {}", lasting(longest)) } else { String::new() };
    let what = format!("{count} {has} no {lacks}{since}: reads and writes there wait");
    let mut finding = Finding::new(Severity::Critical, "no_leader", what, remedy)
        .shown_by(format!("partitions {}", listed(without.iter().map(|(partition, _)| partition.id))));
    if !away.is_empty() {
        finding = finding.shown_by(format!("away: {}", listed(away.iter().map(|node| facts.name(*node)))));
    }
    vec![finding]
}

pub(super) fn lagging(facts: &GridFacts) -> Vec<Finding> {
    let moving = |lag: &Lag| facts.partitions.iter().any(|one| one.id.group() == lag.group && one.moving);
    let mut by_peer: BTreeMap<NodeId, Vec<&Lag>> = BTreeMap::new();
    for lag in facts.reports().flat_map(|(_, report)| &report.lagging) {
        // One that is away lags, of course; and so does a newcomer.
        if lag.for_ms >= LAGS_MS && facts.is_there(lag.node) && !moving(lag) {
            by_peer.entry(lag.node).or_default().push(lag);
        }
    }
    let finding = |(node, mut lags): (NodeId, Vec<&Lag>)| {
        lags.sort_by_key(|lag| std::cmp::Reverse(lag.entries));
        let longest = lags.iter().map(|lag| lag.for_ms).max().unwrap_or(0);
        let (name, count) = (facts.name(node), counted(lags.len(), "partition"));
        let what = format!("{name} lags behind in {count}, for {}", lasting(longest));
        let remedy =
            format!("it catches up by itself if it can: see that {name}'s disk, processor and network keep up");
        let mut finding = Finding::new(Severity::Warning, "lagging", what, remedy);
        finding.evidence = lags.into_iter().take(SHOWN).map(lacks).collect();
        finding
    };
    by_peer.into_iter().map(finding).collect()
}

/// Replicas that are behind and do not catch up, however little they lack.
pub(super) fn stalled(facts: &GridFacts) -> Vec<Finding> {
    let finding = |peer: &PeerFacts| {
        let lags: Vec<&Lag> = facts.stalled.iter().filter(|lag| lag.node == peer.node).collect();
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
    facts.peers.iter().filter_map(finding).collect()
}

fn lacks(lag: &Lag) -> String {
    let group = lag.group.partition().map_or_else(|| "the meta group".to_owned(), |id| format!("partition {id}"));
    format!("{group} lacks {} entries", lag.entries)
}

/// Replicas that are missing though nobody is away: nobody holds them.
pub(super) fn too_few_replicas(facts: &GridFacts) -> Vec<Finding> {
    let short = facts.partitions.iter().filter(|partition| partition.nodes.len() < facts.replicas);
    let (count, fewest) =
        short.fold((0, facts.replicas), |(count, fewest), partition| (count + 1, fewest.min(partition.nodes.len())));
    if count == 0 {
        return Vec::new();
    }
    let active = facts.peers.iter().filter(|peer| peer.intent == MemberIntent::Active).count();
    let wanted = facts.replicas;
    let what =
        format!("{} of {} have {fewest} of {wanted} replicas", count, counted(facts.partitions.len(), "partition"));
    let missing = wanted.saturating_sub(active);
    let start = format!("start {}", counted(missing, "more peer"));
    let found = match missing {
        0 => Finding::new(Severity::Warning, "too_few_replicas", what, "the grid creates the others by itself")
            .run("keystead rebalance status"),
        // A grid of one is what its owner wanted: told, not warned. Two look safer, and stop twice as often.
        _ if fewest == 1 => {
            let remedy = format!("{start}: what one peer alone holds is lost with its disk");
            Finding::new(Severity::Note, "too_few_replicas", what, remedy)
        }
        _ if fewest == 2 => {
            let remedy =
                format!("{start}: of two replicas both are needed, so the loss of either stops reads and writes");
            Finding::new(Severity::Warning, "too_few_replicas", what, remedy)
        }
        _ => Finding::new(Severity::Note, "too_few_replicas", what, start),
    };
    vec![found.shown_by(format!("{} to hold them", counted(active, "peer")))]
}
