//! Limits concurrent replica starts and stops: one per group, and a bounded number in total. This module only issues
//! the permits; the callers start and stop the replicas.

use keystead_base::error::{Code, Error, Result};
use keystead_base::types::GroupId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{OwnedMutexGuard, Semaphore, SemaphorePermit};

/// Upper limit on concurrency, whatever the settings say.
const MAX_CONCURRENT: usize = 1024;

/// Issues permits for starting and stopping replicas.
pub(crate) struct Changes {
    max_concurrent: usize,
    /// One lock for each group that this peer has ever hosted.
    groups: Mutex<BTreeMap<GroupId, Arc<tokio::sync::Mutex<()>>>>,
    permits: Semaphore,
}

/// Guard held while a group's replica starts or stops.
pub(crate) struct Change<'a> {
    _group: OwnedMutexGuard<()>,
    _permit: SemaphorePermit<'a>,
}

impl Changes {
    /// Allows the given number of concurrent changes, and at least one.
    pub(crate) fn new(max_concurrent: usize) -> Self {
        let max_concurrent = max_concurrent.clamp(1, MAX_CONCURRENT);
        Changes { max_concurrent, groups: Mutex::default(), permits: Semaphore::new(max_concurrent) }
    }

    /// The maximum number of concurrent changes.
    pub(crate) fn max_concurrent(&self) -> usize {
        self.max_concurrent
    }

    /// Waits for the group's other changes, then for a permit.
    ///
    /// # Errors
    /// `ShuttingDown` after [`Changes::end`].
    pub(crate) async fn begin(&self, group: GroupId) -> Result<Change<'_>> {
        let one = self.groups.lock().entry(group).or_default().clone();
        let one = one.lock_owned().await;
        let ended = |_| Error::new(Code::ShuttingDown, "the peer is shutting down");
        Ok(Change { _group: one, _permit: self.permits.acquire().await.map_err(ended)? })
    }

    /// Waits for the changes in progress and rejects all further ones.
    pub(crate) async fn end(&self) {
        // An error means that this was already called, so no change is in progress.
        let all = self.permits.acquire_many(self.max_concurrent as u32).await;
        self.permits.close();
        drop(all);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test]
    async fn changes_are_limited_in_total_and_to_one_per_group() {
        let changes = Changes::new(2);
        let one = changes.begin(GroupId(1)).now_or_never().expect("free").expect("not ended");
        let mut again = Box::pin(changes.begin(GroupId(1)));
        assert!(again.as_mut().now_or_never().is_none(), "the group is already changing");
        let two = changes.begin(GroupId(2)).now_or_never().expect("waiting for a group takes no permit");
        assert!(changes.begin(GroupId(3)).now_or_never().is_none(), "there is no third permit");
        drop(one);
        let one = again.await.expect("not ended");
        drop(two);
        let three = changes.begin(GroupId(3)).now_or_never().expect("free");
        drop((one, three));
    }

    #[tokio::test]
    async fn end_waits_for_changes_in_progress_and_is_final() {
        let changes = Changes::new(2);
        let one = changes.begin(GroupId(1)).await.expect("free");
        let mut end = Box::pin(changes.end());
        assert!(end.as_mut().now_or_never().is_none(), "a change is in progress");
        drop(one);
        end.await;
        assert_eq!(changes.begin(GroupId(1)).await.err().map(|error| error.code), Some(Code::ShuttingDown));
        changes.end().await;
    }
}
