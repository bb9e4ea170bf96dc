//! Accounts for the RAM used by a node's partition state, and derives from the limit when to evict, checkpoint, apply
//! backpressure and reject writes. It only keeps counters and sends wake-ups; the node's memory keeper does the
//! evicting.
//!
//! It counts keys, values and their overhead, dirty rows, indexes and anything else reported to it. It excludes the
//! process itself, connections, batch SQL, and the caches of the log and the backend. A part of the limit is set aside
//! for those, and the rest is the state's *budget*.

use super::replica::ReplicaState;
use keystead_base::flow::BackgroundThrottle;
use keystead_storage::backend::ReplicaKey;
use keystead_storage::lsm::Store;
use keystead_util::PROCESS_MEMORY;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, watch};

/// The longest that applying an entry waits for memory. With this bound, a disk that fails checkpoints slows a peer
/// down but never stops its log.
pub(crate) const MAX_STALL: Duration = Duration::from_secs(2);

/// What a peer takes that does not grow with its limit: code, threads, buffers, and freed memory that the allocator
/// keeps. No peer fits into less, so a smaller limit is all budget.
const SET_ASIDE: u64 = 256 << 20;

/// Eviction starts above this fraction of the budget. The rest is headroom for bursts.
const EVICT_ABOVE: (u64, u64) = (8, 16);
/// Eviction stops at this fraction.
const EVICT_TO: (u64, u64) = (7, 16);
/// Writes are rejected above this fraction of the whole limit if nothing is left to evict.
const REFUSE_ABOVE: (u64, u64) = (15, 16);
/// Checkpoints start early when dirty rows exceed this fraction.
const CHECKPOINT_ABOVE: (u64, u64) = (3, 32);
/// Apply waits for checkpoints when dirty rows exceed this fraction.
const STALL_ABOVE: (u64, u64) = (5, 32);
/// Rows loaded at startup keep their values in RAM up to this fraction.
const LOAD_TO: (u64, u64) = (7, 16);
/// Replicas move to disk when the keys in RAM and the caches exceed this fraction.
const KEYS: (u64, u64) = (1, 4);
/// The caches of the replicas on disk take this fraction.
const CACHES: (u64, u64) = (7, 32);
/// Without a limit, they only serve the return of those replicas to RAM.
const UNLIMITED_CACHES: u64 = 4 << 20;

fn budget(limit: u64) -> u64 {
    limit.saturating_sub(SET_ASIDE).max(limit.min(SET_ASIDE))
}

/// Counts since the process began.
#[derive(Debug, Default)]
pub struct MemoryStats {
    /// Values evicted from RAM.
    pub evicted: AtomicU64,
    /// Values read from the backend.
    pub cold_reads: AtomicU64,
    /// Cold reads that blocked a thread that should not block.
    pub cold_reads_inline: AtomicU64,
    /// Log entries whose apply waited for memory.
    pub stalls: AtomicU64,
    /// Writes that were refused.
    pub refused: AtomicU64,
}

/// A node's memory limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryLimit {
    /// Bytes that the state may use; `None` for unlimited.
    pub bytes: Option<u64>,
    /// The eviction threshold in bytes; `None` for half of the budget. Tests lower it to evict sooner, or to evict
    /// everything.
    pub evict_above: Option<u64>,
}

impl From<Option<u64>> for MemoryLimit {
    fn from(bytes: Option<u64>) -> Self {
        MemoryLimit { bytes, evict_above: None }
    }
}

/// Accounts for the RAM used by a node's partition state.
#[derive(Debug)]
pub struct Memory {
    limit: Option<u64>,
    evict_above: Option<u64>,
    used: AtomicU64,
    dirty: AtomicU64,
    /// Usage is too high and nothing is left to evict.
    exhausted: AtomicBool,
    wanted: Notify,
    /// Changes whenever memory may have been freed.
    pub(super) room: watch::Sender<u64>,
    store: OnceLock<Arc<Store>>,
    /// The part of `used` that the store's caches took when they were last measured.
    cached: AtomicU64,
    pub(super) files_changed: Notify,
    is_spilling: AtomicBool,
    replicas: Mutex<BTreeMap<ReplicaKey, Weak<ReplicaState>>>,
    /// Permits to write or install a full state.
    pub(crate) whole: Semaphore,
    /// KiB for the rows that steps read ahead.
    ahead: Arc<Semaphore>,
    /// Throttles work on full states.
    pub ease: BackgroundThrottle,
    /// Counts.
    pub stats: MemoryStats,
}

