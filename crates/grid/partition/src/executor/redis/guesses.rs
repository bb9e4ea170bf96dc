//! What a run of units assumes about the rows that are not fetched yet, and whether that was right.

use super::pages::is_page;
use crate::state::expiry::is_expired;
use crate::state::indexes::Indexes;
use bytes::Bytes;
use keystead_base::types::StoredValue;
use keystead_transactions::Fetched;
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// After a wrong guess without locks, so many batches lock their declared keys first.
const PAUSE: u32 = 8;
/// A batch that writes more is not remembered.
const MAX_RECENT_BYTES: usize = 1 << 20;

/// By how much a run's time may precede that of its locks. Its expiries come that much too early.
const MAX_LAG_MS: u64 = 250;

/// Rows with their values; `None` for one that does not exist.
pub(super) type Rows = HashMap<Bytes, Option<Bytes>>;

/// What a home remembers of its batches of scripts.
#[derive(Default)]
pub(in crate::executor) struct Recent {
    /// The last one's writes, without their revisions. This peer's replicas get them only a little later.
    written: Mutex<Arc<Rows>>,
    pause: Mutex<u32>,
}

impl Recent {
    pub(super) fn written(&self) -> Arc<Rows> {
        self.written.lock().clone()
    }

    pub(super) fn remember(&self, written: Rows) {
        let bytes: usize = written.iter().map(|(row, value)| row.len() + value.as_ref().map_or(0, Bytes::len)).sum();
        *self.written.lock() = Arc::new(if bytes <= MAX_RECENT_BYTES { written } else { Rows::new() });
    }

    /// Whether the next batch is to run before it has any lock.
    pub(super) fn take_turn(&self) -> bool {
        let mut pause = self.pause.lock();
        let next = pause.saturating_sub(1);
        std::mem::replace(&mut *pause, next) == 0
    }

    pub(super) fn pause(&self) {
        *self.pause.lock() = PAUSE;
    }
}

/// The guesses of one run.
#[derive(Default)]
pub(super) struct Guesses {
    rows: Rows,
    /// Whether a unit has failed for want of a guess.
    pub(super) has_gap: bool,
}

/// How a run depends on its time, which is earlier than that of the locks that follow it.
#[derive(Clone, Copy, Default)]
pub(super) struct Timing {
    pub(super) now_ms: u64,
    /// Whether a unit has shown or stored the time, other than in a key's expiry.
    pub(super) is_read: bool,
    /// The first expiry of the entries that it writes; 0 if there is none.
    pub(super) expires_ms: u64,
}

impl Timing {
    pub(super) fn first_expiry(written: &Rows) -> u64 {
        let expiries = written.iter().filter_map(|(row, value)| Some(Indexes::expiry_of(row, value.as_ref()?)));
        expiries.filter(|expiry| *expiry != 0).min().unwrap_or(0)
    }

    /// Whether the run may be committed at the time of the locks. `has_only_new_rows` says that it had its other
    /// locks already, and that the missing rows do not exist.
    pub(super) fn holds(self, locked_ms: u64, has_only_new_rows: bool) -> bool {
        locked_ms <= self.now_ms + MAX_LAG_MS
            && !is_expired(self.expires_ms, locked_ms)
            && (!self.is_read || has_only_new_rows)
    }
}

/// Whether all these rows are known not to exist.
pub(super) fn are_absent(rows: &BTreeSet<Bytes>, fetched: &Fetched) -> bool {
    rows.iter().all(|row| fetched.rows.get(row) == Some(&None))
}

fn unless_expired(row: &[u8], value: &Option<Bytes>, now_ms: u64) -> Option<Bytes> {
    value.clone().filter(|value| !is_expired(Indexes::expiry_of(row, value), now_ms))
}

fn without_revision(entry: &Bytes) -> Option<StoredValue> {
    StoredValue::decode(entry).ok().map(|entry| StoredValue { revision: 0, ..entry })
}

impl Guesses {
    /// The guess for a row, which stays the same throughout the run.
    pub(super) fn get(&mut self, row: &Bytes, now_ms: u64, guess: impl FnOnce() -> Option<Bytes>) -> Option<Bytes> {
        self.rows.entry(row.clone()).or_insert_with(|| unless_expired(row, &guess(), now_ms)).clone()
    }

    /// Whether another run would give the same, now that the rows are fetched. Scripts cannot see revisions.
    pub(super) fn were_right(&self, fetched: &Fetched, are_scripts: bool) -> bool {
        let is_right = |(row, guess): (&Bytes, &Option<Bytes>)| {
            let Some(found) = fetched.rows.get(row) else { return false };
            match (guess, unless_expired(row, found, fetched.time.ms())) {
                (None, None) => true,
                (Some(guess), Some(found)) if *guess == found => true,
                (Some(guess), Some(found)) if are_scripts && !is_page(row) => {
                    without_revision(guess).is_some_and(|guess| Some(guess) == without_revision(&found))
                }
                _ => false,
            }
        };
        !self.has_gap && fetched.rooms.values().all(Vec::is_empty) && self.rows.iter().all(is_right)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::map_row;
    use keystead_base::types::{HybridTime, MapId, Slot, Value};

    /// Revision, value and expiry.
    type Entry = Option<(u64, &'static str, u64)>;

    /// The guess is made at 100 ms, and checked at 200 ms.
    fn is_right(guess: Entry, found: Entry, are_scripts: bool) -> bool {
        let encode = |entry: Entry| {
            entry.map(|(revision, text, expires_ms)| {
                StoredValue { revision, value: Value::utf8(text), expires_ms }.encode()
            })
        };
        let (row, mut guesses) = (map_row(Slot(1), MapId(1), b"k"), Guesses::default());
        guesses.get(&row, 100, || encode(guess));
        let fetched =
            Fetched { rows: [(row, encode(found))].into(), time: HybridTime::from_ms(200), ..Fetched::default() };
        guesses.were_right(&fetched, are_scripts)
    }

    #[test]
    fn only_scripts_may_have_guessed_another_revision() {
        assert!(is_right(Some((1, "a", 0)), Some((1, "a", 0)), false));
        assert!(is_right(Some((1, "a", 0)), Some((2, "a", 0)), true));
        assert!(!is_right(Some((1, "a", 0)), Some((2, "a", 0)), false));
        for other in [None, Some((1, "b", 0)), Some((1, "a", 900))] {
            assert!(!is_right(Some((1, "a", 0)), other, true), "{other:?}");
            assert!(!is_right(other, Some((1, "a", 0)), true), "{other:?}");
        }
    }

    #[test]
    fn an_entry_that_has_expired_before_its_lock_was_a_wrong_guess() {
        assert!(!is_right(Some((1, "a", 150)), Some((1, "a", 150)), true));
        assert!(is_right(Some((1, "a", 50)), Some((1, "a", 50)), true));
    }

    #[test]
    fn a_run_is_repeated_if_its_time_is_out_of_date() {
        let plain = Timing { now_ms: 1_000, is_read: false, expires_ms: 0 };
        assert!(plain.holds(1_020, false) && !plain.holds(2_500, true));
        let lease = Timing { expires_ms: 1_050, ..plain };
        assert!(lease.holds(1_020, false) && !lease.holds(1_050, true));
        let stamp = Timing { is_read: true, ..plain };
        assert!(stamp.holds(1_020, true) && !stamp.holds(1_020, false));
    }
}
