//! What a run of a home's executor shares with its attempts. It ends with the run, which aborts every claim that has no
//! decision in the log.

use crate::attempt::Suspended;
use crate::limits::LOCK_WAIT;
use crate::links::Links;
use crate::messages::{ClaimId, Message, Writes};
use keystead_base::clock;
use keystead_base::error::Result;
use keystead_base::types::{HybridTime, ReplyBody, RunId, Slot};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

/// The coordinator's side of one run.
pub struct Home {
    pub(crate) run: RunId,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The number of claims so far.
    claims: u64,
    /// The claims that may still get a decision.
    running: BTreeSet<u64>,
    /// Those of them that snapshots must wait for.
    sealed: BTreeSet<ClaimId>,
    /// The results that wait for the executor, by the number of their attempt.
    decided: BTreeMap<u64, Decided>,
    /// The locks that wait for a commit, by its id.
    suspended: BTreeMap<u128, Suspended>,
    /// The decisions that their participants have committed.
    delivered: Vec<ClaimId>,
}

/// The result of an attempt.
pub struct Decided {
    /// The reply.
    pub reply: Result<ReplyBody>,
    /// The time at which it has run.
    pub time: HybridTime,
    /// Its claims, each with its share of the writes.
    pub claims: Vec<(Claim, Vec<Writes>)>,
}

/// A claim counts as running for as long as this exists.
pub struct Claim {
    /// Its name.
    pub id: ClaimId,
    /// One of its slots.
    pub slot: Slot,
    /// The token, once it is granted.
    pub token: Option<HybridTime>,
    home: Weak<Home>,
}

impl Home {
    /// The state of a new run.
    pub fn new(run: RunId) -> Arc<Self> {
        Arc::new(Home { run, state: Mutex::default() })
    }

    pub(crate) fn claim(self: &Arc<Self>, home: Slot, slot: Slot) -> Claim {
        let mut state = self.state.lock();
        state.claims += 1;
        let number = state.claims;
        state.running.insert(number);
        Claim { id: ClaimId { home, run: self.run, number }, slot, token: None, home: Arc::downgrade(self) }
    }

    /// Whether an attempt of this run still has the claim.
    pub fn is_running(&self, claim: ClaimId) -> bool {
        claim.run == self.run && self.state.lock().running.contains(&claim.number)
    }

    /// Notes that these claims have their place in the order.
    pub fn seal(&self, claims: Vec<ClaimId>) {
        let State { running, sealed, .. } = &mut *self.state.lock();
        sealed.extend(claims.into_iter().filter(|claim| claim.run == self.run && running.contains(&claim.number)));
    }

    /// The running claims that have their place in the order.
    pub fn sealed(&self) -> Vec<ClaimId> {
        self.state.lock().sealed.iter().copied().collect()
    }

    pub(crate) fn put_decided(&self, attempt: u64, decided: Decided) {
        self.state.lock().decided.insert(attempt, decided);
    }

    /// Takes an attempt's result.
    pub fn take_decided(&self, attempt: u64) -> Option<Decided> {
        self.state.lock().decided.remove(&attempt)
    }

    pub(crate) fn put_suspended(&self, id: u128, suspended: Suspended) {
        // Dropping a claim locks the state.
        let earlier = self.state.lock().suspended.insert(id, suspended);
        drop(earlier);
    }

    pub(crate) fn take_suspended(&self, id: u128) -> Option<Suspended> {
        self.state.lock().suspended.remove(&id)
    }

    /// Releases the locks that wait for this commit, if there are any.
    pub fn release_suspended(&self, id: u128, links: &dyn Links) {
        for (_, claim) in self.take_suspended(id).into_iter().flat_map(|suspended| suspended.claims.into_values()) {
            claim.release(links, HybridTime::default());
        }
    }

    /// Notes that a decision is no longer needed.
    pub fn note_delivered(&self, claim: ClaimId) {
        self.state.lock().delivered.push(claim);
    }

    /// Takes the decisions that are no longer needed.
    pub fn take_delivered(&self) -> Vec<ClaimId> {
        std::mem::take(&mut self.state.lock().delivered)
    }
}

impl Claim {
    /// Unlocks the slots without waiting. If the message is lost, their partition will ask.
    pub fn release(self, links: &dyn Links, time: HybridTime) {
        let call = links.call(Message::Release(self.id, time).to(self.slot), LOCK_WAIT);
        clock::spawn(async move { drop(call.await) });
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if let Some(home) = self.home.upgrade() {
            let mut state = home.state.lock();
            state.running.remove(&self.id.number);
            state.sealed.remove(&self.id);
        }
    }
}
