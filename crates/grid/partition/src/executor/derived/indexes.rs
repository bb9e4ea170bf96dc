//! Keeps a partition's [indexes](crate::index) equal to their maps, and builds and drops them a step in each turn.
//!
//! The metadata only says which should exist. Whether one is complete is a row of the partition, so a stale copy of the
//! metadata can delay an index but never make it wrong.

use crate::ReplicaState;
use crate::entry::RowWrite;
use crate::executor::run::Run;
use crate::executor::turn::Turn;
use crate::index::{Index, Phase};
use crate::rows;
use bytes::Bytes;
use keystead_base::error::Result;
use keystead_base::planted::{Bug, planted};
use keystead_base::types::{GroupId, MapId, SLOTS, Slot};
use std::collections::BTreeMap;
use std::time::Duration;

/// The entries that one turn adds to a new index or deletes from an old one, and their bytes.
const STEP_ENTRIES: usize = 1_024;
const STEP_BYTES: usize = 512 << 10;
/// An index that would take a batch beyond this is built again instead, so that no write is refused for it.
const MAX_BATCH_BYTES: usize = 8 << 20;
/// How often a build that waits for memory looks again.
const MEMORY_PAUSE: Duration = Duration::from_secs(1);

pub(in crate::executor) struct Indexes {
    /// By their map and number.
    all: BTreeMap<(MapId, u32), Index>,
    /// The version of the metadata that they agree with.
    agreed: Option<u64>,
    /// The batch with the last step.
    stepped_in: u64,
}

impl Indexes {
    pub(in crate::executor) fn rebuild(replica: &ReplicaState) -> Result<Self> {
        let all = Index::all(replica)?.into_iter().map(|index| ((index.map, index.number), index)).collect();
        Ok(Indexes { all, agreed: None, stepped_in: 0 })
    }
}

impl Run {
    /// Changes the indexes for a write of an entry that the view does not show yet.
    #[inline]
    pub(in crate::executor) fn index(&mut self, turn: &mut Turn, write: &RowWrite) {
        if !self.indexes.all.is_empty()
            && let Some(map) = rows::map_of_row(&write.row)
        {
            self.index_entry(turn, map, write);
        }
    }

    fn index_entry(&mut self, turn: &mut Turn, map: MapId, write: &RowWrite) {
        let of_map = self.indexes.all.range((map, 0)..=(map, u32::MAX)).map(|(_, index)| index);
        let (mut old, mut writes, mut broken) = (None, Vec::new(), Vec::new());
        for index in of_map.filter(|index| index.phase != Phase::Dropping) {
            let old = old.get_or_insert_with(|| self.view.get_even_expired(&write.row));
            let row_for = |value: Option<&Bytes>| value.map(|value| index.row_for(&write.row, value)).transpose();
            let rows = (old.as_ref().ok().map(|old| row_for(old.as_ref())), row_for(write.value()));
            if let ((Some(Ok(old)), Ok(new)), true) = (&rows, self.transactions.marks.is_used()) {
                let touched = old.iter().filter(|_| old != new).chain(new);
                touched.for_each(|row| self.transactions.marks.note_indexed(map, row.clone()));
            }
            match rows {
                (Some(Ok(old)), Ok(new)) if old == new && index.phase == Phase::Ready => {}
                (Some(Ok(old)), Ok(new)) if turn.bytes < MAX_BATCH_BYTES => {
                    let is_kept =
                        |old: &Bytes| new.is_some() && (new.as_ref() == Some(old) || planted(Bug::StaleIndexRow));
                    writes.extend(old.filter(|old| !is_kept(old)).map(RowWrite::drop));
                    writes.extend(new.map(|new| RowWrite::put(new, Bytes::new())));
                }
                _ => broken.push(Index { phase: Phase::Dropping, ..index.clone() }),
            }
        }
        writes.into_iter().for_each(|write| self.put(turn, write));
        for index in broken {
            tracing::warn!(%map, "an index is built again, because a batch is too large or an entry is unreadable");
            self.store_index(turn, index);
        }
    }

    fn store_index(&mut self, turn: &mut Turn, index: Index) {
        self.transactions.marks.forget_indexed(index.map);
        self.put(turn, RowWrite::put(index.state_row(), index.encode()));
        self.indexes.all.insert((index.map, index.number), index);
    }

    fn has_stale_indexes(&self) -> bool {
        self.group.id() != GroupId::META && self.indexes.agreed != Some(self.maps.metadata_version())
    }

