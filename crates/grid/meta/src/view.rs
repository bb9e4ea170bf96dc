//! A decoded view of all meta rows.

use super::access::Users;
use super::apps::Apps;
use super::catalog::Catalog;
use super::codec::Row;
use super::keys::MetaKey;
use super::partitions::{self, Range};
use super::pause::PauseRow;
use super::pipelines::Pipelines;
use super::rows::{
    DroppedRow, GridRow, MapIdsRow, MapRow, MemberIntent, MemberRow, PlacementRow, RemovedRow, ReplicaIdsRow,
};
use super::secrets::Secrets;
use crate::ring::RingNode;
use keystead_base::error::Result;
use keystead_base::types::{GroupId, MapDescriptor, MapId, NodeId, PartitionId, ReplicaId, Slot};
use std::collections::BTreeMap;

/// A row with the revision that a change of it must name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Versioned<R> {
    /// Revision of the write that made it.
    pub revision: u64,
    /// The row.
    pub row: R,
}

/// The cluster metadata at one point in time. Rows of kinds unknown to this version are omitted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetaView {
    /// The highest revision seen.
    pub version: u64,
    /// The grid row; `None` before bootstrap.
    pub grid: Option<Versioned<GridRow>>,
    /// The members.
    pub members: BTreeMap<NodeId, Versioned<MemberRow>>,
    /// The desired placement of each group, including the meta group.
    pub placement: BTreeMap<GroupId, Versioned<PlacementRow>>,
    /// The maps, by name.
    pub maps: BTreeMap<String, Versioned<MapRow>>,
    /// Dropped maps whose cleanup is not complete.
    pub dropped: BTreeMap<MapId, Versioned<DroppedRow>>,
    /// Permanently removed nodes.
    pub removed: BTreeMap<NodeId, Versioned<RemovedRow>>,
    /// The replica id allocator.
    pub replica_ids: Option<Versioned<ReplicaIdsRow>>,
    /// The map id allocator.
    pub map_ids: Option<Versioned<MapIdsRow>>,
    /// Present while movement is paused.
    pub pause: Option<Versioned<PauseRow>>,
    pub pipelines: Pipelines,
    /// The tables and views of SQL.
    pub catalog: Catalog,
    pub apps: Apps,
    pub secrets: Secrets,
    pub(super) users: Users,
    pub(super) partitions: partitions::Table,
}

impl MetaView {
    /// A view without rows that has seen this revision.
    pub fn at_revision(version: u64) -> Self {
        MetaView { version, ..MetaView::default() }
    }

