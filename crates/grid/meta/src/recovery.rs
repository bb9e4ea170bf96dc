//! Plans forced recovery after a permanent loss of peers. From the survivors' replicas, it computes which groups lost
//! their quorum and the row changes that recover them. Pure. Only an operator decides that a peer is lost.

use super::codec::Extra;
use super::keys::MetaKey;
use super::planner::{RowChange, issue, missing};
use super::rows::{MemberIntent, MemberRow, PlacementRow, RemovedRow, ReplicaIdsRow};
use super::view::{MetaView, Versioned};
use keystead_base::error::Result;
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A surviving peer's replica of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SurvivingReplica {
    /// The group.
    pub group: GroupId,
    /// The peer.
    pub node: NodeId,
    /// Its replica.
    pub replica: ReplicaId,
    /// Term and index of its last entry; `None` if it never had one.
    pub last: Option<(u64, u64)>,
    /// The group's voters, as this replica knows: two sets in a joint change, none if it does not run.
    pub voters: Vec<BTreeMap<ReplicaId, NodeId>>,
    /// Whether its rows are consistent, which may not hold after an interrupted snapshot transfer.
    pub whole: bool,
}

/// A group that has lost its quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The group.
    pub group: GroupId,
    /// The most up-to-date surviving replica, if any.
    pub best: Option<SurvivingReplica>,
    /// The nodes of the missing voters.
    pub gone: BTreeSet<NodeId>,
}

/// The groups in which no surviving replica can reach a quorum, each with its best survivor.
pub fn losses(groups: impl IntoIterator<Item = GroupId>, remains: &[SurvivingReplica]) -> Vec<Loss> {
    losses_without(groups, remains, &BTreeSet::new())
}

/// As [`losses`], where the `fenced` replicas still have their data but cannot vote.
pub fn losses_without(
    groups: impl IntoIterator<Item = GroupId>,
    remains: &[SurvivingReplica],
    fenced: &BTreeSet<ReplicaId>,
) -> Vec<Loss> {
    let mut by_group: BTreeMap<GroupId, Vec<&SurvivingReplica>> = BTreeMap::new();
    for one in remains {
        by_group.entry(one.group).or_default().push(one);
    }
    let loss = |group: GroupId| {
        let left = by_group.get(&group).map_or(&[][..], Vec::as_slice);
        let is_there = |id: &ReplicaId| !fenced.contains(id) && left.iter().any(|one| one.replica == *id);
        let has_quorum =
            |voters: &BTreeMap<ReplicaId, NodeId>| voters.keys().filter(|id| is_there(id)).count() > voters.len() / 2;
        if left.iter().any(|one| !one.voters.is_empty() && one.voters.iter().all(has_quorum)) {
            return None;
        }
        let voters = left.iter().flat_map(|one| &one.voters).flatten();
        let gone = voters.filter(|(id, _)| !is_there(id)).map(|(_, node)| *node).collect();
        // The log with the later last term has everything committed before that term, regardless of length. The node id
        // makes the choice deterministic.
        let rank = |one: &&&SurvivingReplica| (one.whole, one.last, Reverse(one.node));
        let best = left.iter().filter(|one| one.last.is_some()).max_by_key(rank).map(|one| (*one).clone());
        Some(Loss { group, best, gone })
    };
    groups.into_iter().filter_map(loss).collect()
}

/// Marks the lost peers as removed, whatever replicas are still assigned to them, so that they cannot rejoin.
fn remove_lost_peers(view: &MetaView, lost: &BTreeSet<NodeId>) -> Result<Vec<RowChange>> {
    let mut changes = Vec::new();
    for Versioned { revision, row } in view.members.values().filter(|member| lost.contains(&member.row.node)) {
        if row.intent != MemberIntent::Removing {
            let going = MemberRow { intent: MemberIntent::Removing, ..row.clone() };
            changes.push(RowChange::of(&MetaKey::Member(row.node), Some(*revision), &going)?);
        }
        if !view.removed.contains_key(&row.node) {
            let note = RemovedRow { node: row.node, name: row.name.clone(), extra: Extra::new() };
            changes.push(RowChange::of(&MetaKey::Removed(row.node), None, &note)?);
        }
    }
    Ok(changes)
}

