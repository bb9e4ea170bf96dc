//! Measures the process against its memory limit.

use keystead_base::clock::{self, ThreadKind, Threads, run_on};
use keystead_util::PROCESS_MEMORY;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

const PERIOD: Duration = Duration::from_millis(100);

/// Makes the process's allocator return its free memory to the OS. It may block.
pub static RELEASE_FREE_MEMORY: OnceLock<fn()> = OnceLock::new();

/// The bytes of RAM that this process occupies, if the OS reports them.
pub(crate) fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kib: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kib * 1024)
}

/// Runs until it is dropped. The file cannot be opened while descriptors run out, which counts as no shortage.
pub(crate) async fn watch(threads: Arc<dyn Threads>) {
    loop {
        PROCESS_MEMORY.note_resident(resident_bytes().unwrap_or(0));
        if let Some(release) = RELEASE_FREE_MEMORY.get().filter(|_| PROCESS_MEMORY.is_short()) {
            drop(run_on(&threads, ThreadKind::Backend, *release).await);
        }
        clock::sleep(PERIOD).await;
    }
}
