//! The locks on a partition's slots, and the commands that wait for them.

use crate::links::Background;
use crate::messages::ClaimId;
use keystead_base::clock::Instant;
use keystead_base::types::{HybridTime, MapId, Slot};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The slots that must be free for a command to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Needs {
    /// These.
    Slots(Vec<Slot>),
    /// All of the partition.
    All,
}

/// A claim that is granted.
pub struct Held {
    /// Its slots.
    pub slots: Vec<Slot>,
    /// [`Granted::token`](crate::Granted::token).
    pub token: HybridTime,
    /// Whether it has rows. A home's claims on its own slots end with its run, so they need none.
    pub is_stored: bool,
    /// The maps that it may write, unless an earlier run has granted it.
    pub maps: Option<Vec<MapId>>,
    /// When this run learned of it.
    pub since: Instant,
    /// The task that asks its home.
    pub asking: Option<Background>,
}

impl Held {
    /// A claim that this run grants or finds now.
    pub fn new(slots: Vec<Slot>, token: HybridTime, is_stored: bool) -> Self {
        Held { slots, token, is_stored, maps: None, since: Instant::now(), asking: None }
    }
}

/// A run's locks. `J` is a waiting command.
///
/// No new lock is granted on a slot that a command waits for, so every command gets its turn. That adds no deadlock:
/// a waiting command holds no lock in this partition, and an attempt that holds one waits only in higher partitions.
pub struct Locks<J> {
    locked: BTreeSet<Slot>,
    held: BTreeMap<ClaimId, Held>,
    waiting: VecDeque<J>,
    /// The slots of the waiting commands.
    wanted: BTreeSet<Slot>,
    wants_all: bool,
    /// Whether a lock has been held for long. A command that needs all slots then holds up no new lock.
    is_stuck: bool,
    /// Whether a waiting command may be able to run now.
    is_due: bool,
}

impl<J> Default for Locks<J> {
    fn default() -> Self {
        let (locked, held, waiting, wanted) = Default::default();
        Locks { locked, held, waiting, wanted, wants_all: false, is_stuck: false, is_due: false }
    }
}

impl<J> Locks<J> {
    /// Whether no slot is locked.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.locked.is_empty()
    }

    /// The number of granted claims.
    pub fn claims(&self) -> usize {
        self.held.len()
    }

    /// Whether a slot is locked.
    #[inline]
    pub fn is_locked(&self, slot: Slot) -> bool {
        self.locked.contains(&slot)
    }

    /// Whether a command that takes no lock must wait.
    pub fn blocks(&self, needs: &Needs) -> bool {
        match needs {
            Needs::Slots(slots) => slots.iter().any(|slot| self.is_locked(*slot)),
            Needs::All => !self.is_empty(),
        }
    }

    /// Whether these slots can be locked now.
    pub fn may_lock(&self, slots: &[Slot]) -> bool {
        (!self.wants_all || self.is_stuck)
            && slots.iter().all(|slot| !self.is_locked(*slot) && !self.wanted.contains(slot))
    }

    /// Notes whether a lock is old.
    pub fn note_stuck(&mut self, is_old: impl Fn(Instant) -> bool) {
        let is_stuck = self.held.values().any(|held| is_old(held.since));
        self.is_due |= is_stuck && !self.is_stuck && self.wants_all;
        self.is_stuck = is_stuck;
    }

    /// Adds slots to a claim.
    pub fn lock(&mut self, claim: ClaimId, held: Held) {
        self.locked.extend(&held.slots);
        match self.held.get_mut(&claim) {
            Some(known) => known.slots.extend(held.slots),
            None => drop(self.held.insert(claim, held)),
        }
    }

    /// A granted claim.
    pub fn held(&self, claim: ClaimId) -> Option<&Held> {
        self.held.get(&claim)
    }

    /// A granted claim, to be changed.
    pub fn held_mut(&mut self, claim: ClaimId) -> Option<&mut Held> {
        self.held.get_mut(&claim)
    }

    /// All granted claims.
    pub fn all_held(&mut self) -> impl Iterator<Item = (&ClaimId, &mut Held)> {
        self.held.iter_mut()
    }

    /// Ends a claim.
    pub fn unlock(&mut self, claim: ClaimId) -> Option<Held> {
        let held = self.held.remove(&claim)?;
        for slot in &held.slots {
            self.locked.remove(slot);
            self.is_due |= self.wanted.contains(slot);
        }
        self.is_due |= self.wants_all && self.locked.is_empty();
        Some(held)
    }

    /// Queues a command.
    pub fn wait(&mut self, command: J, needs: Needs) {
        match needs {
            Needs::Slots(slots) => self.wanted.extend(slots),
            Needs::All => self.wants_all = true,
        }
        self.waiting.push_back(command);
    }

    /// The waiting commands, oldest first.
    pub fn waiting(&self) -> &VecDeque<J> {
        &self.waiting
    }

    /// Has the waiting commands examined again, because one of them has gone or something else held them up.
    pub fn wake(&mut self) {
        self.is_due = !self.waiting.is_empty();
    }

    /// Whether [`Locks::take_waiting`] must be called before any newer command runs.
    #[inline]
    pub fn is_due(&self) -> bool {
        self.is_due
    }

    /// Takes all waiting commands, oldest first. Those that still cannot run are to be queued again.
    pub fn take_waiting(&mut self) -> VecDeque<J> {
        self.wanted.clear();
        (self.wants_all, self.is_due) = (false, false);
        std::mem::take(&mut self.waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_base::types::RunId;

    fn claim(number: u64) -> ClaimId {
        ClaimId { home: Slot(0), run: RunId(1), number }
    }

    fn locking(slots: &[u16]) -> Locks<&'static str> {
        let mut locks = Locks::default();
        for slot in slots {
            locks.lock(claim((*slot).into()), Held::new(vec![Slot(*slot)], HybridTime(1), true));
        }
        locks
    }

    #[test]
    fn a_new_lock_does_not_overtake_a_waiting_command() {
        let mut locks = locking(&[1, 5]);
        locks.wait("put many", Needs::Slots(vec![Slot(1), Slot(2)]));
        assert!(!locks.may_lock(&[Slot(2)]) && locks.may_lock(&[Slot(3)]));
        assert!(!locks.blocks(&Needs::Slots(vec![Slot(2)])), "a command without locks may pass");
        locks.unlock(claim(5));
        assert!(!locks.is_due());
        locks.unlock(claim(1));
        assert!(locks.is_due());
        assert_eq!(locks.take_waiting(), ["put many"]);
        assert!(locks.may_lock(&[Slot(1), Slot(2)]));
    }

    #[test]
    fn a_scan_waits_until_the_last_lock_has_gone() {
        let mut locks = locking(&[1, 5]);
        locks.wait("scan", Needs::All);
        locks.unlock(claim(1));
        assert!(!locks.is_due() && !locks.may_lock(&[Slot(9)]) && locks.blocks(&Needs::All));
        locks.note_stuck(|_| true);
        assert!(locks.may_lock(&[Slot(9)]), "a lock that stays must not stop all transactions");
        locks.unlock(claim(5));
        assert!(locks.is_due() && !locks.blocks(&Needs::All));
    }
}
