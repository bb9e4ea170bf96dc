//! Rules for the meta group, stalled moves, misplaced leaders and leaving members.

use super::partitions::NO_LEADER_MS;
use super::{counted, duration, listed};
use crate::admin::doctor::observations::{GridObservations, PeerObservations};
use keystead_base::types::{GroupId, NodeId};
use keystead_meta::{MemberIntent, spare_voters};
use keystead_wire::report::{Finding, Severity};
use std::collections::BTreeMap;

/// Minimum number of members for a meta group that tolerates a failure.
const ENOUGH_MEMBERS: usize = 3;
/// A move without progress for less than this may just be queued.
const STUCK_MS: u64 = 30_000;
/// Leadership normally returns to the preferred replica within seconds.
const MISPLACED_MS: u64 = 60_000;

pub(super) fn meta_group(observations: &GridObservations) -> Vec<Finding> {
    let voters = &observations.meta_voters;
    let reachable = voters.iter().filter(|node| observations.is_reachable(**node)).count();
    if voters.is_empty() {
        return Vec::new();
    }
    let unreachable: Vec<String> =
        voters.iter().filter(|node| !observations.is_reachable(**node)).map(|node| observations.name(*node)).collect();
    let shown = match unreachable.is_empty() {
        true => format!("voters: {}", listed(voters.iter().map(|node| observations.name(*node)))),
        false => format!("voters unreachable: {}", listed(unreachable)),
    };
    if reachable <= voters.len() / 2 {
        let what = format!(
            "the meta group has lost its quorum ({reachable} of {} voters are reachable): partitions cannot move and \
             maps cannot be created",
            voters.len()
        );
        let remedy = "restart the unreachable voters";
        return vec![Finding::new(Severity::Critical, "meta_group", what, remedy).shown_by(shown)];
    }
    if let Some(for_ms) = without_leader(observations) {
        let what = format!(
            "the meta group has had no leader for {}: partitions cannot move and maps cannot be created",
            duration(for_ms)
        );
        let remedy =
            "its voters are running but elect no leader: check that they can reach each other, and check their logs";
        return vec![Finding::new(Severity::Critical, "meta_group", what, remedy).shown_by(shown)];
    }
    let members =
        observations.peers.iter().filter(|peer| peer.takes_replicas() && observations.is_reachable(peer.node));
    // With fewer members, more voters are not possible.
    if members.count() < ENOUGH_MEMBERS || spare_voters(reachable, voters.len()) > 0 {
        return Vec::new();
    }
    let what =
        format!("the meta group cannot tolerate another failure: {reachable} of {} voters are reachable", voters.len());
    let remedy = "restart or remove the unreachable voter; if it stays unreachable, another member replaces it";
    vec![Finding::new(Severity::Warning, "meta_group", what, remedy).shown_by(shown)]
}

/// How long the meta group has had no leader, according to its followers.
fn without_leader(observations: &GridObservations) -> Option<u64> {
    let led = observations.reports().any(|(_, report)| report.led.contains(&GroupId::META));
    let without =
        observations.reports().flat_map(|(_, report)| &report.leaderless).filter(|one| one.what == GroupId::META);
    without.map(|one| one.for_ms).max().filter(|for_ms| !led && *for_ms >= NO_LEADER_MS)
}

pub(super) fn paused(observations: &GridObservations) -> Vec<Finding> {
    let finding = |by: &String| {
        let what = format!("{by} has paused rebalancing: joining and leaving peers have to wait");
        let remedy = "resume rebalancing once the pause is no longer needed";
        Finding::new(Severity::Note, "paused", what, remedy).run("keystead rebalance resume")
    };
    observations.paused_by.iter().map(finding).collect()
}

pub(super) fn stuck(observations: &GridObservations) -> Vec<Finding> {
    let all = observations.reports().flat_map(|(_, report)| &report.stuck_moves);
    let stuck: Vec<_> = all.filter(|one| one.for_ms >= STUCK_MS).collect();
    let Some(longest) = stuck.iter().map(|one| one.for_ms).max() else { return Vec::new() };
    let (count, since) = (counted(stuck.len(), "partition"), duration(longest));
    let what = format!("{count} should move, but made no progress for {since}");
    let remedy = "check whether a peer involved is unreachable, out of disk space or overloaded";
    let partitions = listed(stuck.iter().filter_map(|one| one.what.partition()));
    vec![
        Finding::new(Severity::Warning, "stuck_move", what, remedy)
            .shown_by(format!("partitions {partitions}"))
            .run("keystead rebalance status"),
    ]
}