    /// Builds a view from all rows: (key, revision, bytes).
    ///
    /// # Errors
    /// `CorruptRow`, naming the row that cannot be read.
    pub fn build<'a>(rows: impl IntoIterator<Item = (&'a str, u64, &'a [u8])>) -> Result<Self> {
        let mut view = MetaView::default();
        for (key, revision, bytes) in rows {
            view.set(key, revision, Some(bytes))?;
        }
        Ok(view)
    }

    /// Applies a row's new value, or its deletion, at a revision.
    ///
    /// # Errors
    /// `CorruptRow`, naming the row; the view is then unchanged.
    pub fn set(&mut self, key: &str, revision: u64, bytes: Option<&[u8]>) -> Result<()> {
        match MetaKey::parse(key) {
            None => self.set_in_part(key, revision, bytes)?,
            Some(MetaKey::Grid) => self.grid = read(key, revision, bytes)?,
            Some(MetaKey::ReplicaIds) => self.replica_ids = read(key, revision, bytes)?,
            Some(MetaKey::MapIds) => self.map_ids = read(key, revision, bytes)?,
            Some(MetaKey::Pause) => self.pause = read(key, revision, bytes)?,
            Some(MetaKey::Member(node)) => put(&mut self.members, node, read(key, revision, bytes)?),
            Some(MetaKey::Placement(group)) => put(&mut self.placement, group, read(key, revision, bytes)?),
            Some(MetaKey::Dropped(map)) => put(&mut self.dropped, map, read(key, revision, bytes)?),
            Some(MetaKey::Removed(node)) => put(&mut self.removed, node, read(key, revision, bytes)?),
            Some(MetaKey::Map(name)) => put(&mut self.maps, name, read(key, revision, bytes)?),
        }
        self.version = self.version.max(revision);
        Ok(())
    }

    /// Applies a row without a [`MetaKey`] to the part that knows its key, if one does.
    fn set_in_part(&mut self, key: &str, revision: u64, bytes: Option<&[u8]>) -> Result<()> {
        self.pipelines.set(key, revision, bytes)?;
        self.partitions.set(key, revision, bytes)?;
        self.apps.set(key, revision, bytes)?;
        self.secrets.set(key, revision, bytes)?;
        self.users.set(key, revision, bytes);
        self.catalog.set(key, revision, bytes)
    }

    /// The number of partitions; 0 before bootstrap.
    pub fn partitions(&self) -> u32 {
        self.partition_table().map_or(self.first_partitions(), |table| table.ranges.len() as u32)
    }

    /// The partition that holds a slot; `None` before bootstrap.
    pub fn partition_of(&self, slot: Slot) -> Option<PartitionId> {
        self.range_at(slot).map(|range| range.id)
    }

    /// A group's desired placement.
    pub fn placement_of(&self, group: GroupId) -> Option<&PlacementRow> {
        self.placement.get(&group).map(|placed| &placed.row)
    }

    /// A group's voters, the preferred leader first.
    pub fn replicas(&self, group: GroupId) -> &[(ReplicaId, NodeId)] {
        self.placement_of(group).map_or(&[], |row| &row.replicas)
    }

    /// The replicas that a node should hold: (group, replica), voters and learners.
    pub fn held_by(&self, node: NodeId) -> impl Iterator<Item = (GroupId, ReplicaId)> {
        self.placement.iter().flat_map(move |(group, placed)| {
            placed.row.all().filter(move |(_, at)| *at == node).map(|(replica, _)| (*group, replica))
        })
    }

    /// Whether a replica id is retired: it was allocated, and no placement lists it any more. An id and its placement
    /// are written together, so a view has both or neither. During a group's forced recovery, all its surviving
    /// replicas are kept.
    pub fn is_given_up(&self, group: GroupId, replica: ReplicaId) -> bool {
        let issued = self.replica_ids.as_ref().is_some_and(|ids| ids.row.next > replica);
        let names = |row: &PlacementRow| row.founded_from.is_some() || row.all().any(|(id, _)| id == replica);
        let named = self.placement_of(group).map_or(!self.is_retired(group), names);
        issued && !named
    }

    /// A member.
    pub fn member(&self, node: NodeId) -> Option<&MemberRow> {
        self.members.get(&node).map(|member| &member.row)
    }

    /// Where a member is reached.
    pub fn address(&self, node: NodeId) -> Option<&str> {
        self.member(node).map(|member| member.address.as_str())
    }

    /// A map by its name.
    pub fn map(&self, name: &str) -> Option<&MapDescriptor> {
        self.maps.get(name).map(|map| &map.row.descriptor)
    }

    /// A map by its id.
    pub fn map_by_id(&self, id: MapId) -> Option<&MapDescriptor> {
        self.maps.values().map(|map| &map.row.descriptor).find(|descriptor| descriptor.id == id)
    }

    /// The members as ring nodes.
    pub fn ring_nodes(&self) -> Vec<RingNode> {
        self.ring_nodes_of(self.members.values().map(|member| &member.row), |_| true)
    }

    /// The given members as ring nodes; `counts` as in [`MetaView::needed_tasks`].
    pub(super) fn ring_nodes_of<'a>(
        &self,
        rows: impl Iterator<Item = &'a MemberRow>,
        counts: impl Fn(NodeId) -> bool,
    ) -> Vec<RingNode> {
        let needed = self.needed_tasks(&counts);
        let weight = |row: &MemberRow| if row.intent == MemberIntent::Active { row.weight } else { 0 };
        let node = |row: &MemberRow| RingNode {
            node: row.node,
            weight: weight(row),
            zone: row.zone.clone(),
            leads: has_all_tasks(row, &needed) && self.runs_pipelines(row, &counts),
        };
        rows.map(node).collect()
    }

    /// Whether a member has registered every task and pipeline that the grid needs; other members only follow. `counts`
    /// as in [`MetaView::needed_tasks`].
    pub fn may_lead(&self, member: &MemberRow, counts: impl Fn(NodeId) -> bool) -> bool {
        has_all_tasks(member, &self.needed_tasks(&counts)) && self.runs_pipelines(member, counts)
    }

    /// The tasks that the grid needs, each at the highest registered version. Only members accepted by `counts` are
    /// considered: a task registered only on a dead member cannot run anywhere, and must not prevent the others from
    /// leading.
    pub fn needed_tasks(&self, counts: impl Fn(NodeId) -> bool) -> BTreeMap<&str, u32> {
        let mut needed = BTreeMap::new();
        for task in self.data_members().filter(|member| counts(member.node)).flat_map(|member| &member.tasks) {
            let version = needed.entry(task.name.as_str()).or_insert(task.version);
            *version = task.version.max(*version);
        }
        needed
    }

    /// Per partition, in the order of slots, the nodes that should hold it in the end, the preferred leader first.
    pub fn table(&self) -> Vec<Vec<NodeId>> {
        let row = |range: &Range| self.placement_of(range.id.group()).map(PlacementRow::target);
        let nodes = |target: Vec<(ReplicaId, NodeId)>| target.into_iter().map(|(_, node)| node).collect();
        self.ranges().iter().map(|range| row(range).map(nodes).unwrap_or_default()).collect()
    }
}

fn has_all_tasks(member: &MemberRow, needed: &BTreeMap<&str, u32>) -> bool {
    let carries =
        |name: &str, version: u32| member.tasks.iter().any(|task| task.name == name && task.version >= version);
    needed.iter().all(|(name, version)| carries(name, *version))
}

pub(super) fn read<R: Row>(key: &str, revision: u64, bytes: Option<&[u8]>) -> Result<Option<Versioned<R>>> {
    let Some(bytes) = bytes else { return Ok(None) };
    let row = R::decode(bytes).map_err(|error| error.at(format!("meta row {key}")))?;
    Ok(Some(Versioned { revision, row }))
}

pub(super) fn put<K: Ord, R>(rows: &mut BTreeMap<K, R>, key: K, row: Option<R>) {
    match row {
        Some(row) => drop(rows.insert(key, row)),
        None => drop(rows.remove(&key)),
    }
}
