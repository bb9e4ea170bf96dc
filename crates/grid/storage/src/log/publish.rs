//! After a sync: publishes the durable state to the handles, then runs the callbacks.

use super::compose::Verdict;
use super::core::{LogCore, roll_back};
use super::format::RECORD_HEAD;
use super::group::{GroupCell, GroupState};
use super::queue::Op;
use super::rebuild::Location;
use super::shared::to_io;
use bytes::Bytes;
use keystead_base::clock::Instant;
use std::sync::Arc;

impl LogCore {
    /// Publishes a durable batch and runs its callbacks.
    pub(super) fn settle(&mut self, ops: Vec<Op>, verdicts: Vec<Verdict>) {
        let base = self.segments.end().offset - self.last_batch_bytes();
        let mut callbacks = Vec::with_capacity(ops.len());
        let (mut entries, mut entry_bytes) = (0, 0);
        for (op, verdict) in ops.into_iter().zip(verdicts) {
            let result = match verdict {
                Verdict::Refused(error) => {
                    roll_back(&op);
                    Err(to_io(&error))
                }
                Verdict::Put(at) => {
                    let (count, bytes) = self.publish(&op, base + at as u64);
                    entries += count;
                    entry_bytes += bytes;
                    Ok(())
                }
            };
            if let Op::Append { done, .. }
            | Op::Vote { done, .. }
            | Op::Register { done, .. }
            | Op::Tombstone { done, .. } = op
            {
                callbacks.push((done, result));
            }
        }
        {
            let mut stats = self.shared.stats();
            stats.entries += entries;
            stats.entry_bytes += entry_bytes;
        }
        for (done, result) in callbacks {
            done(result);
        }
    }

    fn last_batch_bytes(&self) -> u64 {
        if self.writer.is_empty() { 0 } else { self.writer.len() as u64 }
    }

    /// Publishes one durable request; returns its number of entries and their bytes.
    fn publish(&mut self, op: &Op, at: u64) -> (u64, u64) {
        match op {
            Op::Append { cell, epoch, entries, .. } => return self.publish_entries(cell, *epoch, entries, at),
            Op::Vote { cell, vote, .. } => cell.lock().vote = Some(vote.clone()),
            Op::Truncate { .. } | Op::Purge { .. } => {}
            Op::Register { key, .. } => {
                let new = || Arc::new(GroupCell::new(*key, GroupState::default()));
                let mut registry = self.shared.registry();
                if !registry.damaged.contains(key) {
                    registry.cells.entry(*key).or_insert_with(new).lock().refused = false;
                }
            }
            Op::Tombstone { key, .. } => {
                let mut registry = self.shared.registry();
                registry.damaged.remove(key);
                registry.tombstones.insert(*key);
                if let Some(cell) = registry.cells.remove(key) {
                    *cell.lock() = GroupState { retired: true, ..GroupState::default() };
                }
            }
        }
        (0, 0)
    }

    fn publish_entries(&mut self, cell: &Arc<GroupCell>, epoch: u32, entries: &[(u64, Bytes)], at: u64) -> (u64, u64) {
        let segment = self.segments.current();
        let (mut offset, mut total) = (at as u32, 0);
        let mut state = cell.lock();
        for (index, bytes) in entries {
            let length = bytes.len() as u32;
            if let Some(slot) = state.slot(*index).filter(|slot| slot.epoch == epoch) {
                slot.place = Some(Location { segment, offset, length });
            }
            offset += RECORD_HEAD as u32 + length;
            total += u64::from(length);
        }
        drop(state);
        if let (Some((first, _)), Some((last, _))) = (entries.first(), entries.last()) {
            self.cache.written(cell.clone(), *first..*last + 1, total, Instant::now());
        }
        (entries.len() as u64, total)
    }
}
