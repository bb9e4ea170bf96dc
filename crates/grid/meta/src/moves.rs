//! Plans partition moves and records their completion. Pure: computes row changes from the meta rows and member
//! liveness.
//!
//! A move starts with one write: the placement row lists the new replicas as learners, under new ids, and the voters
//! they replace as leaving. The group's leader marks the row before it changes the voters. A marked move is never
//! abandoned, because that would destroy a replica that may already vote. Another write completes the move once the
//! committed voters match the target. The row is the only record of a move, so any meta group leader can continue it.

use super::desired::{DesiredPlacement, desired};
use super::keys::MetaKey;
use super::pause::{MoveReason, same_pause};
use super::planner::{RowChange, issue, missing};
use super::rows::{MemberIntent, MemberRow, PlacementRow};
use super::view::{MetaView, Versioned};
use crate::ring::{self, RingNode};
use keystead_base::error::Result;
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum placement rows that one plan reorders. Changing the preferred leader moves no data.
const MAX_REORDERED: usize = 64;

/// Member liveness as seen by the planning peer. Only a hint for choosing targets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Liveness {
    /// Nodes that gossip reports as alive.
    pub alive: BTreeSet<NodeId>,
    /// Members declared dead: unreachable for so long that their replicas are re-created elsewhere.
    pub gone: BTreeSet<NodeId>,
    /// The member that was started to replace the only unreachable one, if any.
    pub heir: Option<NodeId>,
    /// Members whose disk is full: no replica is sent there.
    pub full: BTreeSet<NodeId>,
    /// Moves that make no progress; they are abandoned and replanned.
    pub stuck: BTreeSet<GroupId>,
}

/// Limits on concurrent moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MoveLimits {
    /// Moves in the whole grid.
    pub per_grid: usize,
    /// Moves to or from one node; multiplied by `REPAIRS` for repairs.
    pub per_node: usize,
}

/// Multiplier of the per-node limit for repairs, since another failure before they finish may lose data. Large
/// transfers from one peer still run serially, but their setup and completion overlap.
const REPAIRS: usize = 16;

impl MoveLimits {
    /// The per-node limit for moves with this reason.
    pub(super) fn at_node(&self, why: MoveReason) -> usize {
        if why.is_repair() { self.per_node.saturating_mul(REPAIRS) } else { self.per_node }
    }
}

/// A move that the plan begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    /// The partition's group.
    pub group: GroupId,
    /// New replicas.
    pub coming: Vec<(ReplicaId, NodeId)>,
    /// Replicas to remove.
    pub leaving: Vec<(ReplicaId, NodeId)>,
    /// The reason for the move.
    pub why: MoveReason,
}

/// Changes to write atomically.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MovePlan {
    /// The rows.
    pub changes: Vec<RowChange>,
    /// The moves that these changes start.
    pub begun: Vec<PlannedMove>,
    /// The moves that these changes abandon.
    pub abandoned: Vec<GroupId>,
    /// Moves deferred by a limit, an unavailable target node, a missing quorum or a pause.
    pub waiting: usize,
}

/// Plans the next moves from the current placement towards the target.
///
/// # Errors
/// `NotReady` before bootstrap.
pub fn plan_moves(view: &MetaView, liveness: &Liveness, limits: &MoveLimits) -> Result<MovePlan> {
    plan_moves_avoiding(view, liveness, &Avoided::new(), limits)
}

/// Per partition, the nodes that must not get a replica of it for now.
pub type Avoided = BTreeMap<GroupId, BTreeSet<NodeId>>;

/// As [`plan_moves`]. A repair chooses another node than an avoided one; any other move waits, and takes no slot.
pub fn plan_moves_avoiding(
    view: &MetaView,
    liveness: &Liveness,
    avoided: &Avoided,
    limits: &MoveLimits,
) -> Result<MovePlan> {
    let mut plan = plan(view, liveness, avoided, limits, MAX_REORDERED)?;
    if !plan.begun.is_empty() {
        plan.changes.insert(0, same_pause(view)?);
    }
    Ok(plan)
}

/// The liveness for one partition: its avoided nodes count as full.
fn liveness_for<'a>(liveness: &'a Liveness, avoided: &Avoided, group: GroupId) -> Cow<'a, Liveness> {
    let mut liveness = Cow::Borrowed(liveness);
    if let Some(nodes) = avoided.get(&group) {
        liveness.to_mut().full.extend(nodes);
    }
    liveness
}

