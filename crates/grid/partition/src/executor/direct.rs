//! Linearizable reads of one key on the caller's thread, without a turn of the executor.
//!
//! A read is served from the applied state when three things hold: the replica is known to lead without asking other
//! peers, its run is still the current one, and the key's slot has no lock and no write in flight. The last rule keeps
//! the answer equal to the executor's. A write in flight may already be acknowledged (level `accepted`) or visible on a
//! follower, and the executor would show it. Any other read goes to the executor.

use super::super::{ReplicaState, rows};
use super::heat::Heat;
use super::{ExecutorParts, ExecutorStats, count};
use crate::state::expiry::is_expired;
use keystead_base::clock::WallClock;
use keystead_base::planted::{Bug, planted};
use keystead_base::types::{
    AckLevel, Eviction, HybridTime, MapDescriptor, NodeId, Op, Reply, ReplyBody, Request, SLOTS, Served, Slot,
    StoredValue,
};
use keystead_raft::{Confirmer, Group};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Slots share this many markers. A collision only sends a read to the executor.
const MARKERS: usize = 512;

/// Which slots have writes in flight.
struct WritesInFlight {
    /// The number of the last batch that wrote to each group of slots.
    last_write: Box<[AtomicU64]>,
    /// The number of the last batch that was applied.
    applied: AtomicU64,
}

impl WritesInFlight {
    fn new() -> Self {
        WritesInFlight { last_write: (0..MARKERS).map(|_| AtomicU64::new(0)).collect(), applied: AtomicU64::new(0) }
    }

    fn marker(&self, slot: Slot) -> &AtomicU64 {
        &self.last_write[usize::from(slot.0) % MARKERS]
    }

    fn any_in(&self, slot: Slot) -> bool {
        self.marker(slot).load(Ordering::Acquire) > self.applied.load(Ordering::Acquire)
    }
}

/// Serves the direct reads of one run.
pub(super) struct DirectReader {
    group: Arc<Group>,
    confirmer: Arc<Confirmer>,
    replica: Arc<ReplicaState>,
    clock: Arc<dyn WallClock>,
    stats: Arc<ExecutorStats>,
    pub(super) heat: Arc<Heat>,
    node: NodeId,
    term: u64,
    in_flight: WritesInFlight,
    /// A bit for each slot that a transaction has locked.
    locked: Box<[AtomicU64]>,
    /// Whether the partition has, or is about to have, the mark of a dropped map.
    has_dropped: AtomicBool,
}

impl DirectReader {
    /// A reader for a run whose marker entry has been applied.
    pub(super) fn new(parts: &ExecutorParts, term: u64) -> Self {
        DirectReader {
            group: parts.group.clone(),
            confirmer: parts.confirmer.clone(),
            replica: parts.replica.clone(),
            clock: parts.clock.clone(),
            stats: parts.stats.clone(),
            heat: parts.heat.clone(),
            node: parts.node,
            term,
            in_flight: WritesInFlight::new(),
            locked: (0..SLOTS / 64).map(|_| AtomicU64::new(0)).collect(),
            has_dropped: AtomicBool::new(false),
        }
    }

    /// Records that `batch` will write `row`. Must be called before the batch is proposed.
    pub(super) fn note_write(&self, row: &[u8], batch: u64) {
        if let Some(slot) = rows::slot_of_row(row) {
            self.in_flight.marker(slot).store(batch, Ordering::Release);
        }
    }

    /// Records a lock before it is granted, or its end after its writes are noted.
    pub(super) fn set_locked(&self, slot: Slot, is_locked: bool) {
        let Some(word) = self.locked.get(usize::from(slot.0 / 64)) else { return };
        let bit = 1 << (slot.0 % 64);
        if is_locked {
            word.fetch_or(bit, Ordering::AcqRel)
        } else {
            word.fetch_and(!bit, Ordering::AcqRel)
        };
    }

    pub(super) fn is_locked(&self, slot: Slot) -> bool {
        self.locked
            .get(usize::from(slot.0 / 64))
            .is_some_and(|word| word.load(Ordering::Acquire) >> (slot.0 % 64) & 1 != 0)
    }

    /// Must be called before the mark of a dropped map is proposed.
    pub(super) fn note_dropped(&self) {
        self.has_dropped.store(true, Ordering::Release);
    }

    /// Records that all batches up to `batch` have been applied.
    pub(super) fn note_applied(&self, batch: u64) {
        self.in_flight.applied.store(batch, Ordering::Release);
    }

    /// Answers a get, or returns `None` if the executor has to. Never blocks on the disk.
    pub(super) fn get(&self, map: &MapDescriptor, request: &Request, run_ended: impl Fn() -> bool) -> Option<Reply> {
        let Op::Get { key, .. } = &request.op else { return None };
        let slot = request.slot_of(key);
        // In this order, because an unlock notes its writes first.
        let is_busy = (self.is_locked(slot) && !planted(Bug::ReadThroughLock)) || self.in_flight.any_in(slot);
        // Eviction needs to know about reads, and only the executor records them.
        if map.options.eviction != Eviction::None || is_busy {
            return None;
        }
        let row = rows::map_row(slot, map.id, key);
        let wall_ms = self.clock.unix_ms();
        if self.clock.is_in_doubt() {
            return None;
        }
        let (value, now_ms) = {
            let state = self.replica.read();
            if self.has_dropped.load(Ordering::Acquire) && state.rows.get(&rows::dropped_row(map.id)).is_some() {
                return None;
            }
            let now_ms = state.indexes.time_ms.max(wall_ms);
            (state.peek(&row)?, now_ms)
        };
        let entry = value.map(|value| StoredValue::decode(&value)).transpose().ok()?;
        // An expired entry may only be hidden once its deletion is committed.
        if entry.as_ref().is_some_and(|entry| is_expired(entry.expires_ms, now_ms)) {
            return None;
        }
        // Checked last, so that the proof covers the moment at which the state was read.
        if self.confirmer.leads_now(&self.group) != Some(self.term) || run_ended() {
            return None;
        }
        count(&self.stats.commands);
        self.heat.record(|| request.op.footprint());
        let served = Served {
            node: self.node,
            term: self.term,
            hops: 0,
            time: HybridTime::from_ms(now_ms),
            applied: self.replica.applied_now(),
            ack: AckLevel::default(),
        };
        Some(Reply { body: ReplyBody::Entry(entry), served })
    }
}