pub(super) fn uneven_leaders(observations: &GridObservations) -> Vec<Finding> {
    let mut misplaced: BTreeMap<NodeId, Vec<(GroupId, u64)>> = BTreeMap::new();
    for one in observations.reports().flat_map(|(_, report)| &report.misplaced).filter(|one| one.for_ms >= MISPLACED_MS)
    {
        misplaced.entry(one.what.1).or_default().push((one.what.0, one.for_ms));
    }
    let leaders = observations.reports().map(|(peer, report)| format!("{} {}", peer.name, report.led.len()));
    let leaders = format!("groups led: {}", listed(leaders));
    let finding = |(node, groups): (NodeId, Vec<(GroupId, u64)>)| {
        let longest = groups.iter().map(|(_, ms)| *ms).max().unwrap_or(0);
        let name = observations.name(node);
        let count = counted(groups.len(), "more partition");
        let what = format!("leaders are unbalanced: {name} should lead {count} (for {})", duration(longest));
        let remedy = format!("check whether {name} is lagging, gives up its leaderships or lacks a task");
        Finding::new(Severity::Warning, "uneven_leaders", what, remedy)
            .shown_by(leaders.clone())
            .run("keystead members")
    };
    misplaced.into_iter().map(finding).collect()
}

/// Reports a member whose replicas no other peer can take, so that it would never finish leaving.
fn cannot_leave(observations: &GridObservations, peer: &PeerObservations, held: &str) -> Option<Finding> {
    let count_without_quorum = observations.count_without_quorum(peer.node);
    if peer.intent == MemberIntent::Removing && count_without_quorum > 0 && !observations.is_reachable(peer.node) {
        let what = format!(
            "{} is being removed, but {count_without_quorum} of its {held} cannot be re-created elsewhere",
            peer.name
        );
        let remedy = "restart it until the removal completes: those partitions have no quorum without it";
        return Some(Finding::new(Severity::Warning, "leaving", what, remedy));
    }
    let copies = observations.partitions.iter().filter(|partition| partition.nodes.contains(&peer.node));
    let copies = copies.map(|partition| partition.nodes.len()).max()?;
    let takers = observations.peers.iter().filter(|other| other.takes_replicas()).count();
    (peer.intent == MemberIntent::Draining && takers < copies).then(|| {
        let what = format!("{} is being drained, but no peer is left to take its {held}", peer.name);
        Finding::new(Severity::Warning, "leaving", what, "start another peer, or undo the drain")
            .run(format!("keystead drain {} --undo", peer.name))
    })
}

/// Reports the progress of members that are being drained or removed.
pub(super) fn leaving(observations: &GridObservations) -> Vec<Finding> {
    let finding = |peer: &PeerObservations| {
        let held = counted(peer.replicas as usize, "partition replica");
        if let Some(found) = cannot_leave(observations, peer, &held) {
            return Some(found);
        }
        if peer.intent == MemberIntent::Removing && peer.replicas > 0 && !observations.is_reachable(peer.node) {
            let what =
                format!("{} is unreachable and is being removed: its {held} are being re-created elsewhere", peer.name);
            let remedy = "keep the other peers running until then: those partitions tolerate one failure less";
            return Some(Finding::new(Severity::Warning, "leaving", what, remedy).run("keystead rebalance status"));
        }
        let (what, remedy) = match (peer.intent, peer.replicas) {
            (MemberIntent::Active, _) => return None,
            (MemberIntent::Draining, 0) => (format!("{} is drained", peer.name), "it can be shut down"),
            (MemberIntent::Draining, _) => {
                (format!("{} is being drained", peer.name), "keep it running until it is empty")
            }
            (MemberIntent::Removing, _) => {
                (format!("{} is being removed", peer.name), "keep it running until the removal completes")
            }
        };
        let found = Finding::new(Severity::Note, "leaving", what, remedy).shown_by(format!("it holds {held}"));
        Some(if peer.replicas > 0 { found.run("keystead rebalance status") } else { found })
    };
    observations.peers.iter().filter_map(finding).collect()
}
