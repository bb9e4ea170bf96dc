//! Watches a shard's [older output](crate::split::SplitRow) after a split. Its new parts wait until that is delivered.

use super::{Instance, Stop};
use crate::split::SplitRow;
use keystead_base::clock;
use keystead_base::flow::Backoff;
use keystead_partition::executor::Commit;
use std::sync::atomic::Ordering::Release;
use std::time::Duration;

/// Tells the instance's other tasks and its reports how it stands. Returns whether some older output is undelivered.
pub(super) fn announce(instance: &Instance, split: &SplitRow) -> bool {
    let endpoint = &instance.endpoint;
    let undelivered = split.undelivered(&endpoint.port.rows, instance.layout());
    endpoint.unbounded.store(split.unbounded(), Release);
    endpoint.undelivered.store(undelivered, Release);
    endpoint.news.note_change();
    undelivered != 0
}

pub(super) async fn watch(instance: &Instance, mut split: SplitRow) -> Result<(), Stop> {
    let (endpoint, layout) = (&instance.endpoint, instance.layout());
    let mut backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(100));
    while announce(instance, &split) {
        clock::sleep(backoff.next_delay()).await;
        if split.find_ends(&endpoint.port.rows, layout, endpoint.shard)? {
            let mut commit = Commit::default();
            split.store(layout, &mut commit.writes);
            instance.commit(commit).await?;
        }
    }
    Ok(())
}