    /// The index to take a step for. None is built while memory is exhausted.
    fn unfinished_index(&self) -> Option<&Index> {
        let may_step = |index: &&Index| match index.phase {
            Phase::Building { .. } => !self.replica.memory().is_exhausted(),
            Phase::Ready => false,
            Phase::Dropping => true,
        };
        self.indexes.all.values().find(may_step).filter(|_| self.indexes.stepped_in <= self.effective)
    }

    /// How long until the indexes need a turn.
    pub(in crate::executor) fn next_index_step(&self) -> Option<Duration> {
        if self.has_stale_indexes() || self.unfinished_index().is_some() {
            return Some(Duration::ZERO);
        }
        self.indexes.all.values().any(|index| index.phase != Phase::Ready).then_some(MEMORY_PAUSE)
    }

    /// Starts a turn.
    pub(in crate::executor) fn step_indexes(&mut self, turn: &mut Turn) {
        if self.has_stale_indexes() {
            self.follow_metadata(turn);
        }
        let Some(index) = self.unfinished_index().cloned() else { return };
        self.indexes.stepped_in = self.next;
        match index.phase.clone() {
            Phase::Building { after, entries } => self.build_index(turn, index, after, entries),
            _ => self.drop_index(turn, &index),
        }
    }

    /// Gives a partition without entries its indexes, which are complete at once.
    pub(in crate::executor) fn create_indexes(&mut self, turn: &mut Turn) {
        self.follow_metadata(turn);
        for index in Vec::from_iter(self.indexes.all.values().cloned()) {
            self.store_index(turn, Index { phase: Phase::Ready, ..index });
        }
    }

    fn follow_metadata(&mut self, turn: &mut Turn) {
        let (version, wanted) = self.maps.indexes();
        self.indexes.agreed = Some(version);
        let is_wanted =
            |index: &Index| wanted.iter().any(|(map, columns)| (*map, columns) == (index.map, &index.columns));
        let is_obsolete =
            |index: &&Index| index.version <= version && index.phase != Phase::Dropping && !is_wanted(index);
        for index in Vec::from_iter(self.indexes.all.values().filter(is_obsolete).cloned()) {
            self.store_index(turn, Index { phase: Phase::Dropping, ..index });
        }
        for (map, columns) in wanted {
            if !self.indexes.all.values().any(|index| index.map == map && index.columns == columns) {
                let number = self.indexes.all.keys().map(|(_, number)| number + 1).max().unwrap_or(0);
                let phase = Phase::Building { after: None, entries: 0 };
                self.store_index(turn, Index { number, map, columns, version, phase });
            }
        }
    }

    fn build_index(&mut self, turn: &mut Turn, index: Index, after: Option<(Slot, Bytes)>, entries: u64) {
        let (mut found, mut bytes, mut has_more) = (Vec::new(), 0, false);
        let from = after.as_ref().map_or((Slot(0), None), |(slot, key)| (*slot, Some(key)));
        // With expired entries, since one in a locked slot can be renewed without ever being deleted.
        let walked = self.view.at(0).walk(index.map, from, Slot(SLOTS - 1), b"", &mut |entry| {
            bytes += entry.row.len() + entry.len;
            found.push(entry);
            has_more = found.len() >= STEP_ENTRIES || bytes >= STEP_BYTES;
            !has_more
        });
        let row_for = |row| index.row_for(row, &self.view.get_even_expired(row)?.unwrap_or_default());
        let phase = match walked.and_then(|()| found.iter().map(|it| row_for(&it.row)).collect::<Result<Vec<_>>>()) {
            Ok(rows) => {
                let entries = entries + rows.len() as u64;
                rows.into_iter().for_each(|row| self.put(turn, RowWrite::put(row, Bytes::new())));
                let after = found.pop().map(|last| (last.slot, last.key));
                if has_more { Phase::Building { after, entries } } else { Phase::Ready }
            }
            Err(error) => {
                tracing::error!(%error, map = %index.map, "an index is not built until the partition has another leader");
                self.indexes.stepped_in = u64::MAX;
                return;
            }
        };
        self.store_index(turn, Index { phase, ..index });
    }

    fn drop_index(&mut self, turn: &mut Turn, index: &Index) {
        let rows = self.view.rows_between(&index.prefix(&[]), &index.prefix(&[0xFF; 2]), false, STEP_ENTRIES);
        if rows.is_empty() {
            self.put(turn, RowWrite::drop(index.state_row()));
            self.indexes.all.remove(&(index.map, index.number));
            // It may be wanted again.
            self.indexes.agreed = None;
        }
        for row in rows {
            if turn.bytes < STEP_BYTES {
                self.put(turn, RowWrite::drop(row));
            }
        }
    }
}
