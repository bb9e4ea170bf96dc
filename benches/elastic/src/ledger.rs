//! Tracks the expected value of each key, to detect lost and duplicated writes.
//!
//! Every key holds a number, which a write raises: by an increment, or by a put of the next number. Concurrent tasks
//! record the start and outcome of each write, and the ledger counts the reads that contradict them. A write with an
//! unknown outcome may or may not have been applied.

use crate::caller::Outcome;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::SeqCst};

#[derive(Debug, Default)]
struct Entry {
    /// Writes begun.
    begun: AtomicU32,
    /// The lower bound of the value: the acknowledged increments, or the highest acknowledged number.
    at_least: AtomicU32,
    /// Writes that were definitely not applied.
    refused: AtomicU32,
    /// A write is in flight.
    busy: AtomicBool,
}

/// The expected state of all keys.
#[derive(Debug)]
pub struct Ledger {
    entries: Vec<Entry>,
    /// Writes of unknown outcome.
    unknown: AtomicU64,
    /// Counts of the reads that contradicted the ledger.
    lost: AtomicU64,
    twice: AtomicU64,
}

/// The violations found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Violations {
    /// Reads, during or after the load, that miss an acknowledged write.
    pub lost: u64,
    /// Reads that show more writes than were sent.
    pub twice: u64,
}

impl Ledger {
    /// A ledger of `keys` keys that each hold `number`.
    pub fn new(keys: u32, number: u32) -> Ledger {
        let written = || Entry { begun: number.into(), at_least: number.into(), ..Entry::default() };
        let entries = (0..keys).map(|_| written()).collect();
        Ledger { entries, unknown: AtomicU64::new(0), lost: AtomicU64::new(0), twice: AtomicU64::new(0) }
    }

    /// Starts a write and returns its number. Returns `None` while another is in flight, because concurrent writes are
    /// unordered.
    pub fn begin(&self, key: u32) -> Option<u32> {
        let entry = &self.entries[key as usize];
        let free = !entry.busy.swap(true, SeqCst);
        free.then(|| entry.begun.fetch_add(1, SeqCst) + 1)
    }

    /// An increment has ended.
    pub fn incremented(&self, key: u32, outcome: Outcome) {
        let entry = &self.entries[key as usize];
        match outcome {
            Outcome::Done => drop(entry.at_least.fetch_add(1, SeqCst)),
            Outcome::Refused => drop(entry.refused.fetch_add(1, SeqCst)),
            Outcome::Unknown => drop(self.unknown.fetch_add(1, SeqCst)),
        }
        entry.busy.store(false, SeqCst);
    }

    /// A put of a value with this number has ended.
    pub fn put(&self, key: u32, number: u32, outcome: Outcome) {
        let entry = &self.entries[key as usize];
        match outcome {
            Outcome::Done => drop(entry.at_least.fetch_max(number, SeqCst)),
            Outcome::Refused => {}
            // The put may still be applied after a later one, so the key is read-only from now on.
            Outcome::Unknown => {
                self.unknown.fetch_add(1, SeqCst);
                return;
            }
        }
        entry.busy.store(false, SeqCst);
    }

    /// The minimum that a read starting now must return.
    pub fn floor(&self, key: u32) -> u32 {
        self.entries[key as usize].at_least.load(SeqCst)
    }

    /// Checks a read that returned `number`; `floor` is [`Ledger::floor`] at the start of the read.
    pub fn seen(&self, key: u32, floor: u32, number: u64) {
        let entry = &self.entries[key as usize];
        if number < u64::from(floor) {
            self.lost.fetch_add(1, SeqCst);
        }
        if number > u64::from(entry.begun.load(SeqCst) - entry.refused.load(SeqCst)) {
            self.twice.fetch_add(1, SeqCst);
        }
    }

    /// Writes of unknown outcome so far.
    pub fn unknown(&self) -> u64 {
        self.unknown.load(SeqCst)
    }

    /// The violations so far.
    pub fn violations(&self) -> Violations {
        Violations { lost: self.lost.load(SeqCst), twice: self.twice.load(SeqCst) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three increments, of which one is done, one refused and one unknown.
    fn three() -> Ledger {
        let ledger = Ledger::new(1, 0);
        for outcome in [Outcome::Done, Outcome::Refused, Outcome::Unknown] {
            assert!(ledger.begin(0).is_some());
            assert!(ledger.begin(0).is_none(), "one at a time");
            ledger.incremented(0, outcome);
        }
        ledger
    }

    #[test]
    fn an_unknown_increment_may_count_or_not_and_nothing_else() {
        for (seen, violations) in [(0, (1, 0)), (1, (0, 0)), (2, (0, 0)), (3, (0, 1))] {
            let ledger = three();
            ledger.seen(0, ledger.floor(0), seen);
            assert_eq!(ledger.violations(), Violations { lost: violations.0, twice: violations.1 }, "{seen}");
            assert_eq!(ledger.unknown(), 1);
        }
    }

    #[test]
    fn a_read_need_not_show_what_was_acknowledged_after_it_began() {
        let ledger = Ledger::new(1, 0);
        let floor = ledger.floor(0);
        let number = ledger.begin(0).expect("free");
        ledger.put(0, number, Outcome::Done);
        ledger.seen(0, floor, 0);
        assert_eq!(ledger.violations(), Violations::default());
        ledger.seen(0, ledger.floor(0), 0);
        assert_eq!(ledger.violations().lost, 1);
    }
}