/// Force-recovers the meta group with a single voter. Only the survivors remain members, and they get new replicas. No
/// changes if this is already recorded.
///
/// # Errors
/// `NotReady` before bootstrap.
pub fn force_recovered_meta(
    view: &MetaView,
    (replica, node): (ReplicaId, NodeId),
    survivors: &BTreeSet<NodeId>,
) -> Result<Vec<RowChange>> {
    let key = MetaKey::Placement(GroupId::META);
    let Versioned { revision, row } = view.placement.get(&GroupId::META).ok_or_else(|| missing(&key))?;
    if row.all().any(|(id, _)| id == replica) {
        return Ok(Vec::new());
    }
    let lost = view.members.keys().copied().filter(|member| !survivors.contains(member)).collect();
    let mut changes = remove_lost_peers(view, &lost)?;
    let alone = founded(row, (replica, node), None);
    changes.push(RowChange::of(&key, Some(*revision), &PlacementRow { formed: true, ..alone })?);
    let ids = view.replica_ids.as_ref().ok_or_else(|| missing(&MetaKey::ReplicaIds))?;
    let issued = ReplicaIdsRow { next: ids.row.next.max(replica + 1), ..ids.row.clone() };
    changes.push(RowChange::of(&MetaKey::ReplicaIds, Some(ids.revision), &issued)?);
    Ok(changes)
}

fn founded(row: &PlacementRow, first: (ReplicaId, NodeId), from: Option<ReplicaId>) -> PlacementRow {
    PlacementRow {
        version: row.version + 1,
        replicas: vec![first],
        learners: Vec::new(),
        leaving: Vec::new(),
        lead: None,
        switching: false,
        why: None,
        formed: false,
        founded_from: from,
        ..row.clone()
    }
}

/// Force-recovers partitions with a single voter each, from the best surviving replica or else empty on one of the
/// `survivors`. The peers of their lost voters are removed. Partitions already being recovered on a surviving peer are
/// skipped.
///
/// # Errors
/// `NotReady` before bootstrap.
pub fn force_recovered_partitions(
    view: &MetaView,
    losses: &[Loss],
    survivors: &BTreeSet<NodeId>,
) -> Result<Vec<RowChange>> {
    let wanted: Vec<_> = losses.iter().filter_map(|loss| Some((loss, view.placement.get(&loss.group)?))).collect();
    let is_begun = |row: &PlacementRow| {
        row.founded_from.is_some() && row.replicas.first().is_some_and(|(_, node)| survivors.contains(node))
    };
    let wanted: Vec<_> = wanted.into_iter().filter(|(_, placed)| !is_begun(&placed.row)).collect();
    if wanted.is_empty() || survivors.is_empty() {
        return Ok(Vec::new());
    }
    let gone = wanted.iter().flat_map(|(loss, placed)| {
        let placed = placed.row.all().map(|(_, node)| node);
        loss.gone.iter().copied().chain(placed).filter(|node| !survivors.contains(node))
    });
    let mut changes = remove_lost_peers(view, &gone.collect())?;
    let (first, issued) = issue(view, wanted.len() as u64)?;
    changes.push(issued);
    for (at, (loss, placed)) in wanted.into_iter().enumerate() {
        let new = first + at as ReplicaId;
        let (node, from) = match &loss.best {
            Some(best) => (best.node, best.replica),
            None => (survivors.iter().copied().nth(at % survivors.len()).unwrap_or_default(), 0),
        };
        let row = founded(&placed.row, (new, node), Some(from));
        changes.push(RowChange::of(&MetaKey::Placement(loss.group), Some(placed.revision), &row)?);
    }
    Ok(changes)
}

#[cfg(test)]
mod tests;