/// Like [`plan_moves`] without limits, for previews.
pub(super) fn plan_all(view: &MetaView, liveness: &Liveness) -> Result<MovePlan> {
    let unlimited = MoveLimits { per_grid: usize::MAX, per_node: usize::MAX };
    plan(view, liveness, &Avoided::new(), &unlimited, usize::MAX)
}

fn plan(
    view: &MetaView,
    liveness: &Liveness,
    avoided: &Avoided,
    limits: &MoveLimits,
    reordered_max: usize,
) -> Result<MovePlan> {
    let grid = view.grid.as_ref().ok_or_else(|| missing(&MetaKey::Grid))?;
    let nodes = candidates(view, liveness);
    if nodes.iter().all(|node| node.weight == 0) {
        return Ok(MovePlan::default());
    }
    let target = ring::place(&nodes, view.partitions(), grid.row.replicas, &view.table()).replicas;
    let mut plan = MovePlan::default();
    let mut placements = Vec::new();
    for (range, nodes) in view.ranges().iter().zip(target) {
        let Some(placed) = view.placement.get(&range.id.group()).filter(|placed| placed.row.formed) else { continue };
        if placed.row.is_moving() {
            let otherwise = || desired(view, liveness, placed, nodes, grid.row.replicas);
            if should_abandon(view, liveness, &placed.row) || is_obsolete(view, liveness, &placed.row, otherwise) {
                plan.changes.push(abandoned(placed)?);
                plan.abandoned.push(placed.row.group);
            }
            continue;
        }
        let liveness = liveness_for(liveness, avoided, placed.row.group);
        placements.push(desired(view, &liveness, placed, nodes, grid.row.replicas));
    }
    if view.is_repartitioning() {
        // Children are placed for the new count, so balancing the present partitions would copy data twice.
        placements.retain(|desired| desired.why != MoveReason::Share);
    }
    reorder(&placements, reordered_max, &mut plan)?;
    begin(view, liveness, avoided, limits, placements, &mut plan)?;
    Ok(plan)
}

/// Members eligible for data: those that are alive, and those that have replicas and are not declared dead.
pub(super) fn candidates(view: &MetaView, liveness: &Liveness) -> Vec<RingNode> {
    let partitions = view.placement.values().map(|placed| &placed.row).filter(|row| view.is_in_use(row.group));
    let holders: BTreeSet<NodeId> = partitions.flat_map(PlacementRow::all).map(|(_, node)| node).collect();
    let takes = |node: &NodeId| liveness.alive.contains(node) && !liveness.full.contains(node);
    let stays =
        |row: &&MemberRow| !liveness.gone.contains(&row.node) && (takes(&row.node) || holders.contains(&row.node));
    let rows = view.members.values().map(|member| &member.row).filter(stays);
    view.ring_nodes_of(rows, |node| !liveness.gone.contains(&node))
}

/// Whether a move cannot complete and its new replicas are certainly not voters yet.
fn should_abandon(view: &MetaView, liveness: &Liveness, row: &PlacementRow) -> bool {
    if row.switching {
        return false;
    }
    // A paused move would block the repair of its partition.
    let holds_up = || !view.may_copy(row) && row.replicas.iter().any(|(_, node)| liveness.gone.contains(node));
    liveness.stuck.contains(&row.group)
        || row.learners.iter().any(|(_, node)| is_lost(view, liveness, *node))
        || (view.may_move(MoveReason::Lost) && holds_up())
}

/// Whether a move waits for a replica that it keeps, and would now be planned differently. The group's leader waits for
/// a lost node if the move only removes replicas, and for a full one in any move. That must not hold up its drain.
fn is_obsolete<'a>(
    view: &MetaView,
    liveness: &Liveness,
    row: &PlacementRow,
    otherwise: impl FnOnce() -> DesiredPlacement<'a>,
) -> bool {
    let target = row.target();
    let is_leaving = |node: NodeId| view.member(node).is_some_and(|row| row.intent != MemberIntent::Active);
    let waits_for = |(_, node): &(ReplicaId, NodeId)| {
        (row.learners.is_empty() && is_lost(view, liveness, *node))
            || (liveness.full.contains(node) && is_leaving(*node))
    };
    if row.switching || !target.iter().any(waits_for) {
        return false;
    }
    let kept: BTreeSet<NodeId> = target.iter().map(|(_, node)| *node).collect();
    otherwise().wanted.into_iter().collect::<BTreeSet<_>>() != kept
}

