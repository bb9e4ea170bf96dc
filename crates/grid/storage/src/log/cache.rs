//! Decides which log entries stay in RAM: the latest ones, of any group. The log thread keeps the order; an entry's
//! bytes are in its group's slot.
//!
//! An entry is read to be replicated and applied, normally within milliseconds. The cache therefore grows toward its
//! limit only at high write rates. A replica that lags further is served from the log's files.

use super::group::GroupCell;
use keystead_base::clock::Instant;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// This many bytes stay regardless of their age, if the limit allows.
const MIN_BYTES: u64 = 4 << 20;
/// Beyond those, entries stay for this long.
const MAX_AGE: Duration = Duration::from_millis(500);

/// Entries of one group that were written together.
struct Written {
    cell: Arc<GroupCell>,
    entries: Range<u64>,
    bytes: u64,
    at: Instant,
}

/// The entries in RAM, oldest first.
pub(super) struct Cache {
    limit: u64,
    bytes: u64,
    order: VecDeque<Written>,
}

impl Cache {
    pub(super) fn new(limit: u64) -> Cache {
        Cache { limit, bytes: 0, order: VecDeque::new() }
    }

    /// Records entries that are now also on disk and can be evicted.
    pub(super) fn written(&mut self, cell: Arc<GroupCell>, entries: Range<u64>, bytes: u64, at: Instant) {
        self.bytes += bytes;
        self.order.push_back(Written { cell, entries, bytes, at });
    }

    /// Drops the oldest entries from RAM until the rest may stay. Entries that were truncated or purged meanwhile
    /// count until their turn comes.
    pub(super) fn evict(&mut self, now: Instant) {
        while self.order.front().is_some_and(|oldest| self.bytes > self.allowed(now, oldest.at)) {
            let Some(oldest) = self.order.pop_front() else { return };
            self.bytes -= oldest.bytes;
            let mut state = oldest.cell.lock();
            for index in oldest.entries {
                if let Some(slot) = state.slot(index)
                    && slot.place.is_some()
                {
                    slot.bytes = None;
                }
            }
        }
    }

    /// The bytes that may stay, given when the oldest entry was written.
    fn allowed(&self, now: Instant, oldest: Instant) -> u64 {
        if now.saturating_duration_since(oldest) > MAX_AGE { self.limit.min(MIN_BYTES) } else { self.limit }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_entries_may_fill_the_whole_limit() {
        let written = Instant::now();
        let allowed = |limit, age| Cache::new(limit).allowed(written + age, written);
        assert_eq!([allowed(64 << 20, MAX_AGE), allowed(64 << 20, MAX_AGE * 2)], [64 << 20, MIN_BYTES]);
        assert_eq!([allowed(1000, MAX_AGE), allowed(1000, MAX_AGE * 2)], [1000, 1000]);
    }
}
