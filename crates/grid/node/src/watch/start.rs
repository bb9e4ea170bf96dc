//! Determines the start positions of a new watch: after all writes acknowledged before it was requested.
//!
//! A watch reads from the nearest replica, and a follower learns of a commit later than the writer does. So each leader
//! is queried once for its revision, as for a linearizable read, and a replica that is behind that revision waits as it
//! does for a token (the read index of Ongaro's thesis, section 6.4). A watch that resumes from a token skips this and
//! needs no leader.

use super::Watching;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{PartitionId, Position, ReplyBody, Request, Slot};
use std::collections::BTreeMap;

/// Maximum number of leaders that one watch queries concurrently.
const MAX_CONCURRENT: usize = 64;

impl Watching {
    /// Sets each position to the revision of its partition's leader.
    ///
    /// # Errors
    /// As for a read of each partition; `ShuttingDown`.
    pub(super) async fn at_leaders(
        &self,
        positions: BTreeMap<PartitionId, Position>,
    ) -> Result<BTreeMap<PartitionId, Position>> {
        let expires = Instant::now() + self.config.begin_within;
        let asked = futures::stream::iter(positions).map(|(partition, position)| async move {
            let revision = self.newest_revision(partition, expires).await?;
            let position = match position {
                Position::Now => Position::Live { revision },
                Position::Begin => Position::Scan { revision, after: Bytes::new() },
                position => position,
            };
            Ok((partition, position))
        });
        let all = self.stop.run_until_cancelled(asked.buffer_unordered(MAX_CONCURRENT).try_collect()).await;
        all.unwrap_or_else(|| Err(Error::new(Code::ShuttingDown, "this peer is shutting down")))
    }

    /// The revision of a partition's leader.
    pub(super) async fn newest_revision(&self, partition: PartitionId, expires: Instant) -> Result<u64> {
        let first = self.directory.view().range_of(partition).map_or(Slot(0), |range| range.slots().first);
        let request = Request::barrier(first, expires.saturating_duration_since(Instant::now()));
        match self.router.execute_in(partition.group(), request, None, 0, expires).await?.body {
            ReplyBody::Revision(revision) => Ok(revision),
            _ => Err(Error::internal("a barrier has a reply of another kind")),
        }
    }
}
