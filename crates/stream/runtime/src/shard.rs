//! A pipeline's shard: a range of slots within one partition, and the rows that belong to none of its slots.
//!
//! Operators and the runtime name those rows by the slot number of operator state. In the partition they have a number
//! of their shard's own, so that they move with its keys in a split or merge. Only a shard that was launched as a whole
//! partition of the grid's bootstrap stores them unchanged.

use crate::cluster::Cluster;
use crate::layout::Layout;
use bytes::Bytes;
use keystead_base::error::Result;
use keystead_base::types::{PartitionId, RunId, SlotRange};
use keystead_partition::executor::{Commit, RunPort};
use keystead_partition::journal::Follower;
use keystead_partition::{MapSize, Memory, ReplicaState, rows};
use keystead_stream::engine::Scope;
use std::borrow::Cow;
use std::ops::Bound;
use std::sync::Arc;
use tokio::sync::watch;

const OPERATOR: [u8; 2] = Scope::OPERATOR.slot.to_be_bytes();

/// The applied rows, as one shard sees them.
#[derive(Clone)]
pub(crate) struct ShardRows {
    /// For the rows of maps and journals.
    pub replica: Arc<ReplicaState>,
    pub slots: SlotRange,
    /// The slot number of its own rows.
    own: u16,
    /// Whether it is its partition's first shard.
    is_first: bool,
}

impl ShardRows {
    fn stored<'a>(&self, row: &'a [u8]) -> Cow<'a, [u8]> {
        match row.strip_prefix(&OPERATOR).filter(|_| self.own != Scope::OPERATOR.slot) {
            Some(rest) => [&self.own.to_be_bytes(), rest].concat().into(),
            None => row.into(),
        }
    }

    fn shown(&self, row: Bytes) -> Bytes {
        match row.strip_prefix(&self.own.to_be_bytes()).filter(|_| self.own != Scope::OPERATOR.slot) {
            Some(rest) => [&OPERATOR, rest].concat().into(),
            None => row,
        }
    }

    #[inline]
    pub fn get(&self, row: &[u8]) -> Result<Option<Bytes>> {
        self.replica.get(&self.stored(row))
    }

    pub fn row_len(&self, row: &[u8]) -> Option<usize> {
        self.replica.row_len(&self.stored(row))
    }

    pub fn scan(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
        self.scan_bounded(prefix, after.map_or(Bound::Included(prefix), Bound::Excluded), limit)
    }

    pub fn scan_bounded(&self, prefix: &[u8], from: Bound<&[u8]>, limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
        let from = from.map(|from| self.stored(from));
        let found = self.replica.scan_bounded(&self.stored(prefix), from.as_ref().map(|from| &from[..]), limit)?;
        Ok(found.into_iter().map(|(row, value)| (self.shown(row), value)).collect())
    }

    pub fn lengths(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Vec<(Bytes, usize)> {
        let found = self.replica.lengths(&self.stored(prefix), after.map(|after| self.stored(after)).as_deref(), limit);
        found.into_iter().map(|(row, length)| (self.shown(row), length)).collect()
    }

    /// The first row at or after `from` that is in its slots, or its own.
    pub fn first_from(&self, from: &[u8]) -> Option<Bytes> {
        let keyed = self.replica.first_from(from.max(&self.slots.first.0.to_be_bytes()[..]));
        keyed.filter(|row| rows::slot_of_row(row).is_some_and(|slot| self.slots.contains(slot))).or_else(|| {
            let own = self.replica.first_from(&self.stored(from.max(&OPERATOR[..])))?;
            own.starts_with(&self.own.to_be_bytes()).then(|| self.shown(own))
        })
    }

    /// The number and size of its rows with this id. A partition counts keyed rows only in total, so those are all
    /// attributed to its first shard.
    pub fn pipeline_size(&self, id: u32) -> MapSize {
        let own = self.replica.pipeline_size(id, Some(self.own));
        let keyed = if self.is_first { self.replica.pipeline_size(id, None) } else { MapSize::default() };
        MapSize { entries: own.entries + keyed.entries, bytes: own.bytes + keyed.bytes }
    }

    pub fn may_have_rows(&self, id: u32) -> bool {
        [Some(self.own), None].into_iter().any(|own| self.replica.pipeline_size(id, own).entries > 0)
    }

    /// The source with this id, if it follows a map.
    pub fn follower(&self, id: u32) -> Result<Option<Follower>> {
        Follower::load(&self.replica, (id, self.slots))
    }

    pub fn memory(&self) -> &Arc<Memory> {
        self.replica.memory()
    }
}

/// One run of a partition's executor, as one shard uses it.
#[derive(Clone)]
pub(crate) struct ShardPort {
    pub rows: ShardRows,
    /// Grows with each leader of the shard, also across splits and merges.
    pub term: u64,
    pub run: RunId,
    /// How many partitions of this one's size would make up the grid.
    pub count: u32,
    port: RunPort,
}

impl ShardPort {
    pub async fn commit(&self, mut commit: Commit) -> Result<()> {
        if self.rows.own != Scope::OPERATOR.slot {
            commit.writes.change_slot(Scope::OPERATOR.slot, self.rows.own);
        }
        self.port.commit(commit).await
    }

    /// The port of one of its shard's parts, which has these slots.
    pub fn of_part(&self, slots: SlotRange) -> ShardPort {
        let mut part = self.clone();
        if slots.first != self.rows.slots.first {
            (part.rows.own, part.rows.is_first) = (rows::shard_wide(slots.first), false);
        }
        part.rows.slots = slots;
        part
    }

    /// Changes when a journal of the partition has grown.
    pub fn journals(&self) -> watch::Receiver<()> {
        self.port.journals.clone()
    }

    pub async fn confirm(&self) -> Result<()> {
        self.port.confirm().await
    }

    pub async fn confirm_entries(&self) -> Result<()> {
        self.port.confirm_entries().await
    }

    pub async fn keep_pace_with_copy(&self, bytes: usize) {
        self.port.keep_pace_with_copy(bytes).await;
    }

    pub fn requests(&self) -> u64 {
        self.port.requests()
    }

    pub fn has_ended(&self) -> bool {
        self.port.has_ended()
    }

    pub async fn ended(&self) {
        self.port.ended().await;
    }
}

impl dyn Cluster {
    /// The partition that has a shard with these slots.
    pub(crate) fn partition_of(&self, slots: SlotRange) -> PartitionId {
        self.view().partition_of(slots.first).unwrap_or_default()
    }

    /// The current run of a shard's partition, if it is led here.
    pub(crate) fn shard(&self, layout: &Layout, shard: u32) -> Option<ShardPort> {
        let (view, slots) = (self.view(), layout.slots(shard));
        let range =
            view.range_at(slots.first).filter(|range| shard < layout.shards && slots.last <= range.slots().last)?;
        let (port, is_child) = (self.run(range.id)?, view.is_child(range.id));
        let was_whole = !is_child && range.count == layout.numbers.at_launch() && shard < range.count;
        let own = if was_whole { Scope::OPERATOR.slot } else { rows::shard_wide(slots.first) };
        let rows = ShardRows { replica: port.rows.clone(), slots, own, is_first: range.slots().first == slots.first };
        // A child's id is above those of its parents.
        let term = if is_child { u64::from(range.id.0) << 32 | port.term } else { port.term };
        Some(ShardPort { rows, term, run: port.run, count: range.count, port })
    }
}
