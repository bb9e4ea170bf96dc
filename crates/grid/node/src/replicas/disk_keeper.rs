//! Moves replicas to disk when their keys outgrow memory, and merges the runs of those that are there.
//!
//! One move and one merge run at a time, so the spare disk space that they need is at most that of two partitions.

use keystead_base::clock::{self, Instant};
use keystead_base::error::Code;
use keystead_partition::{Memory, ReplicaState};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How often the keys in RAM are measured.
const PERIOD: Duration = Duration::from_millis(250);
/// Backoff after a failed move.
const SPILL_RETRY: Duration = Duration::from_secs(1);
/// How long a replica is passed over after a failed merge, which may have filled the disk.
const MERGE_RETRY: Duration = Duration::from_secs(5);

pub(crate) struct DiskKeeper {
    pub(super) memory: Arc<Memory>,
    pub(super) cannot_spill: Arc<AtomicBool>,
}

impl DiskKeeper {
    /// Runs until the future is dropped.
    pub(crate) async fn work(self) {
        futures::join!(self.spill(), self.merge());
    }

    async fn spill(&self) {
        loop {
            let Some(state) = self.memory.next_to_spill() else {
                clock::sleep(PERIOD).await;
                continue;
            };
            self.memory.set_spilling(true);
            let ((rows, bytes, _), moved) = (state.size(), state.spill().await);
            drop(state);
            self.memory.set_spilling(false);
            let has_failed = moved.as_ref().is_err_and(|it| !matches!(it.code, Code::ShuttingDown | Code::Overloaded));
            self.cannot_spill.store(has_failed, Relaxed);
            match &moved {
                Ok(()) => tracing::info!(rows, bytes, "a partition has moved to disk, because keys outgrow memory"),
                Err(error) if has_failed => tracing::warn!(%error, "a partition could not move to disk; retrying"),
                Err(error) => tracing::debug!(%error, "a partition's move to disk was interrupted"),
            }
            if moved.is_ok() { tokio::task::yield_now().await } else { clock::sleep(SPILL_RETRY).await }
        }
    }

    /// Serves the replica with the most runs first, because its reads are the slowest.
    async fn merge(&self) {
        let mut failed: Vec<(Weak<ReplicaState>, Instant)> = Vec::new();
        loop {
            failed.retain(|(_, at)| at.elapsed() < MERGE_RETRY);
            let has_failed = |state: &Arc<_>| failed.iter().any(|(it, _)| it.as_ptr() == Arc::as_ptr(state));
            let due = self.memory.replicas().into_iter().filter(|state| !has_failed(state) && state.wants_merge());
            let Some(state) = due.max_by_key(|state| state.runs().map(|(runs, _)| runs)) else {
                let _ = clock::timeout(MERGE_RETRY, self.memory.files_changed()).await;
                continue;
            };
            if let Err(error) = state.merge().await {
                failed.push((Arc::downgrade(&state), Instant::now()));
                if error.code != Code::ShuttingDown {
                    tracing::warn!(%error, "the files of a partition on disk could not be merged; retrying");
                }
            }
            tokio::task::yield_now().await;
        }
    }
}
