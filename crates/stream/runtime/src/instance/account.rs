//! The memory of an instance's caches and timers, and the budget for its caches.

use keystead_partition::Memory;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The cache budget of one pipeline on a peer without a memory limit.
const CACHE_BYTES: usize = 512 << 20;

/// What one of so many running pipelines may take of a memory limit for its caches, and as much for each source's
/// unacknowledged output.
pub(crate) fn allowance(limit: u64, pipelines: usize, is_short: bool) -> usize {
    (limit / 8 / pipelines.max(2) as u64 / if is_short { 4 } else { 1 }) as usize
}

pub(super) struct Account {
    memory: Arc<Memory>,
    bytes: usize,
    /// The caches of the pipeline on this peer, and this instance's part of them.
    all_cached: Arc<AtomicUsize>,
    cached: usize,
}

impl Account {
    pub fn new(memory: Arc<Memory>, all_cached: Arc<AtomicUsize>) -> Self {
        Account { memory, bytes: 0, all_cached, cached: 0 }
    }

    /// Records the size of the instance's caches, and returns whether it may keep them. `allowance` is the pipeline's.
    pub fn admit_caches(&mut self, bytes: usize, shards: u32, allowance: Option<usize>) -> bool {
        let change = bytes.wrapping_sub(std::mem::replace(&mut self.cached, bytes));
        let all = self.all_cached.fetch_add(change, Relaxed).wrapping_add(change);
        match allowance {
            Some(allowance) => bytes <= allowance / shards as usize,
            // A shard with hot keys may use what the others leave.
            None => all <= CACHE_BYTES || bytes <= CACHE_BYTES / shards as usize,
        }
    }

    /// Counts the caches and these timers towards the peer's memory.
    pub fn report(&mut self, timer_bytes: usize) {
        let bytes = self.cached + timer_bytes;
        self.memory.account(std::mem::replace(&mut self.bytes, bytes), bytes);
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.memory.account(self.bytes, 0);
        self.all_cached.fetch_sub(self.cached, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_borrows_the_budget_that_the_others_leave() {
        let all = Arc::new(AtomicUsize::new(0));
        let [mut hot, mut other] = [(); 2].map(|()| Account::new(Memory::new(None), all.clone()));
        assert!(hot.admit_caches(500 << 20, 2, None));
        assert!(other.admit_caches(256 << 20, 2, None));
        assert!(!hot.admit_caches(500 << 20, 2, None));
        drop(other);
        assert!(hot.admit_caches(500 << 20, 2, None));
    }

    #[test]
    fn under_a_memory_limit_a_shard_keeps_to_its_share() {
        let mut account = Account::new(Memory::new(Some(32 << 20)), Arc::default());
        for (pipelines, is_short, most) in
            [(1, false, 1 << 20), (2, false, 1 << 20), (8, false, 1 << 18), (1, true, 1 << 18)]
        {
            let allowance = Some(allowance(32 << 20, pipelines, is_short));
            assert_eq!([most, most + 1].map(|bytes| account.admit_caches(bytes, 2, allowance)), [true, false]);
        }
    }
}
