//! Computes the row changes for bootstrap, members, replica replacement and new maps. Pure.

use super::bootstrap::{BootstrapPeer, BootstrapRecord};
use super::codec::{Extra, Row};
use super::keys::MetaKey;
use super::rows::{
    GridBootstrapPeer, GridRow, MapIdsRow, MapRow, MemberIntent, MemberRow, PlacementRow, ReplicaIdsRow,
};
use super::view::{MetaView, Versioned};
use crate::ring::{self, RingNode};
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{
    Condition, GroupId, Incarnation, MapDescriptor, MapId, MapOptions, MapSpec, NodeId, PartitionId, ReplicaId,
};
use std::collections::{BTreeMap, BTreeSet};

/// Map id 0 is the meta group's built-in map.
const FIRST_MAP_ID: u32 = 1;

/// A conditional write of one row. In a list, each change is written only if the preceding ones were. If one is
/// rejected, the whole list is recomputed from a newer view. Earlier writes are harmless: at worst they leave an unused
/// id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowChange {
    /// The row.
    pub key: String,
    /// `Absent`, or the revision at which it was read.
    pub condition: Condition,
    /// The new bytes; `None` deletes the row, or only makes sure that it is absent.
    pub value: Option<Bytes>,
}

impl RowChange {
    pub(super) fn of<R: Row>(key: &MetaKey, revision: Option<u64>, row: &R) -> Result<Self> {
        let condition = revision.map_or(Condition::Absent, Condition::Revision);
        Ok(RowChange { key: key.to_string(), condition, value: Some(row.encode()?) })
    }

    /// Deletes a row that was read at a revision.
    pub(super) fn delete(key: &MetaKey, revision: u64) -> Self {
        RowChange { key: key.to_string(), condition: Condition::Revision(revision), value: None }
    }

    /// A guard that changes nothing: the accompanying changes are written only if this row is absent.
    pub(super) fn absent(key: &MetaKey) -> Self {
        RowChange { key: key.to_string(), condition: Condition::Absent, value: None }
    }
}

/// The rows of a new grid. Replica ids start at 1: first the meta group's, one per bootstrap peer in order, then the
/// partitions'. The grid row comes last, so a reader that sees it sees all rows.
///
/// # Errors
/// `Internal` when a row cannot be encoded.
pub fn bootstrap_rows(record: &BootstrapRecord) -> Result<Vec<(String, Bytes)>> {
    let mut next: ReplicaId = 1;
    let mut placed = |group: GroupId, nodes: Vec<NodeId>, formed: bool| {
        let replicas: Vec<(ReplicaId, NodeId)> = (next..).zip(nodes).collect();
        next += replicas.len() as ReplicaId;
        PlacementRow { formed, ..PlacementRow::first(group, replicas) }
    };
    let founders = record.founders.iter().map(|founder| founder.node).collect();
    let mut placement = vec![placed(GroupId::META, founders, true)];
    let ring_node = |f: &BootstrapPeer| RingNode { node: f.node, weight: f.weight, zone: f.zone.clone(), leads: true };
    let nodes: Vec<RingNode> = record.founders.iter().map(ring_node).collect();
    let target = ring::place(&nodes, record.partitions, record.replicas, &[]);
    for (partition, nodes) in (0..).map(PartitionId).zip(target.replicas) {
        placement.push(placed(partition.group(), nodes, false));
    }
    let mut rows = Vec::new();
    for founder in &record.founders {
        rows.push((MetaKey::Member(founder.node).to_string(), first_member_row(founder, record.created_ms).encode()?));
    }
    for row in placement {
        rows.push((MetaKey::Placement(row.group).to_string(), row.encode()?));
    }
    let extra = Extra::new();
    rows.push((MetaKey::ReplicaIds.to_string(), ReplicaIdsRow { next, extra: extra.clone() }.encode()?));
    rows.push((MetaKey::MapIds.to_string(), MapIdsRow { next: FIRST_MAP_ID, extra }.encode()?));
    rows.push((MetaKey::Grid.to_string(), grid_row(record).encode()?));
    Ok(rows)
}

fn first_member_row(founder: &BootstrapPeer, since: u64) -> MemberRow {
    MemberRow {
        node: founder.node,
        name: founder.name.clone(),
        address: founder.address.clone(),
        zone: founder.zone.clone(),
        weight: founder.weight,
        incarnation: Incarnation(0),
        since,
        intent: MemberIntent::Active,
        tasks: Vec::new(),
        extra: Extra::new(),
    }
}

