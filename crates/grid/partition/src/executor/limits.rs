//! Enforces map limits: tracks each map's size, and rejects a write that does not fit or evicts entries in the same
//! batch. Evictions are ordinary deletions, so followers need neither limits nor access statistics.

use super::super::entry::{RemovalCause, RowWrite};
use super::super::rows;
use super::count;
use super::redis::weight_of;
use super::run::Run;
use crate::operations::eviction::{AccessStats, SAMPLES, Share};
use crate::state::indexes::MapSize;
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::footprint::Keys;
use keystead_base::types::{Eviction, MapDescriptor, MapId, Request};
use std::collections::{BTreeMap, BTreeSet};

/// The most entries that one command evicts.
const MAX_VICTIMS: usize = 4_096;

/// A run's state for a map with limits, from the first access.
pub(super) struct Limited {
    map: MapDescriptor,
    share: Share,
    /// The map's size, including all proposed writes. Only this run changes it.
    size: MapSize,
    uses: AccessStats,
    /// The last row that the search for untracked entries has examined.
    searched: Bytes,
}

/// The maps with limits that a run has accessed.
pub(super) type Limits = BTreeMap<MapId, Limited>;

impl Run {
    /// Starts tracking a map. Returns false if it has no limits.
    fn limited(&mut self, map: &MapDescriptor) -> bool {
        let known = || Share::of(&map.options, self.maps.count_of(self.group.id()));
        let Some(share) = self.limits.get(&map.id).map(|limited| limited.share).or_else(known) else { return false };
        self.limits.entry(map.id).or_insert_with(|| {
            let mut size = self.view.map_size(map.id);
            size.bytes += self.collections.bytes_in(map.id);
            let partitions = if map.options.replicated { 1 } else { self.maps.count_of(self.group.id()) };
            let uses = AccessStats::new(map.options.eviction, partitions);
            Limited { map: map.clone(), share, size, uses, searched: Bytes::new() }
        });
        true
    }

    /// Counts a row's change before it is made.
    pub(super) fn account(&mut self, write: &RowWrite) {
        if self.limits.is_empty() {
            return;
        }
        let Some(map) = rows::map_of(&write.row).filter(|map| self.limits.contains_key(map)) else { return };
        let before = self.weight(&write.row);
        let Some(limited) = self.limits.get_mut(&map) else { return };
        limited.size = limited.size.with(write.row.len(), before, weight_of(write));
        if limited.map.options.eviction == Eviction::None {
            return;
        }
        match write.value() {
            Some(_) => limited.uses.used(&write.row, self.view.now_ms(), &*self.random),
            None => limited.uses.gone(&write.row),
        }
    }

    /// Records reads of a map with eviction.
    pub(super) fn note_reads(&mut self, limited: &[MapDescriptor], request: &Request) {
        let evicting = limited.iter().find(|map| map.options.eviction != Eviction::None);
        let Some(map) = evicting.filter(|map| self.limited(map)) else { return };
        let footprint = request.op.footprint();
        let keys = match (footprint.is_read(), footprint.keys) {
            (true, Keys::One(key)) => std::slice::from_ref(key),
            (true, Keys::Many(keys)) => keys,
            _ => return,
        };
        for key in keys {
            self.note_read(map, &rows::map_row(request.slot_of(key), map.id, key));
        }
    }

    /// Records a read of one entry of a map with eviction.
    pub(super) fn note_read(&mut self, map: &MapDescriptor, row: &Bytes) {
        if self.limited(map)
            && self.view.row_len(row).is_some()
            && let Some(limited) = self.limits.get_mut(&map.id)
        {
            limited.uses.used(row, self.view.now_ms(), &*self.random);
        }
    }

    /// Selects the entries to evict so that a command's writes fit into their maps. With `no_growth`, the maps must not
    /// grow either.
    ///
    /// # Errors
    /// `MapFull` if the writes do not fit or nothing can be evicted.
    pub(super) fn make_room(
        &mut self,
        limited: &[MapDescriptor],
        writes: &[RowWrite],
        no_growth: bool,
    ) -> Result<Vec<Bytes>> {
        let mut victims = Vec::new();
        for map in limited {
            if self.limited(map) {
                self.make_room_in(map, writes, no_growth, &mut victims).inspect_err(|_| count(&self.stats.map_full))?;
            }
        }
        Ok(victims)
    }

    /// As many of the entries to evict as can be found, for writes that cannot be refused.
    pub(super) fn victims_without_refusal(&mut self, writes: &[RowWrite]) -> Vec<Bytes> {
        let evicting = self.limits.values().filter(|limited| limited.map.options.eviction != Eviction::None);
        let (no_growth, mut victims) = (self.replica.memory().is_exhausted(), Vec::new());
        for map in Vec::from_iter(evicting.map(|limited| limited.map.clone())) {
            // The next write evicts what this one could not.
            drop(self.make_room_in(&map, writes, no_growth, &mut victims));
        }
        victims
    }

