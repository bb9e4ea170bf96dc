//! Log compaction, run between batches. Removes segments without live entries and, when the files exceed their bound,
//! incrementally rewrites the oldest segment's live entries at the end of the log.

use super::core::LogCore;
use super::format::{Kind, RECORD_HEAD};
use super::group::GroupCell;
use super::image::Run;
use super::read::{self, PlannedRead};
use super::rebuild::Location;
use super::segment::segment_name;
use super::{LogStats, ReplicaKey};
use bytes::Bytes;
use keystead_base::failpoint;
use std::collections::BTreeSet;
use std::sync::Arc;

impl LogCore {
    /// Runs one compaction step; `moving` indicates whether another is due immediately.
    pub(super) fn maintain(&mut self) {
        if !self.clean_up && !self.moving {
            return;
        }
        self.remove_dead_segments();
        let live: u64 = self.images.values().map(|image| image.live_bytes()).sum();
        let total = self.segments.total_bytes();
        let garbage = total.saturating_sub(live.saturating_mul(2));
        // Report pinning replicas at half the slack, so that they can purge before entries must be moved.
        let past_oldest = if garbage > self.config.slack_bytes / 2 { self.segments.oldest() + 1 } else { 0 };
        let reach = self.config.reach();
        let pinning = self.with_entries_before(past_oldest.max(self.segments.first_within(reach)));
        let in_closed_segments = self.with_entries_before(self.segments.current());
        let is_near_limit = total > reach.saturating_add(reach / 4);
        // If all replicas keep their share, less than half of such a log is live, so moves can shorten it.
        let share = reach / 2 / self.images.len().max(1) as u64;
        {
            let mut registry = self.shared.registry();
            (registry.pinning, registry.in_closed_segments) = (pinning, in_closed_segments);
            registry.share_near_limit = is_near_limit.then_some(share);
        }
        self.moving = (garbage > self.config.slack_bytes || is_near_limit && garbage > 0) && self.move_oldest();
        self.clean_up = false;
        self.note_sizes(live);
    }

    fn note_sizes(&self, live: u64) {
        let mut stats = self.shared.stats();
        let (segments, current) = (self.segments.current() - self.segments.oldest() + 1, self.segments.current());
        let disk_bytes = self.segments.total_bytes();
        *stats = LogStats { disk_bytes, live_bytes: live, segments, current_segment: current, ..stats.clone() };
    }

    /// Removes the segments before the oldest one with live entries.
    fn remove_dead_segments(&mut self) {
        let runs = self.images.values().flat_map(|image| &image.runs);
        let live: BTreeSet<u64> = runs.map(|run| run.segment).collect();
        for sequence in self.segments.sequences() {
            if sequence == self.segments.current() || live.contains(&sequence) {
                return;
            }
            // On failure, the next step or the next start retries.
            if let Err(error) = self.segments.remove(sequence) {
                tracing::warn!(%error, segment = segment_name(sequence), "a dead log segment could not be removed");
                return;
            }
        }
    }

    /// The replicas that have entries in segments before this one.
    fn with_entries_before(&self, segment: u64) -> Vec<ReplicaKey> {
        let pinning = self.images.iter().filter(|(_, image)| image.runs.iter().any(|run| run.segment < segment));
        pinning.map(|(key, _)| *key).collect()
    }

    /// Moves some entries out of the oldest segment; `false` if none could be moved now.
    fn move_oldest(&mut self) -> bool {
        let oldest = self.segments.oldest();
        if oldest == self.segments.current() {
            return self.roll_away();
        }
        let pinned = self.with_entries_before(oldest + 1);
        for key in pinned {
            let run = self.images[&key].runs.iter().find(|run| run.segment == oldest).cloned();
            let cell = self.shared.registry().cells.get(&key).cloned();
            if let (Some(run), Some(cell)) = (run, cell)
                && let Some(entries) = self.entries_of(&cell, &run)
            {
                return self.move_entries(&cell, run.segment, entries);
            }
        }
        false
    }

    /// Starts a new segment so that the current one, which is mostly garbage, can be removed.
    fn roll_away(&mut self) -> bool {
        match self.roll() {
            Ok(()) => true,
            Err(error) => {
                self.on_write_error(error);
                false
            }
        }
    }

    /// The first entries of a run, as many as one step moves. `None` while a truncation or purge of them is queued, or
    /// if they cannot be read.
    fn entries_of(&self, cell: &GroupCell, run: &Run) -> Option<Vec<(u64, Bytes)>> {
        let mut wanted = Vec::new();
        {
            let mut state = cell.lock();
            let mut bytes = 0;
            for index in run.first..=run.last {
                if bytes >= self.config.move_bytes {
                    break;
                }
                let slot = state.slot(index)?;
                let place = slot.place.filter(|place| place.segment == run.segment)?;
                bytes += u64::from(place.length) + RECORD_HEAD as u64;
                wanted.push(PlannedRead::of(index, slot, &self.shared.files));
            }
        }
        match read::fetch_now(cell.key, wanted) {
            Ok(entries) => Some(entries),
            Err(error) => {
                tracing::error!(%error, "a live log entry cannot be moved");
                None
            }
        }
    }

    fn move_entries(&mut self, cell: &Arc<GroupCell>, from: u64, entries: Vec<(u64, Bytes)>) -> bool {
        let (Some((first, _)), Some((last, _))) = (entries.first(), entries.last()) else { return false };
        let (first, last) = (*first, *last);
        if let Err(error) = self.begin_segment() {
            self.on_write_error(error);
            return false;
        }
        self.writer.begin();
        let starts: Vec<usize> =
            entries.iter().map(|(index, bytes)| self.writer.record(Kind::Moved, cell.key, *index, bytes)).collect();
        let end = self.segments.end();
        failpoint::reach("move-before-write");
        if let Err(error) = self.write(0) {
            self.on_write_error(error);
            return false;
        }
        failpoint::reach("move-after-write");
        let bytes: usize = entries.iter().map(|(_, bytes)| bytes.len() + RECORD_HEAD).sum();
        if let Some(image) = self.images.get_mut(&cell.key) {
            image.moved(first, last, end.segment, bytes as u64);
        }
        let mut state = cell.lock();
        for ((index, bytes), start) in entries.iter().zip(starts) {
            let moved = Location {
                segment: end.segment,
                offset: (end.offset + start as u64) as u32,
                length: bytes.len() as u32,
            };
            // The entry may have been replaced meanwhile; its replacement has a different location.
            if let Some(slot) = state.slot(*index)
                && slot.place.is_some_and(|place| place.segment == from)
            {
                slot.place = Some(moved);
            }
        }
        self.shared.stats().moved_bytes += bytes as u64;
        true
    }
}
