//! The sender's bookkeeping of a session's write numbers: which are unanswered or abandoned, and what each stamp must
//! say about them.
//!
//! An abandoned write may still be in flight. While an older write is unanswered, the lowest unanswered number does not
//! cover it. The next write to the same slots therefore lists it in a range of numbers that are no longer awaited, and
//! the partition refuses that range from then on.

use super::Slot;
use std::collections::{BTreeMap, BTreeSet};

/// The most ranges in one stamp. Ranges are gaps between unanswered numbers, so the limit is reached only if abandoned
/// and pending writes alternate.
pub const MAX_ABANDONED_RANGES: usize = 256;

/// The most abandoned numbers that are tracked.
const MAX_TRACKED: usize = 1 << 16;

/// The first and last number of a range of writes that are no longer awaited.
pub type NumberRange = (u64, u64);

/// The slots that a write touches; empty means all.
pub type SlotSet = Vec<Slot>;

/// A session's numbers.
#[derive(Debug, Default)]
pub struct Numbers {
    last: u64,
    unanswered: BTreeSet<u64>,
    /// Abandoned writes above the lowest unanswered number, with their slots. They may still be in flight.
    abandoned: BTreeMap<u64, SlotSet>,
    /// The same, indexed by slot; `None` for writes that touch all slots.
    slot_keys: BTreeSet<(Option<Slot>, u64)>,
}

/// The index keys for a write's slots.
fn slot_keys(reach: &[Slot]) -> impl Iterator<Item = Option<Slot>> + '_ {
    let all = reach.is_empty().then_some(None);
    all.into_iter().chain(reach.iter().copied().map(Some))
}

impl Numbers {
    /// Allocates a new write's number.
    pub fn begin(&mut self) -> u64 {
        self.last += 1;
        self.unanswered.insert(self.last);
        self.last
    }

    /// Whether no write is pending.
    pub fn is_idle(&self) -> bool {
        self.unanswered.is_empty()
    }

    /// The lowest pending number, at most `number`.
    pub fn lowest(&self, number: u64) -> u64 {
        self.unanswered.first().copied().unwrap_or(number).min(number)
    }

    /// Marks a write as finished, with no copy in flight that its partition does not know of.
    pub fn answered(&mut self, number: u64) {
        self.unanswered.remove(&number);
        self.forget_below(self.lowest(self.last + 1));
    }

    /// Marks a write as abandoned. It may still be in flight.
    pub fn give_up(&mut self, number: u64, reach: SlotSet) {
        self.unanswered.remove(&number);
        self.slot_keys.extend(slot_keys(&reach).map(|slot_key| (slot_key, number)));
        self.abandoned.insert(number, reach);
        self.forget_below(self.lowest(self.last + 1));
    }

    /// Whether any abandoned write is not covered by the lowest unanswered number.
    pub fn any_given_up(&self) -> bool {
        !self.abandoned.is_empty()
    }

    /// Whether so many writes are abandoned that no more may start.
    pub fn is_full(&self) -> bool {
        self.abandoned.len() >= MAX_TRACKED
    }

    /// The ranges for the stamp of write `number`: they cover the earlier abandoned writes to its slots above `after`.
    /// They are ascending and contain only answered or abandoned numbers. The search stops once it exceeds
    /// [`MAX_ABANDONED_RANGES`] ranges.
    pub fn given_up_before(&self, number: u64, reach: &[Slot], after: u64) -> Vec<NumberRange> {
        let mut ranges: Vec<NumberRange> = Vec::new();
        let mut from = after + 1;
        while ranges.len() <= MAX_ABANDONED_RANGES
            && let Some(abandoned) = self.next_abandoned(from, number, reach)
        {
            let below = self.unanswered.range(..abandoned).next_back().map_or(1, |before| before + 1);
            let above = self.unanswered.range(abandoned..).next().copied().unwrap_or(number);
            from = above.min(number);
            ranges.push((below, from - 1));
        }
        ranges
    }

    /// The lowest abandoned number in `from..number` that touches these slots.
    fn next_abandoned(&self, from: u64, number: u64, reach: &[Slot]) -> Option<u64> {
        if from >= number {
            return None;
        }
        if reach.is_empty() {
            return self.abandoned.range(from..number).next().map(|(abandoned, _)| *abandoned);
        }
        let first = |slot_key| {
            self.slot_keys.range((slot_key, from)..(slot_key, number)).next().map(|(_, abandoned)| *abandoned)
        };
        slot_keys(reach).chain([None]).filter_map(first).min()
    }

    fn forget(&mut self, number: u64) {
        for slot_key in self.abandoned.remove(&number).iter().flat_map(|reach| slot_keys(reach)) {
            self.slot_keys.remove(&(slot_key, number));
        }
    }

