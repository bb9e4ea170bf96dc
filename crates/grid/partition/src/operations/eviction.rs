//! Chooses the entries to evict when a map is at its limit.
//!
//! The algorithm is Redis' ("Key eviction" in its documentation, `evict.c`): sample a few entries at random and evict
//! the worst, which approximates the exact order at a few bytes per entry. `lru` evicts the longest idle entry. `lfu`
//! evicts the one with the lowest 8-bit logarithmic counter: a counter at n increments with probability 1 in 10(n-5)+1,
//! and decays by one per idle minute.
//!
//! Access statistics exist only in the leader's RAM, for a bounded number of entries, and a new leader starts without
//! them. An entry without statistics has not been used under this leader, or was the worst of a sample when the table
//! was full, so it goes first. Followers need none, because evictions are deletions in the batch. Time and randomness
//! are passed in.

use crate::state::indexes::MapSize;
use bytes::Bytes;
use keystead_base::clock::Random;
use keystead_base::types::{Eviction, MapOptions};
use std::collections::{BTreeSet, HashMap};

/// Entries tracked per map in the whole grid, at about 200 bytes each.
const TRACKED_PER_GRID: usize = 196_608;
/// A partition tracks at least this many.
const MIN_TRACKED: usize = 16_384;
/// Entries sampled per victim; according to Redis' documentation, ten is very close to true LRU.
pub(crate) const SAMPLES: usize = 10;
/// Draws per victim. A spared entry is no sample, and a large write spares most entries.
const MAX_DRAWS: usize = 16 * SAMPLES;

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
    /// The number of the access. Many share a millisecond.
    number: u64,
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
#[derive(Debug)]
pub(crate) struct AccessStats {
    eviction: Eviction,
    capacity: usize,
    accesses: u64,
    all: Vec<Use>,
    positions: HashMap<Bytes, usize>,
}

impl AccessStats {
    /// For one of `partitions` equal partitions.
    pub(crate) fn new(eviction: Eviction, partitions: u32) -> Self {
        let capacity = (TRACKED_PER_GRID / partitions.max(1) as usize).max(MIN_TRACKED);
        AccessStats { eviction, capacity, accesses: 0, all: Vec::new(), positions: HashMap::new() }
    }

    pub(crate) fn tracked(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn is_tracked(&self, row: &[u8]) -> bool {
        self.positions.contains_key(row)
    }

    /// Records a read or write of an entry.
    pub(crate) fn used(&mut self, row: &Bytes, now_ms: u64, random: &dyn Random) {
        self.accesses += 1;
        if let Some(known) = self.positions.get(row).and_then(|position| self.all.get_mut(*position)) {
            let count = known.count_at(now_ms);
            let above = u64::from(count.saturating_sub(FIRST_COUNT));
            let rises = random.next_u64().is_multiple_of(above * LOG_FACTOR + 1);
            (known.at_ms, known.number, known.count) = (now_ms, self.accesses, count.saturating_add(u8::from(rises)));
            return;
        }
        if self.all.len() >= self.capacity
            && let Some(worst) = self.victim(now_ms, &BTreeSet::new(), random)
        {
            self.gone(&worst);
        }
        // A row's bytes are shared by vector and map, and are no part of a larger buffer.
        self.positions.insert(row.clone(), self.all.len());
        self.all.push(Use { row: row.clone(), at_ms: now_ms, number: self.accesses, count: FIRST_COUNT });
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

    /// Picks a tracked victim that is not in `spared`. It stays tracked, since the write may yet be refused.
    pub(crate) fn victim(&self, now_ms: u64, spared: &BTreeSet<Bytes>, random: &dyn Random) -> Option<Bytes> {
        // Examine a small set exhaustively: samples would repeat.
        let few = self.all.len() <= 4 * SAMPLES;
        let (draws, samples) = if few { (self.all.len(), self.all.len()) } else { (MAX_DRAWS, SAMPLES) };
        let draw = |turn: usize| if few { turn } else { (random.next_u64() % self.all.len() as u64) as usize };
        // Where the draws find too few, a walk from a random place completes the sample.
        let (before, from) = self.all.split_at(draw(0));
        let candidates = (0..draws).map(|turn| &self.all[draw(turn)]).chain(from).chain(before);
        let worst =
            candidates.filter(|one| !spared.contains(&one.row)).take(samples).min_by_key(|one| match self.eviction {
                Eviction::Lfu => (one.count_at(now_ms), one.number),
                Eviction::Lru | Eviction::None => (0, one.number),
            });
        worst.map(|one| one.row.clone())
    }
}

#[cfg(test)]
mod tests;