/// States that a node writes or installs concurrently: some compute while others wait for the disk. How much time all
/// of them take together is up to [`BackgroundThrottle`].
const MAX_CONCURRENT_FULL_STATES: usize = 4;

impl Memory {
    /// Creates the accounting with an optional limit in bytes.
    pub fn new(limit: impl Into<MemoryLimit>) -> Arc<Self> {
        let MemoryLimit { bytes: limit, evict_above } = limit.into();
        Arc::new(Memory {
            limit,
            evict_above,
            used: AtomicU64::new(0),
            dirty: AtomicU64::new(0),
            exhausted: AtomicBool::new(false),
            wanted: Notify::new(),
            room: watch::Sender::new(0),
            store: OnceLock::new(),
            cached: AtomicU64::new(0),
            files_changed: Notify::new(),
            is_spilling: AtomicBool::new(false),
            whole: Semaphore::new(MAX_CONCURRENT_FULL_STATES),
            ahead: Arc::new(Semaphore::new(
                (limit.map_or(0, |limit| limit / 16).clamp(8 << 20, 256 << 20) >> 10) as usize,
            )),
            replicas: Mutex::default(),
            ease: BackgroundThrottle::default(),
            stats: MemoryStats::default(),
        })
    }

    /// The limit, if there is one.
    pub fn limit(&self) -> Option<u64> {
        self.limit
    }

    /// The size for the caches of a [`Store`] under a limit.
    pub fn cache_bytes(limit: Option<u64>) -> u64 {
        limit.map_or(UNLIMITED_CACHES, |limit| budget(limit) / CACHES.1 * CACHES.0)
    }

    /// Lets replicas move to disk. Call it once, before any is loaded.
    pub fn keep_store(&self, store: Arc<Store>) {
        drop(self.store.set(store));
    }

    /// The files of the replicas on disk.
    pub fn store(&self) -> Option<&Arc<Store>> {
        self.store.get()
    }

    /// Records whether a replica is moving to disk.
    pub fn set_spilling(&self, is_spilling: bool) {
        self.is_spilling.store(is_spilling, Relaxed);
        self.made_room();
    }

    pub(super) fn is_spilling(&self) -> bool {
        self.is_spilling.load(Relaxed)
    }

    /// The bytes of changes that may gather while a replica is copied to disk. A capture fails at 64 MiB.
    pub(super) fn spill_backlog(&self) -> usize {
        self.share((1, 16)).clamp(1 << 20, 48 << 20) as usize
    }

    pub(super) fn may_spill(&self) -> bool {
        self.store().is_some()
    }

    /// Counts what the store's caches hold now.
    pub fn measure_caches(&self) {
        let now = self.store().map_or(0, |store| store.cached_bytes());
        self.account(self.cached.swap(now, Relaxed) as usize, now as usize);
    }

    /// What the keys in RAM may take, together with the caches of the replicas on disk. Tests lower it along with the
    /// eviction threshold.
    fn key_room(&self) -> u64 {
        self.share(KEYS).min(self.evict_above().saturating_mul(4))
    }

    /// How many timers of one domain a stage holds for each shard on disk. With twelve shards, twice that many take
    /// about a thirtieth of the limit.
    pub fn timer_window(&self) -> usize {
        (self.evict_above() >> 15).clamp(1, 16_384) as usize
    }

    /// Lends room for rows that are read ahead, a permit for each KiB. It may be less than is wanted. All loans together
    /// take a sixteenth of the limit, and at least 8 MiB.
    pub fn lend_for_reading_ahead(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let kib = bytes.div_ceil(1 << 10).min(self.ahead.available_permits());
        self.ahead.clone().try_acquire_many_owned(kib as u32).ok()
    }

    /// The bytes of further keys that fit into RAM; `None` if those in it call for a move to disk.
    pub(super) fn room_for_keys(&self) -> Option<u64> {
        let keys: usize = self.replicas().iter().map(|state| state.key_bytes()).sum();
        self.key_room().checked_sub(keys as u64 + self.cached.load(Relaxed))
    }

