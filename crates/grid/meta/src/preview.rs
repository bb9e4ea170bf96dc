//! Previews the effect of adding, draining or removing members. From the meta rows, member liveness and partition
//! sizes, it computes each member's resulting load and the moves in start order. It runs the real planner on a copy of
//! the rows and writes nothing.

use super::members::intend;
use super::moves::{Liveness, MoveLimits, MovePlan, PlannedMove, moved, plan_all};
use super::planner::{RowChange, formed, joined, missing};
use super::rows::{MemberIntent, MemberRow, PlacementRow, TaskMark};
use super::view::MetaView;
use super::{MetaKey, codec::Extra};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, Incarnation, NodeId, PartitionId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Maximum members that a preview may add.
pub const PREVIEW_ADDS_MAX: u32 = 1000;

/// Maximum planning rounds. The second usually finds little or nothing to do.
const ROUNDS_MAX: usize = 16;

/// The hypothetical changes to preview.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WhatIf {
    /// New members.
    pub add: u32,
    /// Their zones, assigned round-robin. If empty, each member is its own zone.
    pub zones: Vec<String>,
    /// The weight of each.
    pub weight: u32,
    /// Members to drain, by name or id.
    pub drain: Vec<String>,
    /// Members to remove, by name or id.
    pub remove: Vec<String>,
}

/// A member before and after.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreviewMember {
    /// Its id; synthetic for a new member.
    pub node: NodeId,
    /// Its name.
    pub name: String,
    /// Its zone.
    pub zone: Option<String>,
    /// Whether it is hypothetical.
    pub is_new: bool,
    /// Whether it is unreachable; the preview treats it as dead.
    pub is_away: bool,
    /// Replicas that it holds now, and afterwards.
    pub replicas: (usize, usize),
    /// Partitions that it leads now, and afterwards.
    pub leaders: (usize, usize),
}

/// A partition that would move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreviewMove {
    /// The partition.
    pub partition: PartitionId,
    /// Nodes that would gain a replica.
    pub coming: Vec<NodeId>,
    /// Nodes that would lose their replica.
    pub leaving: Vec<NodeId>,
    /// A human-readable reason.
    pub why: String,
    /// Bytes that would be sent, if the partition's size is known.
    pub bytes: Option<u64>,
}

/// The result of a preview.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Preview {
    /// All members, sorted by name, with hypothetical ones last.
    pub members: Vec<PreviewMember>,
    /// The moves, in the order in which they would begin.
    pub moves: Vec<PreviewMove>,
    /// Moves already in progress; the preview assumes that they complete.
    pub under_way: usize,
    /// Replicas that would be missing afterwards because there are too few members.
    pub missing: usize,
}

/// Computes a preview. `sizes` holds the known partition sizes in bytes.
///
/// # Errors
/// `NotReady` before bootstrap; `NoSuchMember`; `InvalidRequest` for an invalid request.
pub fn preview(
    view: &MetaView,
    liveness: &Liveness,
    limits: &MoveLimits,
    what_if: &WhatIf,
    sizes: &BTreeMap<GroupId, u64>,
) -> Result<Preview> {
    let grid = view.grid.as_ref().ok_or_else(|| missing(&MetaKey::Grid))?;
    let (mut simulated, mut liveness) = (view.clone(), liveness.clone());
    // A preview ignores any pause.
    simulated.pause = None;
    simulated.partitions.settle();
    // The planner skips a group that is still forming, as in a new grid, but would move it later.
    for group in view.placement.keys() {
        let change = formed(&simulated, *group)?;
        write(&mut simulated, change.as_slice())?;
    }
    let new = add(&mut simulated, what_if)?;
    liveness.alive.extend(&new);
    for (members, intent) in [(&what_if.drain, MemberIntent::Draining), (&what_if.remove, MemberIntent::Removing)] {
        for member in members {
            let (_, changes) = intend(&simulated, member, intent)?;
            write(&mut simulated, &changes)?;
        }
    }
    let under_way = finish(&mut simulated)?;
    let moves = in_start_order(run(&mut simulated, &liveness)?, limits);
    let one = |planned: PlannedMove| {
        let nodes = |replicas: &[(ReplicaId, NodeId)]| replicas.iter().map(|(_, node)| *node).collect::<Vec<_>>();
        let copies = planned.coming.len() as u64;
        PreviewMove {
            partition: planned.group.partition().unwrap_or_default(),
            coming: nodes(&planned.coming),
            leaving: nodes(&planned.leaving),
            why: planned.why.to_string(),
            bytes: if copies == 0 { Some(0) } else { sizes.get(&planned.group).map(|bytes| bytes * copies) },
        }
    };
    let copies = simulated.table().iter().flatten().filter(|node| !liveness.gone.contains(node)).count();
    Ok(Preview {
        members: members(view, &simulated, &liveness, &new),
        moves: moves.into_iter().map(one).collect(),
        under_way,
        missing: (view.partitions() as usize * grid.row.replicas).saturating_sub(copies),
    })
}

