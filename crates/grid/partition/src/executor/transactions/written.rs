//! Which slots a run has written lately, for transactions that read without locks.

use keystead_base::types::Slot;

/// Slots share this many counters. A collision only makes a reader take locks.
const COUNTERS: usize = 2_048;

#[derive(Default)]
pub(in crate::executor) struct Written {
    /// The writes since the first read.
    count: u64,
    /// The number of each slot's last write. Empty until the first read, so that other partitions pay nothing.
    last: Vec<u64>,
}

impl Written {
    #[inline]
    pub(in crate::executor) fn note(&mut self, slot: Slot) {
        if let Some(last) = self.last.get_mut(usize::from(slot.0) % COUNTERS) {
            self.count += 1;
            *last = self.count;
        }
    }

    /// The number that later writes exceed.
    pub(in crate::executor) fn count(&mut self) -> u64 {
        self.last.resize(COUNTERS, 0);
        self.count
    }

    pub(in crate::executor) fn is_after(&self, slot: Slot, count: u64) -> bool {
        self.last.get(usize::from(slot.0) % COUNTERS).is_none_or(|last| *last > count)
    }
}
