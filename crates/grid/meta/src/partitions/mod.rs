//! The table of partitions: which slots each has, the splits and merges in progress, and the retired partitions.
//!
//! A grid without this row has the partitions of its bootstrap. Partition ids are
//! never issued twice.

mod changes;
mod policy;
mod shards;
#[cfg(test)]
pub(crate) mod tests;

pub use changes::{KEEP_RETIRED_MS, MAX_FACTOR, RESTORE_MARKER, abandon, begin, commit, set_count, tidy};
pub use policy::{Demand, Proposal, SATURATED_PERCENT, adopt, count_for_peers, mark_automatic, propose};
pub use shards::{begin_shard_split, end_shard_split, note_shard_obstacle};

use crate::codec::Extra;
use crate::pipelines::change;
use crate::view::read;
use crate::{MetaView, Row, RowChange, Versioned, ring};
use keystead_base::error::Result;
use keystead_base::types::{GroupId, PartitionId, Slot, SlotRange};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeMap;

const KEY: &str = "partitions";
/// A field of the grid's row: it was created without a count. The table's row overrides it.
const AUTOMATIC: &str = "automatic_partitions";

/// A partition with the slots of number `index` among `count` equal ranges.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(PartitionId, u32, u32)", into = "(PartitionId, u32, u32)")]
pub struct Range {
    pub id: PartitionId,
    pub index: u32,
    pub count: u32,
}

impl From<(PartitionId, u32, u32)> for Range {
    fn from((id, index, count): (PartitionId, u32, u32)) -> Self {
        Range { id, index, count }
    }
}

impl From<Range> for (PartitionId, u32, u32) {
    fn from(Range { id, index, count }: Range) -> Self {
        (id, index, count)
    }
}

impl Range {
    pub fn slots(self) -> SlotRange {
        ring::slot_range(PartitionId(self.index), self.count).into()
    }
}

/// A split or a merge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The first replica id of its children. That allocator never goes back, not even in a forced recovery.
    pub number: u64,
    pub parents: Vec<Range>,
    pub children: Vec<Range>,
    /// When it began or, once it is committed, when that was.
    pub at_ms: u64,
    /// Once it is committed: each parent's last revision.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revisions: Vec<u64>,
    /// Once it is committed: the size of the parents.
    #[serde(default)]
    pub bytes: u64,
}

impl Change {
    /// The last revision of one of a committed change's parents.
    pub fn last_revision(&self, parent: PartitionId) -> Option<u64> {
        self.revisions.get(self.parents.iter().position(|range| range.id == parent)?).copied()
    }

    /// The revision at which a committed change's children start.
    pub fn first_revision(&self) -> u64 {
        self.revisions.iter().copied().max().unwrap_or(0)
    }
}

/// The row `partitions`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableRow {
    /// The number of committed changes.
    pub generation: u64,
    /// In the order of their slots. Of any two counts here or in `wanted`, one divides the other.
    pub ranges: Vec<Range>,
    pub next_id: u32,
    /// The count that the changes lead to.
    pub wanted: u32,
    /// Whether the grid chooses that count.
    pub is_automatic: bool,
    /// Why it is wanted.
    pub reason: String,
    /// Why the last change was abandoned or could not begin, unless a later one has been committed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pending: Vec<Change>,
    /// Recent ones, oldest first, so that watches can follow them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub committed: Vec<Change>,
    #[serde(flatten)]
    pub extra: Extra,
}

impl Row for TableRow {}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Pending,
    Current,
    /// A parent of the committed change at this position.
    Retired(usize),
}

/// The row, and its partitions by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Table {
    row: Option<Versioned<TableRow>>,
    by_id: BTreeMap<PartitionId, (Range, Stage)>,
}

impl Table {
    /// Applies a meta row if it is the table's.
    pub(super) fn set(&mut self, key: &str, revision: u64, bytes: Option<&[u8]>) -> Result<()> {
        if key != KEY {
            return Ok(());
        }
        self.row = read(key, revision, bytes)?;
        self.by_id.clear();
        let Some(Versioned { row, .. }) = &self.row else { return Ok(()) };
        let mut add =
            |ranges: &[Range], stage| self.by_id.extend(ranges.iter().map(|range| (range.id, (*range, stage))));
        add(&row.ranges, Stage::Current);
        row.pending.iter().for_each(|change| add(&change.children, Stage::Pending));
        row.committed.iter().enumerate().for_each(|(at, change)| add(&change.parents, Stage::Retired(at)));
        Ok(())
    }

    /// For previews, which plan the moves of the present partitions.
    pub(super) fn settle(&mut self) {
        *self = match self.row.take() {
            Some(mut table) => {
                (table.row.pending, table.row.wanted) = (Vec::new(), 0);
                Table { row: Some(table), by_id: std::mem::take(&mut self.by_id) }
            }
            None => Table::default(),
        };
    }
}

/// Writes the row, on the condition that it is still that of the view.
fn store(view: &MetaView, row: Option<&TableRow>) -> Result<RowChange> {
    change(KEY.to_owned(), view.partitions.row.as_ref().map(|table| table.revision), row)
}

/// Conflicts with every concurrent change of the table.
pub(super) fn guard(view: &MetaView) -> Result<RowChange> {
    store(view, view.partition_table())
}

impl MetaView {
    /// `None` while the grid has the partitions of its bootstrap, and nobody has asked for others.
    pub fn partition_table(&self) -> Option<&TableRow> {
        self.partitions.row.as_ref().map(|table| &table.row)
    }

