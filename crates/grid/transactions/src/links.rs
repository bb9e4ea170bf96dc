//! The way to other partitions, and the two exchanges that are repeated until they succeed.

use crate::limits::{ASK_AFTER, LOCK_WAIT};
use crate::messages::{ClaimId, Message, decode};
use bytes::Bytes;
use futures::future::BoxFuture;
use keystead_base::clock::{self, JoinHandle};
use keystead_base::error::Result;
use keystead_base::flow::Backoff;
use keystead_base::planted::{Bug, planted};
use keystead_base::types::transaction::Step;
use keystead_base::types::{HybridTime, Slot, SlotRange};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// What transactions need from their peer.
pub trait Links: Send + Sync + 'static {
    /// The slots of a slot's partition. Partitions are locked in the order of their slots.
    fn partition_of(&self, slot: Slot) -> SlotRange;

    /// The slots of each partition, in order.
    fn partitions(&self) -> Vec<SlotRange>;

    /// Sends a step to its partition's leader, with retries, and returns the encoded reply.
    fn call(&self, step: Step, within: Duration) -> BoxFuture<'static, Result<Bytes>>;

    /// A row as this peer's replica has it; `None` also without a replica. It may wait for the disk.
    fn local_copy(&self, row: &[u8]) -> Option<Bytes>;

    /// The peer's counters.
    fn stats(&self) -> &Stats;
}

/// A peer's counters of the transactions that needed locks, since it started.
#[derive(Debug, Default)]
pub struct Stats {
    /// Attempts that came to a result.
    pub completed: AtomicU64,
    /// Attempts that ended with an error.
    pub failed: AtomicU64,
    /// Times that an attempt gave up locks in order to wait for a lower one.
    pub conflicts: AtomicU64,
    /// Locks that were released because their home no longer knew them.
    pub abandoned: AtomicU64,
    /// Snapshots that were taken.
    pub snapshots: AtomicU64,
}

/// A task that ends when this is dropped.
pub struct Background(JoinHandle<()>);

impl Background {
    /// Starts a task.
    pub fn spawn(work: impl Future<Output = ()> + Send + 'static) -> Self {
        Background(clock::spawn(work))
    }

    /// Whether the task has ended.
    pub fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Sends a committed decision until its participant has committed it too.
pub async fn deliver(links: Arc<dyn Links>, finish: Step) {
    let mut backoff = Backoff::new(Duration::from_millis(10), ASK_AFTER);
    // A large decision on a slow link needs more time than the first try allows.
    let mut within = LOCK_WAIT;
    loop {
        match links.call(finish.clone(), within).await.and_then(|has_more| decode(&has_more)) {
            Ok(false) => return,
            Ok(true) => {}
            Err(error) => {
                tracing::debug!(%error, slot = finish.slot.0, "a transaction's decision is not delivered yet");
                within = (2 * within).min(32 * LOCK_WAIT);
                clock::sleep(backoff.next_delay()).await;
            }
        }
    }
}

/// Asks a claim's home until it is aborted, and then releases it. `slot` is one of its slots.
pub async fn ask(links: Arc<dyn Links>, claim: ClaimId, slot: Slot) {
    while !planted(Bug::NeverAsk) {
        let answer = match planted(Bug::UnlockOnTimeout) {
            true => Ok(true),
            false => links.call(Message::Ask(claim).to(claim.home), LOCK_WAIT).await.and_then(|answer| decode(&answer)),
        };
        if answer == Ok(true) {
            links.stats().abandoned.fetch_add(1, Ordering::Relaxed);
            // The release ends this task.
            drop(links.call(Message::Release(claim, HybridTime::default()).to(slot), LOCK_WAIT).await);
        }
        clock::sleep(ASK_AFTER).await;
    }
}
