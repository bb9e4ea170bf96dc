//! Log positions that peers have announced. Every message names how far its sender's log is durable, so a peer that
//! has counted a vote or an acknowledgement can later tell whether the sender's disk still has it.

use super::PeerIdentity;
use keystead_base::types::{Incarnation, NodeId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

/// Incarnations remembered of one peer.
const MAX_INCARNATIONS: usize = 4;
/// Peers remembered; further ones are not tracked.
const MAX_NODES: usize = 4096;

type Heard = BTreeMap<NodeId, BTreeMap<Incarnation, Arc<AtomicU64>>>;

/// This peer's log position, and the highest one heard from each incarnation of the others. In RAM only.
#[derive(Default)]
pub(super) struct Positions {
    own: OnceLock<Arc<AtomicU64>>,
    heard: Mutex<Heard>,
}

impl Positions {
    /// Sets what new connections announce. Only the first call has an effect.
    pub(super) fn announce(&self, position: Arc<AtomicU64>) {
        self.own.get_or_init(|| position);
    }

    pub(super) fn own(&self) -> Option<Arc<AtomicU64>> {
        self.own.get().cloned()
    }

    /// Where a connection records the positions that `peer` announces.
    pub(super) fn slot(&self, peer: &PeerIdentity) -> Option<Arc<AtomicU64>> {
        let mut heard = self.heard.lock();
        if heard.len() >= MAX_NODES && !heard.contains_key(&peer.node) {
            return None;
        }
        let slots = heard.entry(peer.node).or_default();
        if !slots.contains_key(&peer.incarnation) && slots.len() >= MAX_INCARNATIONS {
            // Starts that announced nothing must not push out the evidence.
            let silent = slots.iter().find(|(_, slot)| slot.load(Ordering::Relaxed) == 0).map(|(start, _)| *start);
            if let Some(evicted) = silent.or_else(|| slots.keys().next().copied()) {
                slots.remove(&evicted);
            }
        }
        Some(slots.entry(peer.incarnation).or_default().clone())
    }

    pub(super) fn forget(&self, node: NodeId) {
        self.heard.lock().remove(&node);
    }

    /// The incarnations of `node` that announced a position, each with the highest.
    pub(super) fn of(&self, node: NodeId) -> Vec<(Incarnation, u64)> {
        let heard = self.heard.lock();
        let all = heard.get(&node).into_iter().flatten().map(|(start, slot)| (*start, slot.load(Ordering::Relaxed)));
        all.filter(|(_, position)| *position > 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn starts_that_announce_nothing_do_not_evict_a_position() {
        let positions = Positions::default();
        let peer =
            |start| PeerIdentity { grid: None, node: NodeId(1), incarnation: Incarnation(start), name: "a".into() };
        positions.slot(&peer(1)).expect("tracked").store(77, Ordering::Relaxed);
        for start in 2..20 {
            positions.slot(&peer(start));
        }
        assert_eq!(positions.of(NodeId(1)), [(Incarnation(1), 77)]);
        assert_eq!(positions.heard.lock()[&NodeId(1)].len(), MAX_INCARNATIONS);
    }
}
