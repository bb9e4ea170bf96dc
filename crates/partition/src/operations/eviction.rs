//! Chooses the entries to evict when a map is at its limit.
//!
//! The algorithm is Redis' ("Key eviction" in its documentation, `evict.c`): sample a few entries at random and evict
//! the worst, which approximates the exact order at a few bytes per entry. `lru` evicts the longest idle entry. `lfu`
//! evicts the one with the lowest 8-bit logarithmic counter: a counter at n increments with probability 1 in 10(n-5)+1,
//! and decays by one per idle minute.
//!
//! Access statistics exist only in the leader's RAM, and a new leader starts without them. Followers need none, because
//! evictions are deletions in the batch. Time and randomness are passed in.

use crate::state::indexes::MapSize;
use bytes::Bytes;
use keystead_base::clock::Random;
use keystead_base::types::{Eviction, MapOptions};
use std::collections::{BTreeSet, HashMap};

/// Entries tracked per map and partition: about 3 MiB. Untracked entries are sampled only after the tracked ones are
/// gone, or once they are accessed again.
pub(crate) const MAX_TRACKED_ENTRIES: usize = 16_384;

/// Entries sampled per victim; according to Redis' documentation, ten is very close to true LRU.
const SAMPLES: usize = 10;

/// The initial counter, which protects a new entry from immediate eviction.
const FIRST_COUNT: u8 = 5;
/// How much a counter's growth slows as it rises.
const LOG_FACTOR: u64 = 10;
/// A counter decays by one per idle period of this length.
const DECAY_MS: u64 = 60_000;

/// One partition's share of a map's limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    /// Entries.
    pub entries: u64,
    /// Bytes of their rows.
    pub bytes: u64,
}

impl Share {
    /// A partition's share of a map's limits. A replicated map lies in one partition as a whole. `None` for a map
    /// without limits.
    pub fn of(options: &MapOptions, partitions: u32) -> Option<Self> {
        let (entries, bytes) = options.shares(partitions);
        options.is_limited().then_some(Share { entries, bytes })
    }

    /// Whether `size` exceeds the share.
    pub fn is_exceeded_by(&self, size: MapSize) -> bool {
        size.entries > self.entries || size.bytes > self.bytes
    }
}

#[derive(Debug)]
struct Use {
    row: Bytes,
    at_ms: u64,
    count: u8,
}

impl Use {
    /// The counter after decay since the last access.
    fn count_at(&self, now_ms: u64) -> u8 {
        let lost = now_ms.saturating_sub(self.at_ms) / DECAY_MS;
        self.count.saturating_sub(u8::try_from(lost).unwrap_or(u8::MAX))
    }
}

/// Access statistics of a map's entries in one partition.
#[derive(Debug, Default)]
pub(crate) struct AccessStats {
    all: Vec<Use>,
    positions: HashMap<Bytes, usize>,
}

impl AccessStats {
    /// Records a read or write of an entry.
    pub(crate) fn used(&mut self, row: &Bytes, now_ms: u64, random: &dyn Random) {
        match self.positions.get(row).and_then(|position| self.all.get_mut(*position)) {
            Some(known) => {
                let count = known.count_at(now_ms);
                let above = u64::from(count.saturating_sub(FIRST_COUNT));
                let rises = random.next_u64().is_multiple_of(above * LOG_FACTOR + 1);
                *known = Use { row: row.clone(), at_ms: now_ms, count: count.saturating_add(u8::from(rises)) };
            }
            None => self.remember(Use { row: row.clone(), at_ms: now_ms, count: FIRST_COUNT }, random),
        }
    }

    /// Tracks an entry with no known access. Returns false if the table is full.
    pub(crate) fn found(&mut self, row: &Bytes, random: &dyn Random) -> bool {
        if self.all.len() < MAX_TRACKED_ENTRIES && !self.positions.contains_key(row) {
            self.remember(Use { row: row.clone(), at_ms: 0, count: FIRST_COUNT }, random);
        }
        self.all.len() < MAX_TRACKED_ENTRIES
    }

    fn remember(&mut self, new: Use, random: &dyn Random) {
        if self.all.len() >= MAX_TRACKED_ENTRIES {
            let position = (random.next_u64() % MAX_TRACKED_ENTRIES as u64) as usize;
            self.forget_at(position);
        }
        // A row's bytes are shared by vector and map, and are no part of a larger buffer.
        self.positions.insert(new.row.clone(), self.all.len());
        self.all.push(new);
    }

    /// Stops tracking a deleted entry.
    pub(crate) fn gone(&mut self, row: &Bytes) {
        if let Some(position) = self.positions.get(row) {
            self.forget_at(*position);
        }
    }

    fn forget_at(&mut self, position: usize) {
        let old = self.all.swap_remove(position);
        self.positions.remove(&old.row);
        if let Some(moved) = self.all.get(position) {
            self.positions.insert(moved.row.clone(), position);
        }
    }

    /// Picks a victim that is not in `spared`, and stops tracking it.
    pub(crate) fn victim(
        &mut self,
        eviction: Eviction,
        now_ms: u64,
        spared: &BTreeSet<Bytes>,
        random: &dyn Random,
    ) -> Option<Bytes> {
        // Examine a small set exhaustively: samples would repeat or hit spared entries.
        let few = self.all.len() <= SAMPLES + spared.len();
        let draws = if few { self.all.len() } else { SAMPLES };
        let draw = |turn: usize| if few { turn } else { (random.next_u64() % self.all.len() as u64) as usize };
        let worst = (0..draws).map(draw).filter(|position| !spared.contains(&self.all[*position].row)).min_by_key(
            |position| {
                let one = &self.all[*position];
                match eviction {
                    Eviction::Lfu => (one.count_at(now_ms), one.at_ms),
                    Eviction::Lru | Eviction::None => (0, one.at_ms),
                }
            },
        )?;
        let row = self.all[worst].row.clone();
        self.forget_at(worst);
        Some(row)
    }
}

#[cfg(test)]
mod tests;
