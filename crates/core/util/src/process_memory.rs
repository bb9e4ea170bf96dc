//! The memory limit of the whole process, for buffers and caches that belong to no partition. Only a process that is
//! nothing but a peer sets one.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// No peer with SQL fits into less, so slowing one down would not help.
const LEAST_CEILING: u64 = 512 << 20;

/// That of this process.
pub static PROCESS_MEMORY: ProcessMemory = ProcessMemory::unlimited();

/// A limit, and whether the process exceeds it.
#[derive(Debug)]
pub struct ProcessMemory {
    limit: AtomicU64,
    is_short: AtomicBool,
    shortages: AtomicU64,
}

impl ProcessMemory {
    /// Never short until it gets a limit.
    pub const fn unlimited() -> Self {
        ProcessMemory {
            limit: AtomicU64::new(u64::MAX),
            is_short: AtomicBool::new(false),
            shortages: AtomicU64::new(0),
        }
    }

    /// Sets the limit in bytes.
    pub fn set_limit(&self, bytes: u64) {
        self.limit.store(bytes, Relaxed);
    }

    /// Whether a limit has been set.
    pub fn has_limit(&self) -> bool {
        self.limit.load(Relaxed) != u64::MAX
    }

    /// The limit divided by `parts`, but at most `most`.
    pub fn share(&self, parts: u64, most: usize) -> usize {
        (self.limit.load(Relaxed) / parts).min(most as u64) as usize
    }

    /// Takes a measurement of the resident bytes. A shortage begins above the limit, and ends a sixteenth below it.
    pub fn note_resident(&self, bytes: u64) {
        let (ceiling, was_short) = (self.limit.load(Relaxed).max(LEAST_CEILING), self.is_short());
        let is_short = bytes > if was_short { ceiling / 16 * 15 } else { ceiling };
        self.is_short.store(is_short, Relaxed);
        self.shortages.fetch_add(u64::from(is_short && !was_short), Relaxed);
    }

    /// Whether caches should shrink and work should take turns. Nothing may stop for it: memory may never come back.
    #[inline]
    pub fn is_short(&self) -> bool {
        self.is_short.load(Relaxed)
    }

    /// How many shortages have begun.
    pub fn shortages(&self) -> u64 {
        self.shortages.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortage_lasts_until_there_is_some_room() {
        let memory = ProcessMemory::unlimited();
        let is_short_at = |mib: u64| {
            memory.note_resident(mib << 20);
            memory.is_short()
        };
        assert!(!is_short_at(1 << 20) && memory.share(64, 1 << 30) == 1 << 30);
        memory.set_limit(1_600 << 20);
        assert_eq!(
            [1_600, 1_601, 1_501, 1_500, 1_550, 2_000].map(is_short_at),
            [false, true, true, false, false, true]
        );
        assert_eq!((memory.shortages(), memory.share(64, 1 << 30)), (2, 25 << 20));
        memory.set_limit(32 << 20);
        assert_eq!([400, 513].map(is_short_at), [false, true]);
    }
}
