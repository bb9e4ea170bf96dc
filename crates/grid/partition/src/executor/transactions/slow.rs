//! Tasks and scripts that run on beside the executor, so that they delay only their own slots.
//!
//! Each has a claim without rows on those slots. Its result is recorded in a later turn, as if it had run there. It has
//! had no effect before that, so the end of the run only makes it run again.

use super::super::BoxedJob;
use super::super::redis::SlowUnit;
use super::super::run::Run;
use super::super::turn::Turn;
use crate::TaskOutcome;
use crate::state::expiry::is_expired;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use keystead_base::planted::{Bug, planted};
use keystead_base::types::Slot;
use keystead_transactions::{ClaimId, Held};
use std::collections::{BTreeMap, VecDeque};

/// With this many in a partition, the executor waits for the next slow call.
const MAX_SLOW: usize = 16;

pub(in crate::executor) enum Finished {
    Task(TaskOutcome),
    Unit(Box<SlowUnit>),
}

#[derive(Default)]
pub(in crate::executor) struct Slow {
    pub(super) jobs: BTreeMap<ClaimId, BoxedJob>,
    running: FuturesUnordered<BoxFuture<'static, (ClaimId, Finished)>>,
    pub(super) finished: VecDeque<(ClaimId, Finished)>,
    detached: u64,
}

impl Slow {
    pub(in crate::executor) fn is_running(&self) -> bool {
        !self.running.is_empty()
    }

    /// Waits until a call has finished. Cancel-safe.
    pub(in crate::executor) async fn next(&mut self) {
        self.finished.extend(self.running.next().await);
    }
}

impl Run {
    /// Whether a call may be detached, if its slots may be locked. Locks must not hold up a split or merge.
    pub(in crate::executor) fn may_detach(&self) -> bool {
        self.transactions.slow.jobs.len() < MAX_SLOW && !self.is_draining()
    }

    /// Locks a running call's slots, and ends the turn so that the commands before it are committed.
    pub(in crate::executor) fn detach(
        &mut self,
        turn: &mut Turn,
        job: BoxedJob,
        slots: Vec<Slot>,
        call: BoxFuture<'static, Finished>,
    ) {
        let state = &mut self.transactions;
        state.slow.detached += 1;
        // Attempts count their claims upwards.
        let claim = ClaimId { home: Slot(0), run: self.run, number: u64::MAX - state.slow.detached };
        if !planted(Bug::SlowTaskUnlocked) {
            slots.iter().for_each(|slot| self.direct.set_locked(*slot, true));
            // It is ordered where it is recorded, so a transaction that has scanned a map need not wait for it.
            state.locks.lock(claim, Held { maps: Some(Vec::new()), ..Held::new(slots, self.time, false) });
        }
        state.slow.jobs.insert(claim, job);
        state.slow.running.push(call.map(move |finished| (claim, finished)).boxed());
        turn.is_over = true;
        self.pacer.note_slow_call();
    }

    /// Whether a read of the whole partition must wait. A slow call has no writes that such a read could miss. But an
    /// expired entry cannot be hidden, because it is not deleted from a locked slot.
    pub(super) fn locks_hold_up_reads(&self) -> bool {
        let has_expired = || self.replica.next_expiry().is_some_and(|at| is_expired(at, self.view.now_ms()));
        let state = &self.transactions;
        !state.locks.is_empty() && (state.locks.claims() > state.slow.jobs.len() || has_expired())
    }

    /// Records the calls that have finished.
    #[inline]
    pub(in crate::executor) fn record_slow_calls(&mut self, turn: &mut Turn) {
        while self.transactions.has_slow_results()
            && turn.bytes < self.config.max_batch_bytes
            && let Some((claim, finished)) = self.transactions.slow.finished.pop_front()
            && let Some(job) = self.transactions.slow.jobs.remove(&claim)
        {
            self.unlock(turn, claim);
            match finished {
                Finished::Task(outcome) => drop(self.record_task(turn, job, outcome)),
                Finished::Unit(unit) => self.record_slow_unit(turn, job, *unit),
            }
        }
    }
}