    /// By how many entries and bytes a map may grow, with the error for more. `None` if it is unbounded or evicts.
    pub(super) fn growth_left(&mut self, map: &MapDescriptor) -> Option<(i64, i64, Error)> {
        let limited = self.limited(map).then(|| self.limits.get(&map.id)).flatten();
        match limited.map(|limited| (limited.share, limited.size)) {
            Some(_) if map.options.eviction != Eviction::None => None,
            _ if self.replica.memory().is_exhausted() => Some((0, 0, self.memory_full())),
            Some((share, size)) => {
                let left = |share: u64, used: u64| share.saturating_sub(used).min(i64::MAX as u64) as i64;
                Some((left(share.entries, size.entries), left(share.bytes, size.bytes), full(map, share, size)))
            }
            None => None,
        }
    }

    fn make_room_in(
        &mut self,
        map: &MapDescriptor,
        writes: &[RowWrite],
        no_growth: bool,
        victims: &mut Vec<Bytes>,
    ) -> Result<()> {
        // Only the last write to a row counts.
        let last: BTreeMap<&Bytes, Option<usize>> = writes
            .iter()
            .filter(|write| rows::map_of(&write.row) == Some(map.id))
            .map(|write| (&write.row, weight_of(write)))
            .collect();
        let Some(limited) = self.limits.get(&map.id) else { return Ok(()) };
        let (before, mut share) = (limited.size, limited.share);
        if no_growth {
            share = Share { entries: share.entries.min(before.entries), bytes: share.bytes.min(before.bytes) };
        }
        let mut after = before;
        for (row, len) in &last {
            after = after.with(row.len(), self.weight(row), *len);
        }
        let grows = after.entries > before.entries || after.bytes > before.bytes;
        if !share.is_exceeded_by(after) || !grows {
            return Ok(());
        }
        let mut spared: BTreeSet<Bytes> = last.keys().map(|row| (*row).clone()).collect();
        let mut locked = 0;
        while share.is_exceeded_by(after) {
            let victim = if victims.len() + locked < MAX_VICTIMS { self.victim(map, &spared) } else { None };
            let Some(victim) = victim else {
                return Err(match locked > 0 {
                    true => Error::new(Code::Overloaded, "transactions have locked the entries that could be evicted"),
                    false => full(map, share, before),
                });
            };
            spared.insert(victim.clone());
            if self.is_in_locked_slot(&victim) {
                locked += 1;
                continue;
            }
            after = after.with(victim.len(), self.weight(&victim), None);
            victims.push(victim);
        }
        Ok(())
    }

    /// Picks one entry of a map to evict.
    fn victim(&mut self, map: &MapDescriptor, spared: &BTreeSet<Bytes>) -> Option<Bytes> {
        if map.options.eviction == Eviction::None {
            return None;
        }
        let limited = self.limits.get(&map.id)?;
        let has_untracked = limited.size.entries > limited.uses.tracked() as u64;
        let untracked = has_untracked.then(|| self.untracked(map.id, SAMPLES, spared)).flatten();
        let now_ms = self.view.now_ms();
        untracked
            .or_else(|| self.limits.get(&map.id)?.uses.victim(now_ms, spared, &*self.random))
            .or_else(|| self.untracked(map.id, MAX_VICTIMS + spared.len(), spared))
    }

    /// An entry without access statistics, among the next `most` of a walk that goes round the map.
    fn untracked(&mut self, map: MapId, most: usize, spared: &BTreeSet<Bytes>) -> Option<Bytes> {
        let limited = self.limits.get_mut(&map)?;
        let (mut left, mut ends) = (most, 0);
        // The second end of the map completes a round.
        while left > 0 && ends < 2 {
            let rows = self.replica.rows_after(map, &limited.searched, SAMPLES);
            let is_end = rows.len() < SAMPLES;
            left = left.saturating_sub(rows.len());
            for row in rows {
                limited.searched = row.clone();
                if !limited.uses.is_tracked(&row) && self.view.row_len(&row).is_some() && !spared.contains(&row) {
                    return Some(row);
                }
            }
            if is_end {
                (limited.searched, ends) = (Bytes::new(), ends + 1);
            }
        }
        None
    }

    /// Deletes the victims.
    pub(super) fn evict(&mut self, turn: &mut super::turn::Turn, victims: Vec<Bytes>) {
        for row in victims {
            self.revision += 1;
            count(&self.stats.evicted);
            self.put(turn, RowWrite::remove(row, self.revision, RemovalCause::Evicted));
        }
    }
}

/// Whether every row that is written belongs to a map that evicts.
pub(super) fn all_evict(limited: &[MapDescriptor], writes: &[RowWrite]) -> bool {
    let evicts = |id| limited.iter().any(|map| map.id == id && map.options.eviction != Eviction::None);
    writes.iter().all(|write| rows::map_of(&write.row).is_some_and(evicts))
}

fn full(map: &MapDescriptor, share: Share, present: MapSize) -> Error {
    let limit = |name: &str, limit: u64, share: u64, present: u64| {
        (limit != 0).then(|| format!("{present} of at most {share} {name} (the map's limit is {limit})"))
    };
    let options = &map.options;
    let limits = [
        limit("entries", options.max_entries, share.entries, present.entries),
        limit("bytes", options.max_bytes, share.bytes, present.bytes),
    ];
    let limits: Vec<String> = limits.into_iter().flatten().collect();
    let what = format!("the write does not fit: this partition's share of the map holds {}", limits.join(" and "));
    Error::new(Code::MapFull, what).at(format!("map {:?}", map.name))
}
