//! Computes the row changes that begin, commit and abandon splits and merges. Pure.

use super::policy::MEMORY_SHARE;
use super::shards::{check_divisible, check_fit};
use super::{Change, Range, TableRow, store};
use crate::codec::Extra;
use crate::moves::{candidates, has_quorum};
use crate::pause::same_pause;
use crate::planner::{issue, missing};
use crate::{Liveness, MemberIntent, MetaKey, MetaView, MoveReason, PlacementRow, RowChange, ring};
use keystead_base::config::MAX_PARTITIONS;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{NodeId, PartitionId};
use std::collections::{BTreeMap, BTreeSet};

/// The start of the name of the map that marks an incomplete restore.
pub const RESTORE_MARKER: &str = "incomplete-restore-";
/// The most children or parents of one change.
pub const MAX_FACTOR: u32 = 16;
/// Retired replicas stay this long, for the watches that are behind.
pub const KEEP_RETIRED_MS: u64 = 60_000;
/// They stay only this long if they hold up a member's removal, or newer ones have more than these bytes.
const KEEP_BRIEFLY: (u64, u64) = (5_000, 256 << 20);
/// How long, and how many, committed changes are remembered. Tokens of watches can be resumed across those.
const REMEMBERED: (u64, usize) = (24 * 3_600_000, 2_048);

/// The row as it is, or as it would be for the partitions of the bootstrap.
pub(super) fn table_of(view: &MetaView) -> Result<TableRow> {
    let count = view.grid.as_ref().ok_or_else(|| missing(&MetaKey::Grid))?.row.partitions;
    Ok(view.partition_table().cloned().unwrap_or_else(|| TableRow {
        generation: 0,
        ranges: view.ranges().into_owned(),
        next_id: count,
        wanted: count,
        is_automatic: view.has_automatic_count(),
        reason: String::new(),
        failure: None,
        pending: Vec::new(),
        committed: Vec::new(),
        extra: Extra::new(),
    }))
}

/// The error if the partitions cannot go to this count from those that they have.
pub(super) fn check_count(view: &MetaView, table: &TableRow, count: u32) -> Result<()> {
    let refuse = |what: String, remedy: &str| Err(Error::new(Code::InvalidRequest, what).remedy(remedy));
    if !(1..=MAX_PARTITIONS).contains(&count) {
        return refuse(format!("a grid has 1 to {MAX_PARTITIONS} partitions, not {count}"), "choose another count");
    }
    let children = table.pending.iter().flat_map(|change| &change.children);
    for present in table.ranges.iter().chain(children).map(|range| range.count) {
        let (low, high) = (present.min(count), present.max(count));
        if !high.is_multiple_of(low) {
            return refuse(
                format!("{count} is neither a multiple nor a divisor of {present} partitions"),
                "choose one that is",
            );
        } else if high / low > MAX_FACTOR {
            let what = format!("{present} partitions cannot become {count} at once");
            return refuse(what, &format!("change the count by a factor of at most {MAX_FACTOR} at a time"));
        }
    }
    check_divisible(view, count)
}

/// A restore marks the partitions that it has loaded.
fn check_no_restore(view: &MetaView) -> Result<()> {
    match view.maps.keys().any(|name| name.starts_with(RESTORE_MARKER)) {
        true => Err(Error::new(Code::ConditionFailed, "a restore is incomplete").remedy("finish the restore")),
        false => Ok(()),
    }
}

impl MetaView {
    /// Why no change towards the wanted count may begin.
    pub fn repartition_obstacle(&self) -> Option<Error> {
        if !self.may_move(MoveReason::Share) {
            return Some(
                Error::new(Code::ConditionFailed, "rebalancing is paused").remedy("run `keystead rebalance resume`"),
            );
        }
        let checked = check_divisible(self, self.partition_table()?.wanted).and(check_no_restore(self));
        checked.and(self.check_takers(|_| true)).err()
    }

    /// The number of members that take data, among those that count.
    pub fn takers(&self, counts: impl Fn(NodeId) -> bool) -> u32 {
        let members = self.members.values().map(|member| &member.row);
        members.filter(|it| it.intent == MemberIntent::Active && it.weight > 0 && counts(it.node)).count() as u32
    }

    /// A change never lowers the number of replicas, so it needs as many peers.
    ///
    /// # Errors
    /// `ConditionFailed` if they are too few.
    pub fn check_takers(&self, is_alive: impl Fn(NodeId) -> bool) -> Result<()> {
        let parents = self.partition_table().into_iter().flat_map(due).flat_map(|(parents, _)| parents);
        let copies = parents.filter_map(|it| self.placement_of(it.id.group())).map(|row| row.replicas.len()).min();
        let copies = copies.unwrap_or(0).min(self.grid.as_ref().map_or(0, |grid| grid.row.replicas));
        if self.takers(is_alive) as usize >= copies {
            return Ok(());
        }
        let what = format!("too few peers take data for the {copies} replicas of each new partition");
        Err(Error::new(Code::ConditionFailed, what).remedy("start or add a peer, or undo a drain"))
    }
}