fn grid_row(record: &BootstrapRecord) -> GridRow {
    let founder = |founder: &BootstrapPeer| GridBootstrapPeer { node: founder.node, address: founder.address.clone() };
    GridRow {
        grid: record.grid,
        founders: record.founders.iter().map(founder).collect(),
        partitions: record.partitions,
        replicas: record.replicas,
        created_ms: record.created_ms,
        extra: Extra::new(),
    }
}

/// Allocates `count` replica ids. Returns the first id and the change that allocates them.
pub(super) fn issue(view: &MetaView, count: u64) -> Result<(ReplicaId, RowChange)> {
    let issuer = view.replica_ids.as_ref();
    let Versioned { revision, row } = issuer.ok_or_else(|| missing(&MetaKey::ReplicaIds))?;
    let issued = ReplicaIdsRow { next: row.next + count, ..row.clone() };
    Ok((row.next, RowChange::of(&MetaKey::ReplicaIds, Some(*revision), &issued)?))
}

pub(super) fn missing(key: &MetaKey) -> Error {
    Error::new(Code::NotReady, format!("the meta group has no row {key} yet"))
}

/// A new replica in place of one that lost its log, vote or state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    /// The node, which stays.
    pub node: NodeId,
    /// The new id; it joins as a learner before the old one is removed.
    pub new: ReplicaId,
    /// The writes, in order.
    pub changes: Vec<RowChange>,
}

/// Replaces a lost replica with one under a new id on the same node. `None` if the placement no longer lists it because
/// it was already replaced.
///
/// # Errors
/// `NotReady` before bootstrap.
pub fn replacement(view: &MetaView, group: GroupId, lost: ReplicaId) -> Result<Option<Replacement>> {
    let Some(Versioned { revision, row }) = view.placement.get(&group) else { return Ok(None) };
    let (new, issued) = issue(view, 1)?;
    let mut row = row.clone();
    row.version += 1;
    let mut all = row.replicas.iter_mut().chain(&mut row.learners);
    let Some((replica, node)) = all.find(|(replica, _)| *replica == lost) else { return Ok(None) };
    *replica = new;
    let node = *node;
    // A replica that was leaving anyway is removed immediately, without a replacement.
    if row.leaving.contains(&lost) {
        row.leaving.retain(|id| *id != lost);
        row.replicas.retain(|(id, _)| *id != new);
        let gone = RowChange::of(&MetaKey::Placement(group), Some(*revision), &row)?;
        return Ok(Some(Replacement { node, new: lost, changes: vec![gone] }));
    }
    row.lead = row.lead.map(|lead| if lead == lost { new } else { lead });
    let replaced = RowChange::of(&MetaKey::Placement(group), Some(*revision), &row)?;
    Ok(Some(Replacement { node, new, changes: vec![issued, replaced] }))
}

/// Differences between the meta group's desired and committed membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Learners {
    /// Allocates ids for members that have none. Write these, in order, before adding learners.
    pub changes: Vec<RowChange>,
    /// Wanted and not in the membership: to be added as learners.
    pub add: Vec<(ReplicaId, NodeId)>,
    /// In the membership but not in the placement: to be removed once its replacement is a voter.
    pub remove: Vec<ReplicaId>,
}

/// Compares the meta group's committed membership (voters and learners) with the grid's members. Every member
/// replicates the meta group, so that it has the metadata locally.
///
/// # Errors
/// `NotReady` before bootstrap.
pub fn missing_learners(view: &MetaView, membership: &BTreeMap<ReplicaId, NodeId>) -> Result<Learners> {
    let key = MetaKey::Placement(GroupId::META);
    let Versioned { revision, row } = view.placement.get(&GroupId::META).ok_or_else(|| missing(&key))?;
    let wanted: BTreeMap<ReplicaId, NodeId> = row.replicas.iter().chain(&row.learners).copied().collect();
    let placed: BTreeSet<NodeId> = wanted.values().copied().collect();
    let unplaced: Vec<NodeId> = view.members.keys().copied().filter(|node| !placed.contains(node)).collect();
    let mut learners = Learners {
        add: wanted.iter().filter(|(id, _)| !membership.contains_key(id)).map(|(id, node)| (*id, *node)).collect(),
        remove: membership.keys().copied().filter(|id| !wanted.contains_key(id)).collect(),
        changes: Vec::new(),
    };
    if !unplaced.is_empty() {
        let (first, issued) = issue(view, unplaced.len() as u64)?;
        let mut row = row.clone();
        row.version += 1;
        row.learners.extend((first..).zip(unplaced));
        learners.changes = vec![issued, RowChange::of(&key, Some(*revision), &row)?];
    }
    Ok(learners)
}

