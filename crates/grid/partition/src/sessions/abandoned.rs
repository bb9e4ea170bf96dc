//! The abandoned write numbers of one session, stored as ranges in the session's row. The partition refuses them: the
//! client abandoned these writes and has since written to their slots, while still waiting for an older write.

use bytes::{Buf, BufMut, BytesMut};
use keystead_base::types::NumberRange;
use std::collections::BTreeMap;

/// Bytes of a range in a row: first and last number, little-endian.
const RANGE: usize = 16;

/// Disjoint ranges of write numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AbandonedWrites {
    /// Maps each range's first number to its last.
    ranges: BTreeMap<u64, u64>,
}

impl AbandonedWrites {
    /// How many ranges.
    pub(crate) fn len(&self) -> usize {
        self.ranges.len()
    }

    pub(crate) fn contains(&self, number: u64) -> bool {
        self.ranges.range(..=number).next_back().is_some_and(|(_, last)| number <= *last)
    }

    /// Adds a range. Returns whether it contains any new number.
    pub(crate) fn add(&mut self, (mut first, mut last): NumberRange) -> bool {
        if first > last || self.ranges.range(..=first).next_back().is_some_and(|(_, known)| last <= *known) {
            return false;
        }
        // Merge overlapping and adjacent ranges.
        while let Some((&from, &to)) = self.ranges.range(..=last.saturating_add(1)).next_back()
            && to.saturating_add(1) >= first
        {
            self.ranges.remove(&from);
            (first, last) = (first.min(from), last.max(to));
        }
        self.ranges.insert(first, last);
        true
    }

    /// Removes all numbers below `lowest`.
    pub(crate) fn forget_below(&mut self, lowest: u64) {
        while let Some((&first, &last)) = self.ranges.first_key_value()
            && first < lowest
        {
            self.ranges.remove(&first);
            if last >= lowest {
                self.ranges.insert(lowest, last);
            }
        }
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        for (first, last) in &self.ranges {
            out.put_u64_le(*first);
            out.put_u64_le(*last);
        }
    }

    /// Decodes the ranges; `None` if the last one is truncated.
    pub(crate) fn decode(row: &[u8]) -> Option<Self> {
        let mut abandoned = AbandonedWrites::default();
        if !row.len().is_multiple_of(RANGE) {
            return None;
        }
        for range in row.as_chunks::<RANGE>().0 {
            let mut range = range.as_slice();
            abandoned.add((range.get_u64_le(), range.get_u64_le()));
        }
        Some(abandoned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    #[test]
    fn ranges_that_touch_become_one() {
        let mut abandoned = AbandonedWrites::default();
        assert!(abandoned.add((3, 4)) && abandoned.add((8, 8)) && abandoned.add((5, 6)));
        assert!(!abandoned.add((4, 5)), "nothing is new");
        assert!(!abandoned.add((5, 4)), "nothing is in it");
        assert_eq!(abandoned.len(), 2);
        assert!(abandoned.add((7, 7)));
        assert_eq!(abandoned.ranges, BTreeMap::from([(3, 8)]));
        assert!(abandoned.add((1, u64::MAX)) && abandoned.contains(u64::MAX));
    }

    #[test]
    fn ranges_have_golden_bytes() {
        let mut abandoned = AbandonedWrites::default();
        abandoned.add((3, 4));
        abandoned.add((258, 258));
        let mut out = BytesMut::new();
        abandoned.encode(&mut out);
        assert_eq!(&out[..], b"\x03\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0\x02\x01\0\0\0\0\0\0\x02\x01\0\0\0\0\0\0");
        assert_eq!(AbandonedWrites::decode(&out), Some(abandoned));
        assert_eq!(AbandonedWrites::decode(&out[1..]), None);
    }

    proptest! {
        #[test]
        fn it_is_a_set(steps in prop::collection::vec((1u64..60, 0u64..6, prop::bool::weighted(0.1)), 0..60)) {
            let (mut abandoned, mut model) = (AbandonedWrites::default(), BTreeSet::new());
            for (first, more, forget) in steps {
                if forget {
                    abandoned.forget_below(first);
                    model.retain(|number| *number >= first);
                    continue;
                }
                let before = model.len();
                model.extend(first..=first + more);
                prop_assert_eq!(abandoned.add((first, first + more)), model.len() > before);
            }
            prop_assert!((0..70).all(|number| abandoned.contains(number) == model.contains(&number)));
            let runs = model.iter().filter(|number| !model.contains(&(*number + 1))).count();
            prop_assert_eq!(abandoned.len(), runs);
            let mut out = BytesMut::new();
            abandoned.encode(&mut out);
            prop_assert_eq!(AbandonedWrites::decode(&out), Some(abandoned));
        }
    }
}
