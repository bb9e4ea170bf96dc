//! Linearizable reads that are not confirmed by a batch. Each waits for a shared leadership confirmation round that
//! began after it arrived, and for every batch it saw to take effect.

use super::run::Waiting;
use futures::future::BoxFuture;
use keystead_base::clock::Instant;
use keystead_base::error::Result;

/// A read with the number of the last batch that it may have seen.
struct Read {
    waiting: Waiting,
    saw: u64,
}

/// The reads of a run.
#[derive(Default)]
pub(super) struct Reads {
    /// Arrived after the current round began.
    next: Vec<Read>,
    /// Covered by the current round.
    asked: Vec<Read>,
    /// Confirmed, but a batch they saw is still in flight.
    confirmed: Vec<Read>,
    round: Option<BoxFuture<'static, Result<u64>>>,
}

impl Reads {
    pub(super) fn push(&mut self, waiting: Waiting, saw: u64) {
        self.next.push(Read { waiting, saw });
    }

    /// How many are unanswered.
    pub(super) fn waiting(&self) -> usize {
        self.next.len() + self.asked.len() + self.confirmed.len()
    }

    /// Whether reads are waiting and no round is running.
    pub(super) fn wants_round(&self) -> bool {
        self.round.is_none() && !self.next.is_empty()
    }

    /// Begins a round for all waiting reads.
    pub(super) fn begin_round(&mut self, round: BoxFuture<'static, Result<u64>>) {
        self.asked.append(&mut self.next);
        self.round = Some(round);
    }

    pub(super) fn round_runs(&self) -> bool {
        self.round.is_some()
    }

    /// Waits for the current round; forever if there is none.
    pub(super) async fn round(&mut self) -> Result<u64> {
        match &mut self.round {
            Some(round) => {
                let result = round.await;
                self.round = None;
                result
            }
            None => std::future::pending().await,
        }
    }

    /// Records that the round confirmed leadership, and returns the reads that can be answered.
    pub(super) fn confirm(&mut self, effective: u64) -> Vec<Waiting> {
        // The batches they saw can stay in flight for long, so drop abandoned reads.
        let now = Instant::now();
        self.confirmed.retain(|read| !read.waiting.abandoned(now));
        self.confirmed.append(&mut self.asked);
        self.release(effective)
    }

    /// Requeues a failed round's reads. Drops abandoned ones, because without a quorum rounds can fail indefinitely.
    pub(super) fn requeue(&mut self) {
        let now = Instant::now();
        for queue in [&mut self.next, &mut self.asked, &mut self.confirmed] {
            queue.retain(|read| !read.waiting.abandoned(now));
        }
        let later = std::mem::take(&mut self.next);
        self.next.append(&mut self.asked);
        self.next.extend(later);
    }

    /// Returns the reads that can be answered now that batches up to `effective` have taken effect.
    pub(super) fn release(&mut self, effective: u64) -> Vec<Waiting> {
        let mut ready = Vec::with_capacity(self.confirmed.len());
        ready.extend(self.confirmed.extract_if(.., |read| read.saw <= effective).map(|read| read.waiting));
        ready
    }

    /// All reads, in arrival order.
    pub(super) fn into_waiting(self) -> impl Iterator<Item = Waiting> {
        self.confirmed.into_iter().chain(self.asked).chain(self.next).map(|read| read.waiting)
    }
}