    /// The replica that should move to disk now, if any.
    pub fn next_to_spill(&self) -> Option<Arc<ReplicaState>> {
        let (bytes, largest) = self.replicas().into_iter().map(|it| (it.key_bytes(), it)).max_by_key(|it| it.0)?;
        // Files would save a nearly empty replica nothing.
        (bytes as u64 > self.key_room() / 1024 && self.room_for_keys().is_none()).then_some(largest)
    }

    /// Waits until a replica on disk has been flushed.
    pub async fn files_changed(&self) {
        self.files_changed.notified().await;
    }

    /// Bytes used.
    pub fn used(&self) -> u64 {
        self.used.load(Relaxed)
    }

    /// Bytes of rows that changed since their replica's last checkpoint.
    pub fn dirty(&self) -> u64 {
        self.dirty.load(Relaxed)
    }

    fn share(&self, (part, of): (u64, u64)) -> u64 {
        self.limit.map_or(u64::MAX, |limit| budget(limit) / of * part)
    }

    /// Records that an allocation changed from `before` to `now` bytes.
    pub fn account(&self, before: usize, now: usize) {
        adjust(&self.used, before, now);
        if now > before && self.used() > self.evict_above() {
            self.wanted.notify_one();
        }
    }

    fn evict_above(&self) -> u64 {
        let share = self.share(EVICT_ABOVE);
        self.evict_above.map_or(share, |above| above.min(share))
    }

    pub(crate) fn account_dirty(&self, before: usize, now: usize) {
        adjust(&self.dirty, before, now);
        if now > before && self.wants_checkpoints() {
            self.wanted.notify_one();
        }
    }

    /// Bytes that should be evicted. While the process is short of memory, half as much may stay.
    pub fn excess(&self) -> u64 {
        let (used, above) = (self.used(), self.evict_above() >> u8::from(PROCESS_MEMORY.is_short()));
        if used > above { used - self.share(EVICT_TO).min(above) } else { 0 }
    }

    /// Whether dirty rows use enough memory that checkpoints are due.
    pub fn wants_checkpoints(&self) -> bool {
        self.dirty() > self.share(CHECKPOINT_ABOVE)
    }

    /// Whether writes that grow the state need backpressure.
    pub fn is_stalled(&self) -> bool {
        // Waiting below the limit only helps if memory is about to be freed.
        let most = if self.is_spilling() { self.limit.map(budget) } else { self.limit };
        let over = self.used() > most.unwrap_or(u64::MAX) && !self.exhausted.load(Relaxed);
        over || self.dirty() > self.share(STALL_ABOVE)
    }

    /// Whether the limit is reached and nothing is left to evict. Writes are then rejected; reads, deletions and expiry
    /// continue. Eviction under a map's own limit is decided by the executor.
    pub fn is_exhausted(&self) -> bool {
        self.exhausted.load(Relaxed)
            && self.limit.is_some_and(|limit| self.used() > limit / REFUSE_ABOVE.1 * REFUSE_ABOVE.0)
    }

    /// Whether values loaded from a checkpoint may stay in RAM, given `more` unreported bytes.
    pub(crate) fn has_room_for(&self, more: usize) -> bool {
        self.used().saturating_add(more as u64) < self.share(LOAD_TO)
    }

    /// The most bytes of cold values that one turn or read loads at once.
    pub(crate) fn load_bytes(&self) -> usize {
        self.limit.map_or(usize::MAX, |limit| (limit / 256).clamp(64 << 10, 8 << 20) as usize)
    }

    /// Records whether the memory keeper has run out of values to evict.
    pub fn set_exhausted(&self, exhausted: bool) {
        self.exhausted.store(exhausted, Relaxed);
        self.made_room();
    }

    /// Wakes the tasks that wait for memory.
    pub fn made_room(&self) {
        self.room.send_modify(|changes| *changes += 1);
    }

    /// Waits until memory is available, or until the stall times out.
    pub(crate) async fn wait_for_memory(&self) {
        self.stall_while(|| self.is_stalled()).await;
    }

