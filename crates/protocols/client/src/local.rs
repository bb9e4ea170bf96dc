//! The embedded client's shortcut for gets: they are answered on the caller's thread when the peer in this process
//! leads the key.
//!
//! A get must observe the writes that the same client began before it, so it takes the shortcut only while the
//! client has no unanswered write in the key's slot.

use super::core::Call;
use keystead_base::types::{Op, Reply, Slot, Target};
use keystead_wire::LocalPeer;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Slots share this many counters. A collision only sends a get down the ordinary path.
const COUNTERS: usize = 1024;
/// The counter of writes that may touch several slots.
const MANY_SLOTS: usize = COUNTERS;

/// The peer in this process, and the client's unanswered writes by slot.
pub(super) struct Local {
    peer: Arc<dyn LocalPeer>,
    writes: Arc<[AtomicUsize]>,
}

/// Counts a write as unanswered until it is dropped.
pub(super) struct PendingWrite {
    writes: Arc<[AtomicUsize]>,
    counter: usize,
}

impl Drop for PendingWrite {
    fn drop(&mut self) {
        self.writes[self.counter].fetch_sub(1, Ordering::Release);
    }
}

fn counter_of(slot: Slot) -> usize {
    usize::from(slot.0) % COUNTERS
}

impl Local {
    pub(super) fn new(peer: Arc<dyn LocalPeer>) -> Self {
        Local { peer, writes: (0..=MANY_SLOTS).map(|_| AtomicUsize::new(0)).collect() }
    }

    /// Answers a call if it is a get that needs no waiting.
    pub(super) fn get_now(&self, call: &Call) -> Option<Reply> {
        let is_idle = |counter: usize| self.writes[counter].load(Ordering::Acquire) == 0;
        let eligible =
            matches!(call.request.op, Op::Get { .. }) && is_idle(counter_of(call.slot)) && is_idle(MANY_SLOTS);
        if eligible { self.peer.get_now(&call.request) } else { None }
    }

    /// Registers a call if it writes.
    pub(super) fn track(&self, call: &Call) -> Option<PendingWrite> {
        if call.request.op.is_read() {
            return None;
        }
        let one_slot = matches!(call.request.op.footprint().keys.target(), Target::Key(_)) && call.others.is_empty();
        let counter = if one_slot { counter_of(call.slot) } else { MANY_SLOTS };
        self.writes[counter].fetch_add(1, Ordering::Release);
        Some(PendingWrite { writes: self.writes.clone(), counter })
    }
}