/// Adds the hypothetical members with every task registered, as if they ran the same program.
fn add(view: &mut MetaView, what_if: &WhatIf) -> Result<Vec<NodeId>> {
    if what_if.add > PREVIEW_ADDS_MAX {
        let what = format!("a plan can add at most {PREVIEW_ADDS_MAX} members, but {} were requested", what_if.add);
        return Err(Error::new(Code::InvalidRequest, what));
    }
    let mark = |(name, version): (&str, u32)| TaskMark { name: name.to_owned(), version, fingerprint: 0 };
    let tasks: Vec<TaskMark> = view.needed_tasks(|_| true).into_iter().map(mark).collect();
    let free: Vec<NodeId> = (0..=u64::MAX)
        .rev()
        .map(NodeId)
        .filter(|node| !view.members.contains_key(node) && !view.removed.contains_key(node))
        .take(what_if.add as usize)
        .collect();
    for (at, node) in free.iter().enumerate() {
        let row = MemberRow {
            node: *node,
            name: format!("new-{}", at + 1),
            address: String::new(),
            zone: what_if.zones.get(at % what_if.zones.len().max(1)).cloned(),
            weight: what_if.weight.max(1),
            incarnation: Incarnation(1),
            since: 0,
            intent: MemberIntent::Active,
            tasks: tasks.clone(),
            extra: Extra::new(),
        };
        let changes = joined(view, &row)?;
        let key = MetaKey::Member(*node).to_string();
        let of_member: Vec<RowChange> = changes.into_iter().filter(|change| change.key == key).collect();
        write(view, &of_member)?;
    }
    Ok(free)
}

/// Applies changes as if the meta group had written them.
fn write(view: &mut MetaView, changes: &[RowChange]) -> Result<()> {
    for change in changes {
        let revision = view.version + 1;
        view.set(&change.key, revision, change.value.as_deref())?;
    }
    Ok(())
}

/// Completes all moves in progress and returns their number.
fn finish(view: &mut MetaView) -> Result<usize> {
    let moving: Vec<GroupId> =
        view.placement.values().map(|placed| &placed.row).filter(|row| row.is_moving()).map(|row| row.group).collect();
    for group in &moving {
        let target = view.placement_of(*group).map(PlacementRow::target).unwrap_or_default();
        let voters: BTreeSet<ReplicaId> = target.into_iter().map(|(replica, _)| replica).collect();
        let change = moved(view, *group, &voters)?;
        write(view, change.as_slice())?;
    }
    Ok(moving.len())
}

/// Plans and ends moves until nothing is left to do.
fn run(view: &mut MetaView, liveness: &Liveness) -> Result<Vec<PlannedMove>> {
    let mut begun = Vec::new();
    for _ in 0..ROUNDS_MAX {
        let MovePlan { changes, begun: more, .. } = plan_all(view, liveness)?;
        if changes.is_empty() {
            break;
        }
        write(view, &changes)?;
        finish(view)?;
        begun.extend(more);
    }
    Ok(begun)
}

/// Orders moves by start time, assuming that they run in waves that finish together. A move whose node is busy is
/// deferred to a later wave.
fn in_start_order(moves: Vec<PlannedMove>, limits: &MoveLimits) -> Vec<PlannedMove> {
    let mut ordered = Vec::with_capacity(moves.len());
    let mut waiting = VecDeque::from(moves);
    while !waiting.is_empty() {
        let (mut busy, mut begun): (BTreeMap<NodeId, usize>, usize) = (BTreeMap::new(), 0);
        for _ in 0..waiting.len() {
            let Some(next) = waiting.pop_front() else { break };
            let nodes = || next.coming.iter().chain(&next.leaving).map(|(_, node)| *node);
            let is_free = |node| busy.get(&node).is_none_or(|count| *count < limits.at_node(next.why).max(1));
            if begun < limits.per_grid.max(1) && nodes().all(is_free) {
                nodes().for_each(|node| *busy.entry(node).or_default() += 1);
                begun += 1;
                ordered.push(next);
            } else {
                waiting.push_back(next);
            }
        }
    }
    ordered
}

fn members(before: &MetaView, after: &MetaView, liveness: &Liveness, new: &[NodeId]) -> Vec<PreviewMember> {
    let ((held, led), (then_held, then_led)) = (counts(before, liveness), counts(after, liveness));
    let count = |counts: &BTreeMap<NodeId, usize>, node| counts.get(&node).copied().unwrap_or(0);
    let member = |row: &MemberRow| PreviewMember {
        node: row.node,
        name: row.name.clone(),
        zone: row.zone.clone(),
        is_new: new.contains(&row.node),
        is_away: !liveness.alive.contains(&row.node),
        replicas: (count(&held, row.node), count(&then_held, row.node)),
        leaders: (count(&led, row.node), count(&then_led, row.node)),
    };
    let mut members: Vec<PreviewMember> = after.members.values().map(|placed| member(&placed.row)).collect();
    // Natural order: n2 before n10.
    members.sort_by(|a, b| (a.is_new, a.name.len(), &a.name, a.node).cmp(&(b.is_new, b.name.len(), &b.name, b.node)));
    members
}

/// Per node the replicas that it holds, and the partitions that it should lead: none without a quorum.
fn counts(view: &MetaView, liveness: &Liveness) -> (BTreeMap<NodeId, usize>, BTreeMap<NodeId, usize>) {
    let (mut held, mut led) = (BTreeMap::new(), BTreeMap::new());
    for row in view.ranges().iter().filter_map(|range| view.placement_of(range.id.group())) {
        row.replicas.iter().for_each(|(_, node)| *held.entry(*node).or_default() += 1);
        let alive = || row.replicas.iter().map(|(_, node)| *node).filter(|node| liveness.alive.contains(node));
        if let Some(leader) = alive().next().filter(|_| alive().count() * 2 > row.replicas.len()) {
            *led.entry(leader).or_default() += 1;
        }
    }
    (held, led)
}

#[cfg(test)]
mod tests;