/// Pins the number of partitions, or without one lets the grid choose it.
///
/// # Errors
/// `InvalidRequest` or `ConditionFailed` for a count that cannot be reached.
pub fn set_count(view: &MetaView, count: Option<u32>) -> Result<Vec<RowChange>> {
    let before = table_of(view)?;
    let mut table = TableRow { is_automatic: count.is_none(), ..before.clone() };
    if let Some(count) = count {
        check_count(view, &table, count)?;
        (table.wanted, table.reason) = (count, "an operator has set the count".to_owned());
    }
    if view.partition_table() == Some(&table) {
        return Ok(Vec::new());
    }
    Ok(vec![store(view, Some(&table))?])
}

/// The nodes with a replica of these partitions.
fn nodes_of<'a>(view: &'a MetaView, ranges: &'a [Range]) -> impl Iterator<Item = NodeId> + 'a {
    ranges.iter().flat_map(|range| view.replicas(range.id.group())).map(|(_, node)| *node)
}

/// Each set of parents that must be replaced, with the indexes of its children.
fn due(table: &TableRow) -> impl Iterator<Item = (&[Range], std::ops::Range<u32>)> {
    let wanted = u64::from(table.wanted);
    let scaled = move |index: u32, range: &Range| (u64::from(index) * wanted / u64::from(range.count)) as u32;
    let sets = table.ranges.chunk_by(move |a, b| scaled(a.index, a) == scaled(b.index, b));
    sets.filter(|parents| parents[0].count != table.wanted).map(move |parents| {
        let first = scaled(parents[0].index, &parents[0]);
        (parents, first..first + (table.wanted / parents[0].count).max(1))
    })
}

/// Plans the next change towards the wanted count, if one can begin. A peer takes part in one change at a time.
///
/// # Errors
/// `NotReady` before the bootstrap.
pub fn begin(view: &MetaView, liveness: &Liveness, now_ms: u64) -> Result<Option<(Change, Vec<RowChange>)>> {
    let is_due = |table: &&TableRow| {
        due(table).next().is_some() && view.repartition_obstacle().is_none() && check_fit(view, table.wanted).is_ok()
    };
    let Some((table, grid)) = view.partition_table().filter(is_due).zip(view.grid.as_ref()) else { return Ok(None) };
    let mut nodes = candidates(view, liveness);
    nodes.retain(|node| node.weight > 0 && liveness.alive.contains(&node.node) && !liveness.full.contains(&node.node));
    if nodes.is_empty() {
        return Ok(None);
    }
    let made = table.ranges.iter().chain(table.pending.iter().flat_map(|change| &change.children));
    let mut made: BTreeMap<u32, &Range> = made.filter(|it| it.count == table.wanted).map(|it| (it.index, it)).collect();
    let held = |index| made.remove(&index).map_or(Vec::new(), |range| nodes_of(view, &[*range]).collect());
    let target =
        ring::place(&nodes, table.wanted, grid.row.replicas, &Vec::from_iter((0..table.wanted).map(held))).replicas;

    let busy = table.pending.iter().flat_map(|it| nodes_of(view, &it.parents).chain(nodes_of(view, &it.children)));
    let busy = BTreeSet::from_iter(busy);
    let may_begin = |(parents, indexes): &(&[Range], std::ops::Range<u32>)| {
        let placed = &target[indexes.start as usize..indexes.end as usize];
        let copies = placed.iter().map(Vec::len).min().unwrap_or(0);
        // A change never lowers the number of replicas.
        let is_ready = |row: &PlacementRow| {
            row.formed
                && !row.is_moving()
                && has_quorum(liveness, row)
                && row.replicas.len().min(grid.row.replicas) <= copies
        };
        parents.iter().all(|parent| view.placement_of(parent.id.group()).is_some_and(is_ready))
            && nodes_of(view, parents).chain(placed.iter().flatten().copied()).all(|node| !busy.contains(&node))
    };
    let Some((parents, indexes)) = due(table).find(may_begin) else { return Ok(None) };

    let child = |(id, index)| Range { id: PartitionId(id), index, count: table.wanted };
    let children = Vec::from_iter((table.next_id..).zip(indexes).map(child));
    let (number, issued) = issue(view, children.iter().map(|it| target[it.index as usize].len() as u64).sum())?;
    let (mut changes, mut replicas) = (vec![same_pause(view)?, issued], number..);
    for child in &children {
        let placed = target[child.index as usize].iter().zip(&mut replicas).map(|(node, replica)| (replica, *node));
        let row = PlacementRow::first(child.id.group(), placed.collect());
        changes.push(RowChange::of(&MetaKey::Placement(row.group), None, &row)?);
    }
    let mut table = TableRow { next_id: table.next_id + children.len() as u32, ..table.clone() };
    let change = Change { number, parents: parents.to_vec(), children, at_ms: now_ms, revisions: Vec::new(), bytes: 0 };
    table.pending.push(change.clone());
    changes.push(store(view, Some(&table))?);
    Ok(Some((change, changes)))
}