    /// The condition is checked again after each [`Memory::made_room`].
    pub(super) async fn stall_while(&self, must_wait: impl Fn() -> bool) {
        self.stats.stalls.fetch_add(1, Relaxed);
        let mut room = self.room.subscribe();
        let wait = async {
            while must_wait() {
                self.wanted.notify_one();
                if room.changed().await.is_err() {
                    return;
                }
            }
        };
        // The entry is applied even after a timeout.
        let _ = keystead_base::clock::timeout(MAX_STALL, wait).await;
    }

    /// Waits until eviction or a checkpoint is needed.
    pub async fn wanted(&self) {
        self.wanted.notified().await;
    }

    pub(crate) fn register(&self, key: ReplicaKey, state: &Arc<ReplicaState>) {
        self.replicas.lock().insert(key, Arc::downgrade(state));
    }

    /// The registered replicas, in key order.
    pub fn replicas(&self) -> Vec<Arc<ReplicaState>> {
        let mut all = self.replicas.lock();
        all.retain(|_, state| state.strong_count() > 0);
        all.values().filter_map(Weak::upgrade).collect()
    }
}

fn adjust(counter: &AtomicU64, before: usize, now: usize) {
    if now >= before {
        counter.fetch_add((now - before) as u64, Relaxed);
    } else {
        counter.fetch_sub((before - now) as u64, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_limit_nothing_is_ever_asked_for() {
        let memory = Memory::new(None);
        memory.account(0, 1 << 40);
        memory.account_dirty(0, 1 << 40);
        assert_eq!((memory.excess(), memory.wants_checkpoints(), memory.is_stalled()), (0, false, false));
        assert!(!memory.is_exhausted() && memory.has_room_for(usize::MAX / 2));
    }

    #[test]
    fn each_bound_is_a_share_of_the_limit() {
        let memory = Memory::new(Some(1600));
        memory.account(0, 800);
        assert_eq!(memory.excess(), 0);
        memory.account(0, 1);
        assert_eq!(memory.excess(), 101, "down to 700");
        memory.account_dirty(0, 150);
        assert!(!memory.wants_checkpoints());
        memory.account_dirty(150, 151);
        assert!(memory.wants_checkpoints() && !memory.is_stalled());
        memory.account_dirty(151, 250);
        assert!(!memory.is_stalled());
        memory.account_dirty(250, 251);
        assert!(memory.is_stalled());
        memory.account_dirty(251, 0);
        memory.account(801, 1601);
        assert!(memory.is_stalled(), "over the limit");
        memory.set_exhausted(true);
        assert!(!memory.is_stalled() && memory.is_exhausted(), "waiting would not help");
        memory.account(1601, 1500);
        assert!(!memory.is_exhausted());
    }

    #[test]
    fn a_part_of_a_large_limit_is_set_aside_but_refuses_nothing() {
        assert_eq!([16, 256, 400, 512, 4096].map(|mib| budget(mib << 20) >> 20), [16, 256, 256, 256, 3840]);
        let memory = Memory::new(Some(512 << 20));
        memory.account(0, 300 << 20);
        assert_eq!((memory.excess() >> 20, memory.is_stalled()), (188, false));
        memory.set_spilling(true);
        assert!(memory.is_stalled());
        memory.set_exhausted(true);
        assert!(!memory.is_stalled() && !memory.is_exhausted());
        memory.account(0, 181 << 20);
        assert!(memory.is_exhausted());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_ends_when_memory_is_freed_or_on_timeout() {
        let memory = Memory::new(Some(1600));
        memory.account_dirty(0, 1000);
        let begun = keystead_base::clock::Instant::now();
        memory.wait_for_memory().await;
        assert_eq!(begun.elapsed(), MAX_STALL);
        // Consume the first wait's notification, so the next one comes from the second wait.
        memory.wanted().await;
        let (waits, begun) = (memory.clone(), keystead_base::clock::Instant::now());
        let waiting = keystead_base::clock::spawn(async move { waits.wait_for_memory().await });
        memory.wanted().await;
        memory.account_dirty(1000, 0);
        memory.made_room();
        waiting.await.expect("ended");
        assert_eq!(begun.elapsed(), Duration::ZERO);
    }
}
