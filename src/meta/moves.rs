//! Which partitions move, and when they have moved. Pure: the rows and who stands where go in, row
//! changes come out.
//!
//! A move begins with one write: the placement row names the newcomers as learners, under new
//! replica ids, and the voters that they replace as leaving. The group's leader makes that true in
//! its membership, and says in the row that it is about to: a newcomer that may be a voter is not
//! given up, since giving up destroys it. When the committed voters are the wanted ones, another
//! write ends the move. Nothing else remembers a move, so whoever leads the meta group goes on with it.

use super::keys::MetaKey;
use super::pause::MoveReason;
use super::planner::{RowChange, issue, missing};
use super::rows::{MemberIntent, MemberRow, PlacementRow};
use super::view::{MetaView, Versioned};
use super::wishes::{Wish, wish};
use crate::error::Result;
use crate::ring::{self, RingNode};
use crate::types::{GroupId, NodeId, PartitionId, ReplicaId};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// Placement rows that one plan may reorder: a change of the preferred leader moves no data.
const MAX_REORDERED: usize = 64;

/// Who stands where, as the planning peer sees it: a hint for choosing targets, never a decision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// Nodes that gossip holds for alive.
    pub alive: BTreeSet<NodeId>,
    /// Members that have been away for so long that their replicas are to be created elsewhere.
    pub gone: BTreeSet<NodeId>,
    /// The member that was started in place of the only one that is missed, if one was.
    pub heir: Option<NodeId>,
    /// Members whose disk is full: no replica is sent there.
    pub full: BTreeSet<NodeId>,
    /// Moves that do not get on: they are given up, and planned anew.
    pub stuck: BTreeSet<GroupId>,
}

/// How much may move at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MoveLimits {
    /// Partitions of the grid.
    pub per_grid: usize,
    /// Partitions to or from one node; [`REPAIRS`] times as many where lost replicas are created anew.
    pub per_node: usize,
}

/// Until a lost replica is created anew, another loss may cost data; so more of them come at once. Large
/// copies from one peer go one after the other all the same, and what comes before and after each takes its time.
const REPAIRS: usize = 16;

impl MoveLimits {
    /// Partitions to or from one node that may move for this reason.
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
    /// Replicas that go.
    pub leaving: Vec<(ReplicaId, NodeId)>,
    /// Why.
    pub why: MoveReason,
}

/// What to write, all at once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MovePlan {
    /// The rows.
    pub changes: Vec<RowChange>,
    /// The moves that they begin.
    pub begun: Vec<PlannedMove>,
    /// The moves that they give up.
    pub abandoned: Vec<GroupId>,
    /// Moves that must wait: a limit is met, a newcomer or the partition's majority is not there, or movement is paused.
    pub waiting: usize,
}

/// Works out the next moves: from the placement as it is towards the target placement.
///
/// # Errors
/// `NotReady` before the grid is founded.
pub fn plan_moves(view: &MetaView, standing: &Standing, limits: &MoveLimits) -> Result<MovePlan> {
    plan_moves_avoiding(view, standing, &Avoided::new(), limits)
}

/// Per partition, the nodes that must not get a replica of it for now.
pub(crate) type Avoided = BTreeMap<GroupId, BTreeSet<NodeId>>;

/// As [`plan_moves`]. A repair chooses another node than an avoided one; any other move waits, and takes no slot.
pub(crate) fn plan_moves_avoiding(
    view: &MetaView,
    standing: &Standing,
    avoided: &Avoided,
    limits: &MoveLimits,
) -> Result<MovePlan> {
    plan(view, standing, avoided, limits, MAX_REORDERED)
}

/// The standing for one partition: its avoided nodes count as full.
fn standing_for<'a>(standing: &'a Standing, avoided: &Avoided, group: GroupId) -> Cow<'a, Standing> {
    let mut standing = Cow::Borrowed(standing);
    if let Some(nodes) = avoided.get(&group) {
        standing.to_mut().full.extend(nodes);
    }
    standing
}

/// As [`plan_moves`] with nothing left to wait for: what a preview shows.
pub(super) fn plan_all(view: &MetaView, standing: &Standing) -> Result<MovePlan> {
    let unlimited = MoveLimits { per_grid: usize::MAX, per_node: usize::MAX };
    plan(view, standing, &Avoided::new(), &unlimited, usize::MAX)
}

