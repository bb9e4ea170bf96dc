//! Computes the desired placement of one partition from its row, the ring's target and member liveness: the nodes to
//! add, the replicas to remove, and the reason. Pure.

use super::moves::{Liveness, is_lost};
use super::pause::MoveReason;
use super::rows::{MemberIntent, MemberRow, PlacementRow};
use super::view::{MetaView, Versioned};
use keystead_base::types::{NodeId, ReplicaId};
use std::collections::BTreeSet;

/// The desired placement of one partition.
pub(super) struct DesiredPlacement<'a> {
    /// The current row.
    pub(super) placed: &'a Versioned<PlacementRow>,
    /// The desired nodes, preferred leader first.
    pub(super) wanted: Vec<NodeId>,
    /// Desired nodes that have no replica yet.
    pub(super) coming: Vec<NodeId>,
    /// Replicas to remove.
    pub(super) leaving: Vec<(ReplicaId, NodeId)>,
    /// Lower is more urgent.
    pub(super) urgency: u8,
    /// The reason for the move.
    pub(super) why: MoveReason,
}

/// Computes the desired placement from the ring's target nodes, preferred leader first.
pub(super) fn desired<'a>(
    view: &MetaView,
    liveness: &Liveness,
    placed: &'a Versioned<PlacementRow>,
    mut wanted: Vec<NodeId>,
    replicas: usize,
) -> DesiredPlacement<'a> {
    let present = &placed.row.replicas;
    replace_unreachable(view, liveness, &mut wanted, present);
    let is_removing = |node: NodeId| view.member(node).is_none_or(|row| row.intent == MemberIntent::Removing);
    // With too few nodes, existing replicas stay even on unreachable or draining nodes; only a removal drops a replica
    // without a replacement. Live replicas are preferred.
    let (there, away): (Vec<&_>, Vec<&_>) = present.iter().partition(|(_, node)| liveness.alive.contains(node));
    for (_, node) in there.into_iter().chain(away) {
        if wanted.len() < replicas.min(present.len()) && !wanted.contains(node) && !is_removing(*node) {
            wanted.push(*node);
        }
    }
    // A live peer also keeps its replica while a temporarily unreachable peer could later replace it.
    let living: Vec<NodeId> = present.iter().map(|(_, node)| *node).filter(|node| is_removing(*node)).collect();
    let living = living.into_iter().filter(|node| liveness.alive.contains(node));
    let short = replicas.min(present.len()).saturating_sub(wanted.len());
    if short > 0 {
        let room = short.min(eligible_member_count(view, liveness).saturating_sub(wanted.len()));
        wanted.extend(living.take(room));
    }
    let holds = |node: &NodeId| present.iter().any(|(_, at)| at == node);
    let goes_dead = |(_, node): &(ReplicaId, NodeId)| !wanted.contains(node) && !liveness.alive.contains(node);
    if present.len() < wanted.len() || present.iter().any(goes_dead) {
        redirect_to_available(view, liveness, &mut wanted, holds);
    }
    let coming: Vec<NodeId> = wanted.iter().copied().filter(|node| !holds(node)).collect();
    let leaving: Vec<_> = present.iter().copied().filter(|(_, node)| !wanted.contains(node)).collect();
    let lost = |(_, node): &(ReplicaId, NodeId)| is_lost(view, liveness, *node);
    let lives = |(_, node): &(ReplicaId, NodeId)| liveness.alive.contains(node);
    let drained =
        |(_, node): &(ReplicaId, NodeId)| view.member(*node).is_some_and(|row| row.intent != MemberIntent::Active);
    let (urgency, why) = match () {
        () if leaving.iter().any(|replica| lost(replica) && !lives(replica)) => (0, MoveReason::Lost),
        () if leaving.iter().any(lost) => (0, MoveReason::Removed),
        () if present.len() < wanted.len() => (0, MoveReason::Missing),
        () if !leaving.iter().all(lives) => (1, MoveReason::Away),
        () if leaving.iter().any(drained) => (2, MoveReason::Drained),
        () => (3, MoveReason::Share),
    };
    DesiredPlacement { placed, wanted, coming, leaving, urgency, why }
}

/// Lets a joining peer replace an unreachable replica rather than a live one that would move only for balance, which
/// restores full replication sooner. A peer started to replace the unreachable one takes all of its replicas, even
/// beyond its share. Skipped if the replicas would span fewer zones.
fn replace_unreachable(view: &MetaView, liveness: &Liveness, wanted: &mut [NodeId], present: &[(ReplicaId, NodeId)]) {
    let holds = |node: &NodeId| present.iter().any(|(_, at)| at == node);
    let lives = |node: &NodeId| liveness.alive.contains(node);
    let coming = wanted.iter().filter(|node| !holds(node) && lives(node)).count();
    let may_stay =
        |node: &NodeId| lives(node) && view.member(*node).is_some_and(|row| row.intent == MemberIntent::Active);
    let going: Vec<NodeId> =
        present.iter().map(|(_, node)| *node).filter(|node| !wanted.contains(node) && may_stay(node)).collect();
    // A node without a zone is its own zone.
    let zone = |node: &NodeId| view.member(*node).and_then(|row| row.zone.clone()).ok_or(*node);
    let zones = |nodes: &[NodeId]| nodes.iter().map(zone).collect::<BTreeSet<_>>().len();
    let away: Vec<usize> = (0..wanted.len()).filter(|at| holds(&wanted[*at]) && !lives(&wanted[*at])).collect();
    let heir = liveness.heir.filter(|heir| may_stay(heir) && !wanted.contains(heir) && !going.contains(heir));
    for (at, comes) in away.into_iter().zip(going.into_iter().take(coming).chain(heir)) {
        let before = (zones(wanted), std::mem::replace(&mut wanted[at], comes));
        if zones(wanted) < before.0 {
            wanted[at] = before.1;
        }
    }
}

/// The number of members eligible for data, including temporarily unreachable ones.
fn eligible_member_count(view: &MetaView, liveness: &Liveness) -> usize {
    let may =
        |row: &&MemberRow| row.intent == MemberIntent::Active && row.weight > 0 && !liveness.gone.contains(&row.node);
    view.members.values().map(|member| &member.row).filter(may).count()
}

/// Redirects repairs from a peer that is unreachable or out of disk space to one that is available. The result is an
/// ordinary replica, which moves to the ring's target once that peer can accept it.
fn redirect_to_available(view: &MetaView, liveness: &Liveness, wanted: &mut [NodeId], holds: impl Fn(&NodeId) -> bool) {
    let zone = |node: &NodeId| view.member(*node).and_then(|row| row.zone.as_ref());
    for at in 0..wanted.len() {
        let takes = liveness.alive.contains(&wanted[at]) && !liveness.full.contains(&wanted[at]);
        if holds(&wanted[at]) || takes {
            continue;
        }
        let others = || wanted.iter().enumerate().filter(|(other, _)| *other != at).map(|(_, node)| node);
        let zones: BTreeSet<_> = others().map(zone).collect();
        let takes = |row: &&MemberRow| {
            let active = row.intent == MemberIntent::Active && row.weight > 0 && !wanted.contains(&row.node);
            active && liveness.alive.contains(&row.node) && !liveness.full.contains(&row.node)
        };
        let burden = |row: &&MemberRow| view.held_by(row.node).count() as u64 * 1000 / u64::from(row.weight);
        let able = view.members.values().map(|member| &member.row).filter(takes);
        let best = able.min_by_key(|row| (!holds(&row.node), zones.contains(&zone(&row.node)), burden(row)));
        if let Some(row) = best {
            wanted[at] = row.node;
        }
    }
}
