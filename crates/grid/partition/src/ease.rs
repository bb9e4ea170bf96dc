//! Yield points in work on a whole state, at which its thread pauses as the background throttle demands.
//!
//! The work never pauses when threads run inline, memory is short, the replica is stopping, or the kernel does not
//! report run-queue delay.

use super::state::replica::ReplicaState;
use keystead_base::clock::Instant;
use keystead_base::flow::RunQueueProbe;
use keystead_base::types::GroupId;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The work between two pauses.
const SLICE: Duration = Duration::from_millis(2);
/// How often a paused thread checks whether its work has become urgent.
const RECHECK: Duration = Duration::from_millis(20);

/// The yield points of one checkpoint or snapshot install. Must stay on its thread.
pub(super) struct Breath<'a> {
    state: &'a ReplicaState,
    /// `None` if the work never pauses.
    probe: Option<RunQueueProbe>,
}

impl ReplicaState {
    /// Begins long work on the state. Work that a caller waits for passes `may_pause = false`.
    pub(super) fn breath(&self, may_pause: bool) -> Breath<'_> {
        // Cluster metadata is small, and a joining peer waits for it.
        let may_pause = may_pause && self.key.group != GroupId::META && !self.threads.inline();
        Breath { state: self, probe: may_pause.then(RunQueueProbe::open).flatten() }
    }

    /// Whether work on the whole state must not pause now.
    fn is_wanted(&self) -> bool {
        let memory = &self.memory;
        let is_short = memory.excess() > 0 || memory.wants_checkpoints() || memory.is_stalled();
        is_short || self.has_too_many_runs.load(Relaxed) || memory.ease.is_urgent() || self.ending.load(Relaxed)
    }
}

impl Breath<'_> {
    /// Pauses if a slice of work is complete. Call it often, and without holding a lock.
    pub(super) fn take(&mut self) {
        let Some(mut probe) = self.probe.take_if(|probe| probe.elapsed() >= SLICE) else { return };
        let Some(slice) = probe.slice() else { return };
        // Urgent work is not charged to the work that follows it.
        if !self.state.is_wanted()
            && let Some(until) = self.state.memory.ease.pause_after(slice, Instant::now())
        {
            while Instant::now() < until && !self.state.is_wanted() {
                std::thread::sleep(until.saturating_duration_since(Instant::now()).min(RECHECK));
            }
        }
        self.probe = probe.restart();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn a_thread_rests_for_what_it_did_unless_somebody_waits_for_the_work() {
        use crate::Memory;
        use keystead_base::clock::SystemThreads;
        use keystead_base::flow::background::Priority;
        use keystead_storage::backend::{MemoryBackend, ReplicaKey};
        use keystead_storage::disk::StdDisk;
        use std::sync::Arc;
        let dir = tempfile::tempdir().expect("a directory");
        let backend = Arc::new(MemoryBackend::open(Arc::new(StdDisk), dir.path()).expect("opens"));
        let key = ReplicaKey { group: GroupId(1), replica: 1 };
        let state = ReplicaState::load(key, backend, Arc::new(SystemThreads), Memory::new(None)).expect("loads");
        // Until when the thread was to rest, as of the end of a stretch of work; it is over when this returns.
        let works = |patient| {
            let (mut breath, begun) = (state.breath(patient), Instant::now());
            while begun.elapsed() < SLICE {
                std::hint::spin_loop();
            }
            let before = Instant::now();
            breath.take();
            let rested = state.memory.ease.paused_until();
            rested.inspect(|at| assert!(before < *at && *at <= Instant::now(), "it has not rested"))
        };
        assert_eq!(works(false), None, "a caller is waiting for this work");
        state.memory.ease.set(Priority::Great);
        assert_eq!(works(true), None, "lost replicas are being rebuilt");
        state.memory.ease.set(Priority::None);
        assert!(works(true).is_some());
    }
}