fn plan(
    view: &MetaView,
    standing: &Standing,
    avoided: &Avoided,
    limits: &MoveLimits,
    reordered_max: usize,
) -> Result<MovePlan> {
    let grid = view.grid.as_ref().ok_or_else(|| missing(&MetaKey::Grid))?;
    let nodes = candidates(view, standing);
    if nodes.iter().all(|node| node.weight == 0) {
        return Ok(MovePlan::default());
    }
    let target = ring::place(&nodes, grid.row.partitions, grid.row.replicas, &view.table()).replicas;
    let mut plan = MovePlan::default();
    let mut wishes = Vec::new();
    for (partition, nodes) in (0..).map(PartitionId).zip(target) {
        let Some(placed) = view.placement.get(&partition.group()).filter(|placed| placed.row.formed) else { continue };
        if placed.row.is_moving() {
            let otherwise = || wish(view, standing, placed, nodes, grid.row.replicas);
            if is_hopeless(view, standing, &placed.row) || is_overtaken(view, standing, &placed.row, otherwise) {
                plan.changes.push(abandoned(placed)?);
                plan.abandoned.push(placed.row.group);
            }
            continue;
        }
        let standing = standing_for(standing, avoided, placed.row.group);
        wishes.push(wish(view, &standing, placed, nodes, grid.row.replicas));
    }
    reorder(&wishes, reordered_max, &mut plan)?;
    begin(view, standing, avoided, limits, wishes, &mut plan)?;
    Ok(plan)
}

/// Members that may hold data: those that are there, and those that hold some and are not yet
/// given up.
fn candidates(view: &MetaView, standing: &Standing) -> Vec<RingNode> {
    let partitions = view.placement.values().map(|placed| &placed.row).filter(|row| row.group != GroupId::META);
    let holders: BTreeSet<NodeId> = partitions.flat_map(PlacementRow::all).map(|(_, node)| node).collect();
    let takes = |node: &NodeId| standing.alive.contains(node) && !standing.full.contains(node);
    let stays =
        |row: &&MemberRow| !standing.gone.contains(&row.node) && (takes(&row.node) || holders.contains(&row.node));
    let rows = view.members.values().map(|member| &member.row).filter(stays);
    view.ring_nodes_of(rows, |node| !standing.gone.contains(&node))
}

/// Whether a move's newcomers cannot be waited for, and are surely no voters yet.
fn is_hopeless(view: &MetaView, standing: &Standing, row: &PlacementRow) -> bool {
    if row.switching {
        return false;
    }
    // A move that rests would keep its partition from being repaired.
    let holds_up = || !view.may_copy(row) && row.replicas.iter().any(|(_, node)| standing.gone.contains(node));
    standing.stuck.contains(&row.group)
        || row.learners.iter().any(|(_, node)| is_lost(view, standing, *node))
        || (view.may_move(MoveReason::Lost) && holds_up())
}

/// Whether a move that only takes copies away was to leave one on a node that is lost since, and would
/// be another now: the group's leader waits for that node before it gives up others.
fn is_overtaken<'a>(
    view: &MetaView,
    standing: &Standing,
    row: &PlacementRow,
    otherwise: impl FnOnce() -> Wish<'a>,
) -> bool {
    let target = row.target();
    if row.switching || !row.learners.is_empty() || !target.iter().any(|(_, node)| is_lost(view, standing, *node)) {
        return false;
    }
    let kept: BTreeSet<NodeId> = target.iter().map(|(_, node)| *node).collect();
    otherwise().wanted.into_iter().collect::<BTreeSet<_>>() != kept
}

/// Whether a node is away for long, or is being removed.
pub(super) fn is_lost(view: &MetaView, standing: &Standing, node: NodeId) -> bool {
    standing.gone.contains(&node) || view.member(node).is_none_or(|row| row.intent == MemberIntent::Removing)
}