/// Records a member that joins, or returns with a different name, address, zone, weight or incarnation. No changes if
/// the row is up to date or has a later incarnation.
///
/// # Errors
/// `MemberRemoved` for a removed node; `Internal` when the row cannot be encoded.
pub fn member_change(view: &MetaView, member: &MemberRow) -> Result<Vec<RowChange>> {
    let key = MetaKey::Member(member.node);
    if view.removed.contains_key(&member.node) {
        return Err(Error::new(Code::MemberRemoved, "this node was removed from the grid").at(&*member.name));
    }
    let Some(Versioned { revision, row }) = view.members.get(&member.node) else {
        // A stale view may have missed both the node's join and its removal.
        return Ok(vec![RowChange::of(&key, None, member)?, RowChange::absent(&MetaKey::Removed(member.node))]);
    };
    let extra = row.extra.clone().into_iter().chain(member.extra.clone()).collect();
    let changed = MemberRow { since: row.since, intent: row.intent, extra, ..member.clone() };
    if changed == *row || row.incarnation > member.incarnation {
        return Ok(Vec::new());
    }
    Ok(vec![RowChange::of(&key, Some(*revision), &changed)?])
}

/// Like [`member_change`], for a join request. The request lists no tasks, so a returning member keeps its recorded
/// tasks until it reports them.
///
/// # Errors
/// See [`member_change`].
pub fn joined(view: &MetaView, member: &MemberRow) -> Result<Vec<RowChange>> {
    let tasks = view.member(member.node).map(|row| row.tasks.clone()).unwrap_or_default();
    member_change(view, &MemberRow { tasks, ..member.clone() })
}

/// Records that a group has been initialized. `None` if that is already recorded.
///
/// # Errors
/// `NotReady` when there is no such group.
pub fn formed(view: &MetaView, group: GroupId) -> Result<Option<RowChange>> {
    let key = MetaKey::Placement(group);
    let Versioned { revision, row } = view.placement.get(&group).ok_or_else(|| missing(&key))?;
    if row.formed {
        return Ok(None);
    }
    let row = PlacementRow { formed: true, founded_from: None, version: row.version + 1, ..row.clone() };
    RowChange::of(&key, Some(*revision), &row).map(Some)
}

/// A planned creation of a map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewMap {
    /// Its descriptor: the present one, or the one that the changes create.
    pub descriptor: MapDescriptor,
    /// The writes, in order; empty if the map exists.
    pub changes: Vec<RowChange>,
}

/// Creates a map unless it exists.
///
/// # Errors
/// `MapExists` when it exists with other codecs, schema or options; `InvalidRequest` for invalid options; `NotReady`
/// before bootstrap.
pub fn new_map(view: &MetaView, wanted: &MapSpec) -> Result<NewMap> {
    if let Some(present) = view.map(&wanted.name) {
        if !wanted.matches(present) {
            let describe = |d: &MapDescriptor| {
                format!("{} keys and {} values, schema {}, {}", d.key_codec, d.value_codec, d.schema, d.options)
            };
            let asked = wanted.descriptor(present.id);
            let what = format!("map {:?} has {}; the request has {}", wanted.name, describe(present), describe(&asked));
            return Err(Error::new(Code::MapExists, what));
        }
        return Ok(NewMap { descriptor: present.clone(), changes: Vec::new() });
    }
    wanted.options.as_ref().map_or(Ok(()), MapOptions::check)?;
    let issuer = view.map_ids.as_ref().ok_or_else(|| missing(&MetaKey::MapIds))?;
    let issued = MapIdsRow { next: issuer.row.next + 1, ..issuer.row.clone() };
    let descriptor = wanted.descriptor(MapId(issuer.row.next));
    let row = MapRow { descriptor: descriptor.clone(), extra: Extra::new() };
    let changes = vec![
        RowChange::of(&MetaKey::MapIds, Some(issuer.revision), &issued)?,
        RowChange::of(&MetaKey::Map(wanted.name.clone()), None, &row)?,
    ];
    Ok(NewMap { descriptor, changes })
}

#[cfg(test)]
mod tests;