/// The table without a pending change, and that change.
fn take_pending(view: &MetaView, number: u64) -> Option<(TableRow, Change)> {
    let mut table = view.partition_table()?.clone();
    let change = table.pending.remove(table.pending.iter().position(|change| change.number == number)?);
    Some((table, change))
}

/// Replaces the sealed parents by their children. No changes if the change has ended.
///
/// # Errors
/// `ConditionFailed` if a pipeline or a restore that has begun meanwhile needs the parents.
pub fn commit(
    view: &MetaView,
    number: u64,
    (revisions, bytes): (Vec<u64>, u64),
    now_ms: u64,
) -> Result<Vec<RowChange>> {
    let Some((mut table, change)) = take_pending(view, number) else { return Ok(Vec::new()) };
    change.children.iter().try_for_each(|child| check_fit(view, child.count))?;
    check_no_restore(view)?;
    table.ranges.retain(|range| !change.parents.contains(range));
    table.ranges.extend(&change.children);
    table.ranges.sort_by_key(|range| range.slots());
    (table.generation, table.failure) = (table.generation + 1, None);
    table.committed.push(Change { at_ms: now_ms, revisions, bytes, ..change });
    // A restore begins with a new map.
    let maps = view.map_ids.as_ref().ok_or_else(|| missing(&MetaKey::MapIds))?;
    Ok(vec![RowChange::of(&MetaKey::MapIds, Some(maps.revision), &maps.row)?, store(view, Some(&table))?])
}

fn delete_placements<'a>(view: &'a MetaView, ranges: &'a [Range]) -> impl Iterator<Item = RowChange> + 'a {
    let placed = ranges.iter().filter_map(|range| view.placement.get(&range.id.group()));
    placed.map(|placed| RowChange::delete(&MetaKey::Placement(placed.row.group), placed.revision))
}

/// Deletes the children and lifts the parents' seals. No changes if the change has ended.
///
/// # Errors
/// `Internal` when the row cannot be encoded.
pub fn abandon(view: &MetaView, number: u64, why: &str) -> Result<Vec<RowChange>> {
    let Some((table, change)) = take_pending(view, number) else { return Ok(Vec::new()) };
    let stored = store(view, Some(&TableRow { failure: Some(why.to_owned()), ..table }))?;
    Ok(delete_placements(view, &change.children).chain([stored]).collect())
}

/// Deletes the retired replicas that have had their time, and forgets old changes.
///
/// # Errors
/// `Internal` when the row cannot be encoded.
pub fn tidy(view: &MetaView, now_ms: u64, memory_limit: Option<u64>) -> Result<Vec<RowChange>> {
    let Some(table) = view.partition_table() else { return Ok(Vec::new()) };
    let (mut changes, mut bytes, mut forgotten) = (Vec::new(), 0, 0);
    // The next change needs their room.
    let most_bytes = KEEP_BRIEFLY.1.min(memory_limit.map_or(u64::MAX, |limit| limit / (2 * MEMORY_SHARE)));
    for (newer, change) in table.committed.iter().rev().enumerate() {
        // The clock of an earlier leader may have been ahead.
        let age_ms = now_ms.abs_diff(change.at_ms);
        let is_removed = |node| view.member(node).is_none_or(|member| member.intent == MemberIntent::Removing);
        bytes += change.bytes;
        let is_in_the_way = bytes > most_bytes || nodes_of(view, &change.parents).any(is_removed);
        if forgotten > 0 || age_ms >= REMEMBERED.0 || newer >= REMEMBERED.1 {
            forgotten += 1;
        }
        if forgotten > 0 || age_ms >= if is_in_the_way { KEEP_BRIEFLY.0 } else { KEEP_RETIRED_MS } {
            changes.extend(delete_placements(view, &change.parents));
        }
    }
    if forgotten > 0 {
        changes
            .push(store(view, Some(&TableRow { committed: table.committed[forgotten..].to_vec(), ..table.clone() }))?);
    }
    Ok(changes)
}
