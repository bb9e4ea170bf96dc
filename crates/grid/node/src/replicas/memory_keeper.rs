//! Keeps the node's state within its memory limit.
//!
//! Sweeps evict the values of clean rows from RAM, least recently used first (second-chance clock algorithm, over all
//! replicas in turn). Dirty rows are checkpointed early so that they become evictable. One sweep and one checkpoint run
//! concurrently. The keeper runs only if a limit is set. It does not stall or reject writes: the write path checks the
//! memory account for that.

use super::disk_keeper::DiskKeeper;
use keystead_base::clock;
use keystead_base::error::Code;
use keystead_partition::{Memory, ReplicaState, SweepCursor};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// Rows visited per sweep step. A replica's lock is held for one step.
const STEP_ROWS: usize = 512;
/// Polling interval in the absence of wake-ups.
const PERIOD: Duration = Duration::from_millis(500);
/// Minimum pause between wake-ups, because the condition that caused one may clear immediately.
const PAUSE: Duration = Duration::from_millis(5);
/// Backoff after a small checkpoint while usage is still too high. The unevictable memory then exceeds the target, and
/// without a backoff tiny checkpoints would run back to back.
const SMALL_CHECKPOINT_BACKOFF: Duration = Duration::from_millis(100);
/// A checkpoint is small if it writes less than the memory limit divided by this.
const SMALL_CHECKPOINT_DIVISOR: u64 = 256;
/// Backoff after a failed checkpoint.
const RETRY: Duration = Duration::from_secs(1);

/// Keeps the node's state within its memory limit.
pub struct MemoryKeeper {
    memory: Arc<Memory>,
    sweeper: Sweeper,
    /// Whether the disk keeper's last move to disk has failed.
    cannot_spill: Arc<AtomicBool>,
}

/// The position of the clock sweep.
#[derive(Default)]
struct Sweeper {
    /// The replica at which the next sweep starts; `hand` is the position within it.
    at: usize,
    hand: SweepCursor,
}

impl MemoryKeeper {
    /// Creates a keeper for a memory account.
    pub fn new(memory: Arc<Memory>) -> Self {
        MemoryKeeper { memory, sweeper: Sweeper::default(), cannot_spill: Arc::default() }
    }

    /// The task that must run beside this one if replicas may move to disk.
    pub(crate) fn disk_keeper(&self) -> DiskKeeper {
        DiskKeeper { memory: self.memory.clone(), cannot_spill: self.cannot_spill.clone() }
    }

    /// Runs until the future is dropped.
    pub async fn work(mut self) {
        loop {
            if self.memory.excess() == 0 && !self.memory.wants_checkpoints() {
                // Woken or timed out, the round runs.
                let _ = clock::timeout(PERIOD, self.memory.wanted()).await;
            }
            self.memory.measure_caches();
            // Run both concurrently, so that neither blocks the other: a checkpoint waits for the disk, and a sweep
            // keeps finding values to evict as long as readers load them.
            let written = AtomicBool::new(false);
            let writing = async {
                let bytes = checkpoint(&self.memory).await;
                written.store(bytes > 0, Relaxed);
                bytes
            };
            let (swept, bytes) = futures::join!(self.sweeper.evict(&self.memory, &written), writing);
            let stuck = self.memory.excess() > 0 && !swept && bytes == 0;
            // Writes wait for a move to disk, and are refused only if none can help.
            let will_spill = || !self.cannot_spill.load(Relaxed) && self.memory.next_to_spill().is_some();
            self.memory.set_exhausted(stuck && !will_spill());
            let sleep_time = sleep_time(&self.memory, stuck, swept, bytes);
            if !sleep_time.is_zero() {
                clock::sleep(sleep_time).await;
            }
        }
    }
}

/// How long to sleep before the next round, given whether the sweep freed memory and how many bytes the checkpoint
/// wrote.
fn sleep_time(memory: &Memory, stuck: bool, swept: bool, bytes: usize) -> Duration {
    let is_small = (bytes as u64) < memory.limit().unwrap_or(0) / SMALL_CHECKPOINT_DIVISOR;
    let under_pressure = memory.wants_checkpoints() || memory.is_stalled();
    match bytes {
        _ if stuck => SMALL_CHECKPOINT_BACKOFF,
        0 => PAUSE,
        _ if is_small && !under_pressure && !swept => SMALL_CHECKPOINT_BACKOFF,
        _ => Duration::ZERO,
    }
}

impl Sweeper {
    /// Sweeps until usage is low enough or the next checkpoint can start. Makes at most two passes: the second evicts
    /// what the first marked. Returns whether any value was evicted.
    async fn evict(&mut self, memory: &Memory, written: &AtomicBool) -> bool {
        let replicas = memory.replicas();
        let (mut freed_any, mut swept) = (false, 0);
        // Stop early only if dirty rows use too much memory and the next checkpoint is waiting. Otherwise keep
        // sweeping: one step per checkpoint would fall behind the readers that load values.
        let next_waits = || written.load(Relaxed) && memory.wants_checkpoints();
        let rounds = |swept: usize| if next_waits() { swept == 0 } else { swept <= 2 * replicas.len() };
        while memory.excess() > 0 && rounds(swept) && !replicas.is_empty() {
            self.at %= replicas.len();
            let (hand, freed) = replicas[self.at].sweep(std::mem::take(&mut self.hand), STEP_ROWS);
            if freed > 0 {
                freed_any = true;
                memory.made_room();
            }
            if hand.is_at_the_start() {
                self.at += 1;
                swept += 1;
            }
            self.hand = hand;
            tokio::task::yield_now().await;
        }
        freed_any
    }
}