    fn forget_below(&mut self, lowest: u64) {
        while let Some((&number, _)) = self.abandoned.first_key_value()
            && number < lowest
        {
            self.forget(number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn begun(count: u64) -> Numbers {
        let mut numbers = Numbers::default();
        for _ in 0..count {
            numbers.begin();
        }
        numbers
    }

    #[test]
    fn a_stamp_lists_the_abandoned_writes_to_its_slots() {
        let mut numbers = begun(9);
        let (here, there) = (vec![Slot(7)], vec![Slot(8)]);
        numbers.give_up(3, here.clone());
        numbers.give_up(6, there.clone());
        numbers.answered(4);
        assert_eq!(numbers.lowest(9), 1);
        assert_eq!(numbers.given_up_before(9, &here, 0), [(3, 4)]);
        assert_eq!(numbers.given_up_before(9, &there, 0), [(6, 6)]);
        assert_eq!(numbers.given_up_before(9, &[Slot(7), Slot(8)], 0), [(3, 4), (6, 6)]);
        assert_eq!(numbers.given_up_before(9, &[Slot(9)], 0), []);
        assert_eq!(numbers.given_up_before(9, &[], 0), [(3, 4), (6, 6)], "of all slots");
        assert_eq!(numbers.given_up_before(6, &there, 0), [], "what is older is not told of what is newer");
        assert_eq!(numbers.given_up_before(9, &here, 4), [], "the predecessor has said so");
        assert_eq!(numbers.given_up_before(9, &[Slot(7), Slot(8)], 3), [(6, 6)]);
    }

    #[test]
    fn what_touches_all_slots_is_named_by_every_write() {
        let mut numbers = begun(4);
        numbers.give_up(2, SlotSet::new());
        assert_eq!(numbers.given_up_before(4, &[Slot(1)], 0), [(2, 2)]);
    }

    #[test]
    fn numbers_below_the_lowest_unanswered_are_not_listed() {
        let mut numbers = begun(5);
        numbers.give_up(2, vec![Slot(1)]);
        numbers.answered(1);
        assert_eq!(numbers.given_up_before(5, &[Slot(1)], 0), []);
        assert!(!numbers.any_given_up() && !numbers.is_idle());
    }

    #[test]
    fn listing_skips_over_ranges_and_stops_at_the_limit() {
        let mut numbers = begun(2 * MAX_TRACKED as u64);
        for number in 2..2 + MAX_TRACKED as u64 {
            assert!(!numbers.is_full());
            numbers.give_up(number, vec![Slot(1)]);
        }
        assert!(numbers.is_full());
        assert_eq!(numbers.given_up_before(2 * MAX_TRACKED as u64, &[Slot(1)], 0), [(2, 1 + MAX_TRACKED as u64)]);
        let mut numbers = begun(4 * MAX_ABANDONED_RANGES as u64);
        (1..2 * MAX_ABANDONED_RANGES as u64).for_each(|half| numbers.give_up(2 * half, vec![Slot(1)]));
        assert_eq!(
            numbers.given_up_before(4 * MAX_ABANDONED_RANGES as u64, &[Slot(1)], 0).len(),
            MAX_ABANDONED_RANGES + 1
        );
    }

    proptest! {
        /// The ranges cover all abandoned writes to the slots, and no pending write.
        #[test]
        fn ranges_tell_the_truth(fates in prop::collection::vec((0u8..3, 0u16..4), 1..80), slot in 0u16..4) {
            let mut numbers = begun(fates.len() as u64);
            let reach = |slot: u16| if slot == 3 { SlotSet::new() } else { vec![Slot(slot)] };
            for (number, (fate, slot)) in (1..).zip(&fates) {
                match fate {
                    0 => numbers.answered(number),
                    1 => numbers.give_up(number, reach(*slot)),
                    _ => {}
                }
            }
            let new = numbers.begin();
            let ranges = numbers.given_up_before(new, &reach(slot), 0);
            prop_assert!(ranges.windows(2).all(|two| two[0].1 + 1 < two[1].0));
            let named = |number: u64| ranges.iter().any(|(first, last)| (*first..=*last).contains(&number));
            prop_assert!(!named(new));
            for (number, (fate, of)) in (1..).zip(&fates) {
                let touches = slot == 3 || *of == 3 || *of == slot;
                prop_assert!(*fate != 2 || !named(number), "{} is waited for", number);
                let is_told = number < numbers.lowest(new) || named(number);
                prop_assert!(*fate != 1 || !touches || is_told, "{} was abandoned", number);
            }
        }
    }
}
