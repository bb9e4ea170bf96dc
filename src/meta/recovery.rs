//! What is left of the grid's groups when peers are lost for good, and the rows with which they are founded
//! anew. Pure: what the surviving peers have goes in; losses and row changes come out. It never decides
//! that a peer is lost: people do.

use super::codec::Extra;
use super::keys::MetaKey;
use super::planner::{RowChange, issue, missing};
use super::rows::{MemberIntent, MemberRow, PlacementRow, RemovedRow, ReplicaIdsRow};
use super::view::{MetaView, Versioned};
use crate::error::Result;
use crate::types::{GroupId, NodeId, ReplicaId};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// What a surviving peer has of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remains {
    /// The group.
    pub group: GroupId,
    /// The peer.
    pub node: NodeId,
    /// Its replica.
    pub replica: ReplicaId,
    /// Term and index of its last entry; `None` of one that never had any.
    pub last: Option<(u64, u64)>,
    /// The group's voters, as this replica knows: two sets in a joint change, none if it does not run.
    pub voters: Vec<BTreeMap<ReplicaId, NodeId>>,
    /// Whether its rows are of one moment: a copy that was being made may not have got that far.
    pub whole: bool,
}

/// A group that has lost the majority of its voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The group.
    pub group: GroupId,
    /// The replica that has most of it; `None` where no copy is left.
    pub best: Option<Remains>,
    /// The voters' nodes that are not there.
    pub gone: BTreeSet<NodeId>,
}

/// The groups that none of the surviving replicas can go on with, each with what is left of it.
pub fn losses(groups: impl IntoIterator<Item = GroupId>, remains: &[Remains]) -> Vec<Loss> {
    losses_without(groups, remains, &BTreeSet::new())
}

/// As [`losses`], where the `fenced` replicas still have their data but cannot vote.
pub(crate) fn losses_without(
    groups: impl IntoIterator<Item = GroupId>,
    remains: &[Remains],
    fenced: &BTreeSet<ReplicaId>,
) -> Vec<Loss> {
    let mut by_group: BTreeMap<GroupId, Vec<&Remains>> = BTreeMap::new();
    for one in remains {
        by_group.entry(one.group).or_default().push(one);
    }
    let loss = |group: GroupId| {
        let left = by_group.get(&group).map_or(&[][..], Vec::as_slice);
        let is_there = |id: &ReplicaId| !fenced.contains(id) && left.iter().any(|one| one.replica == *id);
        let has_majority =
            |voters: &BTreeMap<ReplicaId, NodeId>| voters.keys().filter(|id| is_there(id)).count() > voters.len() / 2;
        if left.iter().any(|one| !one.voters.is_empty() && one.voters.iter().all(has_majority)) {
            return None;
        }
        let voters = left.iter().flat_map(|one| &one.voters).flatten();
        let gone = voters.filter(|(id, _)| !is_there(id)).map(|(_, node)| *node).collect();
        // Of two logs the one with the later last term has all that was committed before it, whatever their
        // lengths. The rest makes the choice the same wherever it is made.
        let rank = |one: &&&Remains| (one.whole, one.last, Reverse(one.node));
        let best = left.iter().filter(|one| one.last.is_some()).max_by_key(rank).map(|one| (*one).clone());
        Some(Loss { group, best, gone })
    };
    groups.into_iter().filter_map(loss).collect()
}

/// The lost peers are members no more, whatever they still were to hold, and refused if they come back.
fn cut_off(view: &MetaView, lost: &BTreeSet<NodeId>) -> Result<Vec<RowChange>> {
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

/// The meta group goes on with one voter, and without any member but the survivors, which get new replicas.
/// Nothing when the rows say so already.
///
/// # Errors
/// `NotReady` before the grid is founded.
pub fn meta_founded_anew(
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
    let mut changes = cut_off(view, &lost)?;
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

/// Partitions go on with one voter each, made of the best that is left, or of nothing on one of the
/// `survivors`; the peers of their lost voters are cut off. Those that are founded anew already, on a peer
/// that is there, are left alone.
///
/// # Errors
/// `NotReady` before the grid is founded.
pub fn partitions_founded_anew(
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
    let mut changes = cut_off(view, &gone.collect())?;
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
#[path = "recovery_tests.rs"]
mod tests;