/// Checkpoints the replica with the most to write, if a checkpoint is due. Returns that number of bytes.
async fn checkpoint(memory: &Memory) -> usize {
    if !memory.wants_checkpoints() && memory.excess() == 0 {
        return 0;
    }
    let replicas = memory.replicas();
    // Small flushes would free little and leave many runs to merge.
    let due = replicas.iter().filter(|state| memory.wants_checkpoints() || !state.is_on_disk());
    let largest = due.map(|state| (state.evictable_bytes(), state)).max_by_key(|(bytes, _)| *bytes);
    match largest {
        Some((bytes, state)) if bytes > 0 && write(memory, state).await => bytes,
        _ => 0,
    }
}

async fn write(memory: &Memory, state: &Arc<ReplicaState>) -> bool {
    let done = state.checkpoint_for_memory().await;
    memory.made_room();
    match done {
        Ok(()) => true,
        // The replica has stopped in the meantime, which releases its memory.
        Err(error) if error.code == Code::ShuttingDown => false,
        Err(error) => {
            tracing::warn!(%error, "a checkpoint triggered by memory pressure failed; retrying");
            clock::sleep(RETRY).await;
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use futures::FutureExt;
    use keystead_base::clock::SystemThreads;
    use keystead_base::types::{GroupId, MapId, RunId, Slot};
    use keystead_partition::entry::{Batch, Marker, PartitionEntry, RowWrite};
    use keystead_partition::{ReplicaMachine, rows};
    use keystead_raft::{Committed, LogId, Machine};
    use keystead_storage::backend::{ReplicaKey, SledBackend, SledConfig};

    fn apply(machine: &ReplicaMachine, index: u64, entry: PartitionEntry) {
        let payload = entry.encode();
        machine.apply(LogId::new_term_index(1, index), Committed::Payload(&payload)).expect("applies");
    }

    #[test]
    fn unevictable_memory_does_not_cause_a_busy_loop() {
        let memory = Memory::new(Some(64 << 20));
        memory.account(0, 50 << 20);
        assert!(memory.excess() > 0);
        assert_eq!(sleep_time(&memory, false, false, 10_000), SMALL_CHECKPOINT_BACKOFF, "a few rows");
        assert_eq!(
            sleep_time(&memory, false, true, 10_000),
            Duration::ZERO,
            "values are evicted while readers load them"
        );
        assert_eq!(sleep_time(&memory, false, false, 1 << 20), Duration::ZERO, "the checkpoint makes progress");
        assert_eq!(sleep_time(&memory, false, false, 0), PAUSE);
        assert_eq!(sleep_time(&memory, true, false, 0), SMALL_CHECKPOINT_BACKOFF);
        memory.account(50 << 20, 65 << 20);
        assert_eq!(sleep_time(&memory, false, false, 10_000), Duration::ZERO, "writers are waiting for memory");
    }

    #[tokio::test]
    async fn a_sweep_ends_even_if_readers_reload_evicted_values() {
        let dir = tempfile::tempdir().expect("dir");
        let backend = Arc::new(SledBackend::open(dir.path(), SledConfig::default()).expect("opens"));
        let memory = Memory::new(Some(1 << 20));
        let key = ReplicaKey { group: GroupId(1), replica: 1 };
        let state = ReplicaState::load(key, backend, Arc::new(SystemThreads), memory.clone()).expect("loads");
        let machine = ReplicaMachine(state.clone());
        let row = rows::map_row(Slot(3), MapId(1), b"key");
        apply(&machine, 1, PartitionEntry::Marker(Marker { term: 1, run: RunId(7) }));
        let writes = vec![RowWrite::put(row.clone(), Bytes::from_static(b"value"))];
        apply(&machine, 2, PartitionEntry::Batch(Batch { term: 1, run: RunId(7), number: 1, writes }));
        machine.checkpoint().await.expect("written");
        // More than can ever be evicted, so that the sweep never reaches its target.
        memory.account(0, 2 << 20);
        let (mut sweeper, written) = (Sweeper::default(), AtomicBool::new(false));
        let mut reads = 0;
        {
            let mut sweep = Box::pin(sweeper.evict(&memory, &written));
            while sweep.as_mut().now_or_never().is_none() {
                if state.cold_rows() > 0 {
                    state.get(&row).expect("readable").expect("there");
                    reads += 1;
                    assert!(reads < 10, "the sweep never ends");
                }
                tokio::task::yield_now().await;
            }
        }
        assert!(reads > 0, "the value was evicted at least once");
        written.store(true, Relaxed);
        let steps = |sweeper: &mut Sweeper| {
            let mut sweep = Box::pin(sweeper.evict(&memory, &written));
            std::iter::from_fn(|| sweep.as_mut().now_or_never().is_none().then_some(())).count()
        };
        assert_eq!(steps(&mut sweeper), 3, "the sweep continues if no further checkpoint is needed");
        let large = vec![RowWrite::put(row, vec![7; 300_000].into())];
        apply(&machine, 3, PartitionEntry::Batch(Batch { term: 1, run: RunId(7), number: 2, writes: large }));
        assert!(memory.wants_checkpoints());
        assert_eq!(steps(&mut sweeper), 1, "the sweep yields to the next checkpoint");
    }
}