/// Whether a node is declared dead or being removed.
pub(super) fn is_lost(view: &MetaView, liveness: &Liveness, node: NodeId) -> bool {
    liveness.gone.contains(&node) || view.member(node).is_none_or(|row| row.intent == MemberIntent::Removing)
}

/// Abandons a move. `None` when nothing moves, or when its new replicas may already be voters.
pub fn abandon_move(view: &MetaView, group: GroupId) -> Result<Option<RowChange>> {
    view.placement
        .get(&group)
        .filter(|placed| placed.row.is_moving() && !placed.row.switching)
        .map(abandoned)
        .transpose()
}

fn abandoned(placed: &Versioned<PlacementRow>) -> Result<RowChange> {
    let row = PlacementRow {
        version: placed.row.version + 1,
        learners: Vec::new(),
        leaving: Vec::new(),
        lead: None,
        switching: false,
        why: None,
        ..placed.row.clone()
    };
    RowChange::of(&MetaKey::Placement(row.group), Some(placed.revision), &row)
}

/// Reorders partitions whose replicas stay but whose preferred leader changes.
fn reorder(placements: &[DesiredPlacement<'_>], at_most: usize, plan: &mut MovePlan) -> Result<()> {
    let stays = |desired: &&DesiredPlacement<'_>| desired.coming.is_empty() && desired.leaving.is_empty();
    let first = |desired: &DesiredPlacement<'_>| desired.placed.row.replicas.first().map(|(_, node)| *node);
    let changes = |desired: &&DesiredPlacement<'_>| first(desired) != desired.wanted.first().copied();
    for desired in placements.iter().filter(stays).filter(changes).take(at_most) {
        let mut row = PlacementRow { version: desired.placed.row.version + 1, ..desired.placed.row.clone() };
        row.replicas.sort_by_key(|(_, node)| desired.wanted.iter().position(|wanted| wanted == node));
        plan.changes.push(RowChange::of(&MetaKey::Placement(row.group), Some(desired.placed.revision), &row)?);
    }
    Ok(())
}

/// Begins as many moves as the limits allow, the most urgent first.
fn begin(
    view: &MetaView,
    liveness: &Liveness,
    avoided: &Avoided,
    limits: &MoveLimits,
    placements: Vec<DesiredPlacement<'_>>,
    plan: &mut MovePlan,
) -> Result<()> {
    let mut load = Load::of(view, liveness);
    let mut placements: Vec<DesiredPlacement<'_>> =
        placements.into_iter().filter(|desired| !(desired.coming.is_empty() && desired.leaving.is_empty())).collect();
    placements.sort_by_key(|desired| desired.urgency);
    let mut chosen = Vec::new();
    for desired in placements {
        let liveness = &*liveness_for(liveness, avoided, desired.placed.row.group);
        let there = desired.coming.iter().all(|node| liveness.alive.contains(node) && !liveness.full.contains(node));
        let there = there && has_quorum(liveness, &desired.placed.row);
        let touched: Vec<NodeId> =
            desired.coming.iter().copied().chain(desired.leaving.iter().map(|(_, at)| *at)).collect();
        if there && view.may_move(desired.why) && load.has_room(limits, desired.why, &touched) {
            load.add(&touched);
            chosen.push(desired);
        } else {
            plan.waiting += 1;
        }
    }
    let ids = chosen.iter().map(|desired| desired.coming.len() as u64).sum();
    if ids == 0 && chosen.is_empty() {
        return Ok(());
    }
    let (mut next, issued) = issue(view, ids)?;
    if ids > 0 {
        plan.changes.push(issued);
    }
    for desired in chosen {
        let coming: Vec<(ReplicaId, NodeId)> = (next..).zip(desired.coming).collect();
        next += coming.len() as ReplicaId;
        let mut row = PlacementRow { version: desired.placed.row.version + 1, ..desired.placed.row.clone() };
        row.learners.clone_from(&coming);
        row.leaving = desired.leaving.iter().map(|(id, _)| *id).collect();
        let first = desired.wanted.first();
        let lead = row.all().find(|(_, node)| Some(node) == first).map(|(id, _)| id);
        row.lead = lead;
        row.switching = false;
        row.why = Some(desired.why);
        plan.changes.push(RowChange::of(&MetaKey::Placement(row.group), Some(desired.placed.revision), &row)?);
        plan.begun.push(PlannedMove { group: row.group, coming, leaving: desired.leaving, why: desired.why });
    }
    Ok(())
}

/// Whether a quorum of a partition's voters is alive. Without one, a move could wait forever and use up the limit that
/// feasible moves need.
pub(super) fn has_quorum(liveness: &Liveness, row: &PlacementRow) -> bool {
    let alive = row.replicas.iter().filter(|(_, node)| liveness.alive.contains(node)).count();
    alive * 2 > row.replicas.len()
}

/// Counts of moves in progress.
struct Load {
    grid: usize,
    nodes: BTreeMap<NodeId, usize>,
}

impl Load {
    fn of(view: &MetaView, liveness: &Liveness) -> Self {
        let mut load = Load { grid: 0, nodes: BTreeMap::new() };
        // Blocked moves do not count against the limits, so repairs proceed despite paused moves and partitions without
        // a quorum.
        let moves = |row: &&PlacementRow| row.is_moving() && view.may_copy(row) && has_quorum(liveness, row);
        for row in view.placement.values().map(|placed| &placed.row).filter(moves) {
            let leaving = row.replicas.iter().filter(|(id, _)| row.leaving.contains(id));
            let touched: Vec<NodeId> = row.learners.iter().chain(leaving).map(|(_, node)| *node).collect();
            load.add(&touched);
        }
        load
    }

    fn has_room(&self, limits: &MoveLimits, why: MoveReason, touched: &[NodeId]) -> bool {
        let room = |node: &NodeId| self.nodes.get(node).is_none_or(|count| *count < limits.at_node(why));
        self.grid < limits.per_grid && touched.iter().all(room)
    }

    fn add(&mut self, touched: &[NodeId]) {
        self.grid += 1;
        for node in touched {
            *self.nodes.entry(*node).or_default() += 1;
        }
    }
}

/// Sets or clears the mark that a moving group's voters may be changing. `None` if the row is already in that state or
/// the group is not moving.
///
/// # Errors
/// `Internal` when the row cannot be encoded.
pub fn switching(view: &MetaView, group: GroupId, switching: bool) -> Result<Option<RowChange>> {
    let moving = |placed: &&Versioned<PlacementRow>| placed.row.is_moving() && placed.row.switching != switching;
    let Some(placed) = view.placement.get(&group).filter(moving) else { return Ok(None) };
    let row = PlacementRow { version: placed.row.version + 1, switching, ..placed.row.clone() };
    RowChange::of(&MetaKey::Placement(group), Some(placed.revision), &row).map(Some)
}

/// Rewrites the mark of [`switching`], so that a stale attempt to clear an earlier mark fails. `None` if the row is not
/// marked.
///
/// # Errors
/// `Internal` when the row cannot be encoded.
pub fn switching_still(view: &MetaView, group: GroupId) -> Result<Option<RowChange>> {
    let marked = |placed: &&Versioned<PlacementRow>| placed.row.is_moving() && placed.row.switching;
    let Some(placed) = view.placement.get(&group).filter(marked) else { return Ok(None) };
    let row = PlacementRow { version: placed.row.version + 1, ..placed.row.clone() };
    RowChange::of(&MetaKey::Placement(group), Some(placed.revision), &row).map(Some)
}

/// Completes a move once the committed voters match the target. `None` if the group is not moving or they do not match
/// yet.
///
/// # Errors
/// `Internal` when the row cannot be encoded.
pub fn moved(view: &MetaView, group: GroupId, voters: &BTreeSet<ReplicaId>) -> Result<Option<RowChange>> {
    let Some(placed) = view.placement.get(&group).filter(|placed| placed.row.is_moving()) else { return Ok(None) };
    let replicas = placed.row.target();
    let wanted: BTreeSet<ReplicaId> = replicas.iter().map(|(id, _)| *id).collect();
    if wanted != *voters {
        return Ok(None);
    }
    let row = PlacementRow {
        version: placed.row.version + 1,
        replicas,
        learners: Vec::new(),
        leaving: Vec::new(),
        lead: None,
        switching: false,
        why: None,
        ..placed.row.clone()
    };
    RowChange::of(&MetaKey::Placement(group), Some(placed.revision), &row).map(Some)
}

#[cfg(test)]
mod tests;
