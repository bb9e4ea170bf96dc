//! Decides when queued commands start a turn, so that writes share log entries.

use super::BoxedJob;
use super::run::Run;
use crate::pacer::Gathering;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::mpsc;

fn writes_in(jobs: &VecDeque<BoxedJob>) -> usize {
    jobs.iter().filter(|job| !job.request.op.is_read()).count()
}

/// Fills the backlog up to `most` commands. The rest stay in the bounded mailbox, which gives callers backpressure.
pub(super) fn take_waiting(jobs: &mut mpsc::Receiver<BoxedJob>, backlog: &mut VecDeque<BoxedJob>, most: usize) {
    let room = most.saturating_sub(backlog.len());
    backlog.extend(std::iter::from_fn(|| jobs.try_recv().ok()).take(room));
}

impl Run {
    /// Whether enough commands are queued to start a turn.
    ///
    /// Writes start a batch when at least as many are queued as are in flight. Batches thus grow with load to about
    /// half of the clients' outstanding writes, and a lone write is not delayed (Nagle's algorithm, RFC 896, with the
    /// commit as the acknowledgement). Reads are never delayed for batching and do not count as in flight. An executor
    /// that holds a permit proposes immediately, because others are waiting for permits.
    pub(super) fn should_start_turn(&self, backlog: &VecDeque<BoxedJob>) -> bool {
        let in_flight_writes: usize = self.in_flight_batches.iter().map(|flight| flight.writes).sum();
        let is_worth = || backlog.len() >= in_flight_writes || backlog.iter().all(|job| job.request.op.is_read());
        !backlog.is_empty() && (self.permit.is_some() || is_worth())
    }

    /// Begins to wait for the clients of the batch that is about to be answered, and gives up the permit meanwhile.
    pub(super) fn gather(
        &mut self,
        jobs: &mut mpsc::Receiver<BoxedJob>,
        backlog: &mut VecDeque<BoxedJob>,
    ) -> Option<Gathering> {
        let writes = self.in_flight_batches.front().filter(|_| self.in_flight_batches.len() == 1)?.writes;
        // A wait would keep locks for longer.
        if writes == 0 || !self.transactions.locks.is_empty() || !self.pacer.lacks_cpu() {
            return None;
        }
        take_waiting(jobs, backlog, self.config.max_turn);
        if backlog.len() >= self.config.max_turn {
            return None;
        }
        (self.permit, self.pending_permit) = (None, None);
        Some(Gathering::of(writes + writes_in(backlog)))
    }

    /// How much longer the queued writes wait for others.
    pub(super) fn gathers(&self, gathering: &mut Option<Gathering>, backlog: &VecDeque<BoxedJob>) -> Option<Duration> {
        let (begun, queued) = gathering.map(|it| (it, writes_in(backlog)))?;
        let wait = begun.wait(queued).filter(|_| self.transactions.locks.is_empty());
        *gathering = wait.map(|_| begun);
        wait.filter(|_| self.permit.is_none() && queued > 0)
    }

    /// Whether the queued commands can be executed now. Writes need a permit.
    pub(super) fn may_turn(&mut self, backlog: &VecDeque<BoxedJob>) -> bool {
        if self.permit.is_some() || backlog.iter().all(|job| job.request.op.is_read()) {
            return true;
        }
        if self.pending_permit.is_none() {
            self.permit = self.pacer.try_acquire();
            if self.permit.is_none() {
                self.pending_permit = Some(Box::pin(self.pacer.clone().acquire()));
            }
        }
        self.permit.is_some()
    }
}