/// Abandons a move. `None` when nothing moves, or when its new replicas may already be voters.
pub(crate) fn abandon_move(view: &MetaView, group: GroupId) -> Result<Option<RowChange>> {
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

/// Partitions whose replicas stay, and whose preferred leader changes.
fn reorder(wishes: &[Wish<'_>], at_most: usize, plan: &mut MovePlan) -> Result<()> {
    let stays = |wish: &&Wish<'_>| wish.coming.is_empty() && wish.leaving.is_empty();
    let first = |wish: &Wish<'_>| wish.placed.row.replicas.first().map(|(_, node)| *node);
    let changes = |wish: &&Wish<'_>| first(wish) != wish.wanted.first().copied();
    for wish in wishes.iter().filter(stays).filter(changes).take(at_most) {
        let mut row = PlacementRow { version: wish.placed.row.version + 1, ..wish.placed.row.clone() };
        row.replicas.sort_by_key(|(_, node)| wish.wanted.iter().position(|wanted| wanted == node));
        plan.changes.push(RowChange::of(&MetaKey::Placement(row.group), Some(wish.placed.revision), &row)?);
    }
    Ok(())
}

/// Begins as many moves as the limits allow, the most urgent first.
fn begin(
    view: &MetaView,
    standing: &Standing,
    avoided: &Avoided,
    limits: &MoveLimits,
    wishes: Vec<Wish<'_>>,
    plan: &mut MovePlan,
) -> Result<()> {
    let mut load = Load::of(view, standing);
    let mut wishes: Vec<Wish<'_>> =
        wishes.into_iter().filter(|wish| !(wish.coming.is_empty() && wish.leaving.is_empty())).collect();
    wishes.sort_by_key(|wish| wish.urgency);
    let mut chosen = Vec::new();
    for wish in wishes {
        let standing = &*standing_for(standing, avoided, wish.placed.row.group);
        let there = wish.coming.iter().all(|node| standing.alive.contains(node) && !standing.full.contains(node));
        let there = there && has_majority(standing, &wish.placed.row);
        let touched: Vec<NodeId> = wish.coming.iter().copied().chain(wish.leaving.iter().map(|(_, at)| *at)).collect();
        if there && view.may_move(wish.why) && load.has_room(limits, wish.why, &touched) {
            load.add(&touched);
            chosen.push(wish);
        } else {
            plan.waiting += 1;
        }
    }
    let ids = chosen.iter().map(|wish| wish.coming.len() as u64).sum();
    if ids == 0 && chosen.is_empty() {
        return Ok(());
    }
    let (mut next, issued) = issue(view, ids)?;
    if ids > 0 {
        plan.changes.push(issued);
    }
    for wish in chosen {
        let coming: Vec<(ReplicaId, NodeId)> = (next..).zip(wish.coming).collect();
        next += coming.len() as ReplicaId;
        let mut row = PlacementRow { version: wish.placed.row.version + 1, ..wish.placed.row.clone() };
        row.learners.clone_from(&coming);
        row.leaving = wish.leaving.iter().map(|(id, _)| *id).collect();
        let first = wish.wanted.first();
        let lead = row.all().find(|(_, node)| Some(node) == first).map(|(id, _)| id);
        row.lead = lead;
        row.switching = false;
        row.why = Some(wish.why);
        plan.changes.push(RowChange::of(&MetaKey::Placement(row.group), Some(wish.placed.revision), &row)?);
        plan.begun.push(PlannedMove { group: row.group, coming, leaving: wish.leaving, why: wish.why });
    }
    Ok(())
}

/// Whether enough of a partition's voters are there to change who they are. Without them a move would wait, perhaps for
/// ever, and those that could be made would wait for its place.
fn has_majority(standing: &Standing, row: &PlacementRow) -> bool {
    let alive = row.replicas.iter().filter(|(_, node)| standing.alive.contains(node)).count();
    alive * 2 > row.replicas.len()
}

/// Moves under way, counted.
struct Load {
    grid: usize,
    nodes: BTreeMap<NodeId, usize>,
}

impl Load {
    fn of(view: &MetaView, standing: &Standing) -> Self {
        let mut load = Load { grid: 0, nodes: BTreeMap::new() };
        // What cannot go on takes no place: lost replicas are created anew while movement is paused, and beside
        // partitions that have lost their majority.
        let moves = |row: &&PlacementRow| row.is_moving() && view.may_copy(row) && has_majority(standing, row);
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

/// Writes down that a moving group's voters may be changed from now on, or that they surely are not
/// being changed. `None` when the row says so already, or nothing moves.
///
/// # Errors
/// `Internal`, when the row cannot be encoded.
pub fn switching(view: &MetaView, group: GroupId, switching: bool) -> Result<Option<RowChange>> {
    let moving = |placed: &&Versioned<PlacementRow>| placed.row.is_moving() && placed.row.switching != switching;
    let Some(placed) = view.placement.get(&group).filter(moving) else { return Ok(None) };
    let row = PlacementRow { version: placed.row.version + 1, switching, ..placed.row.clone() };
    RowChange::of(&MetaKey::Placement(group), Some(placed.revision), &row).map(Some)
}

/// Writes the mark of [`switching`] once more: whoever has not heard of it and wants to take an earlier one
/// back fails. `None` when the row is not marked.
///
/// # Errors
/// `Internal`, when the row cannot be encoded.
pub fn switching_still(view: &MetaView, group: GroupId) -> Result<Option<RowChange>> {
    let marked = |placed: &&Versioned<PlacementRow>| placed.row.is_moving() && placed.row.switching;
    let Some(placed) = view.placement.get(&group).filter(marked) else { return Ok(None) };
    let row = PlacementRow { version: placed.row.version + 1, ..placed.row.clone() };
    RowChange::of(&MetaKey::Placement(group), Some(placed.revision), &row).map(Some)
}

/// Ends a move whose group's committed voters are the wanted ones. `None` when nothing moves or it
/// has not got that far.
///
/// # Errors
/// `Internal`, when the row cannot be encoded.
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
#[path = "moves_tests.rs"]
mod tests;