    /// Whether the grid chooses its number of partitions.
    pub fn has_automatic_count(&self) -> bool {
        let is_marked = || self.grid.as_ref().is_some_and(|grid| grid.row.extra.contains_key(AUTOMATIC));
        self.partition_table().map_or_else(is_marked, |table| table.is_automatic)
    }

    /// The number of partitions at the bootstrap; 0 before it.
    pub fn first_partitions(&self) -> u32 {
        self.grid.as_ref().map_or(0, |grid| grid.row.partitions)
    }

    /// Grows whenever partitions are replaced.
    pub fn generation(&self) -> u64 {
        self.partition_table().map_or(0, |table| table.generation)
    }

    /// The partitions, in the order of their slots.
    pub fn ranges(&self) -> Cow<'_, [Range]> {
        let count = self.first_partitions();
        let first = || (0..count).map(|index| Range { id: PartitionId(index), index, count }).collect();
        self.partition_table().map_or_else(first, |table| Cow::Borrowed(&table.ranges[..]))
    }

    /// The partitions that have some of these slots, each with those.
    pub fn ranges_in(&self, slots: SlotRange) -> Vec<(Range, SlotRange)> {
        let after = |range: &Range| Some(Slot(range.slots().last.0 + 1)).filter(|next| *next <= slots.last);
        let all = std::iter::successors(self.range_at(slots.first), |range| self.range_at(after(range)?));
        all.filter_map(|range| Some((range, range.slots().intersect(slots)?))).collect()
    }

    /// The partition that has a slot; `None` before the bootstrap.
    #[inline]
    pub fn range_at(&self, slot: Slot) -> Option<Range> {
        let Some(TableRow { ranges, .. }) = self.partition_table() else {
            let count = self.first_partitions();
            let id = ring::partition_of(slot, count);
            return (count > 0).then_some(Range { id, index: id.0, count });
        };
        // All ranges have one count, except between the changes that lead to another.
        let count = ranges.len() as u32;
        let likely = ring::partition_of(slot, count).0;
        let found = ranges.get(likely as usize).filter(|range| (range.index, range.count) == (likely, count));
        found
            .or_else(|| ranges.get(ranges.partition_point(|range| range.slots().last < slot)))
            .or(ranges.last())
            .copied()
    }

    /// The range of a partition that is current, being filled, or recently retired.
    pub fn range_of(&self, id: PartitionId) -> Option<Range> {
        let count = self.first_partitions();
        let first = (id.0 < count).then_some(Range { id, index: id.0, count });
        self.partitions.by_id.get(&id).map(|(range, _)| *range).or(first)
    }

    /// Whether a split or merge has made the partition.
    pub fn is_child(&self, id: PartitionId) -> bool {
        self.grid.is_some() && id.0 >= self.first_partitions()
    }

    /// Whether the partition serves its slots, as far as this view knows.
    pub fn is_current(&self, id: PartitionId) -> bool {
        let known = self.partitions.by_id.get(&id);
        self.partition_table().map_or(!self.is_child(id), |_| matches!(known, Some((_, Stage::Current))))
    }

    /// Whether a group will never serve again: a parent of a committed change, or a child of an abandoned one.
    #[inline]
    pub fn is_retired(&self, group: GroupId) -> bool {
        let Some((table, id)) = self.partition_table().zip(group.partition()) else { return false };
        id.0 < table.next_id && matches!(self.partitions.by_id.get(&id), None | Some((_, Stage::Retired(_))))
    }

    /// Whether a group is a partition that serves or is being filled. Retired replicas are about to be deleted, so they
    /// must not influence the placement.
    pub fn is_in_use(&self, group: GroupId) -> bool {
        group.partition().is_some() && !self.is_retired(group)
    }

    /// The change that has retired a partition, unless that is forgotten.
    pub fn retired_by(&self, id: PartitionId) -> Option<&Change> {
        match self.partitions.by_id.get(&id)? {
            (_, Stage::Retired(at)) => self.partition_table()?.committed.get(*at),
            _ => None,
        }
    }

    /// The splits and merges in progress.
    pub fn pending_changes(&self) -> &[Change] {
        self.partition_table().map_or(&[], |table| &table.pending)
    }

    /// Whether a change is committed or abandoned. A view that is older than the change never says so.
    pub fn has_ended(&self, change: u64) -> bool {
        self.replica_ids.as_ref().is_some_and(|ids| ids.row.next > change)
            && self.pending_changes().iter().all(|pending| pending.number != change)
    }

    /// Whether partitions are being replaced, or are about to be.
    pub fn is_repartitioning(&self) -> bool {
        let is_due =
            |table: &TableRow| table.wanted > 0 && table.ranges.iter().any(|range| range.count != table.wanted);
        // Shards can wait long for their split, which must not hold up the moves of replicas.
        let is_ready = |table: &TableRow| is_due(table) && shards::check_fit(self, table.wanted).is_ok();
        !self.pending_changes().is_empty()
            || self.partition_table().is_some_and(is_ready) && self.repartition_obstacle().is_none()
            || self.pipelines.all().any(|each| each.row.splitting_to.is_some())
    }
}

impl TableRow {
    /// The counts that partitions have, or will have.
    fn counts(&self) -> impl Iterator<Item = u32> {
        let children = self.pending.iter().flat_map(|change| &change.children);
        self.ranges.iter().chain(children).map(|range| range.count).chain([self.wanted])
    }
}
