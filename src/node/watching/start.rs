//! Where a new watch begins: behind all that was acknowledged before it was asked for. In: partitions that have no
//! position yet. Out: positions at their leaders' revisions.
//!
//! A watch reads the nearest replica, and a follower hears of a commit later than the writer does. So each leader is
//! asked once, as for a linearizable read, and a replica that is behind its answer waits as it does behind a token
//! (the read index of Ongaro's thesis, section 6.4). Never for a watch that goes on by a token: that needs no leader.

use super::Watching;
use crate::clock::Instant;
use crate::error::{Code, Error, Result};
use crate::ring;
use crate::types::{PartitionId, Position, ReplyBody, Request, Slot};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use std::collections::BTreeMap;

/// Leaders that one watch asks at a time.
const AT_ONCE: usize = 64;

impl Watching {
    /// Gives each position the revision of its partition's leader.
    ///
    /// # Errors
    /// As a read of each partition; `ShuttingDown`.
    pub(super) async fn at_leaders(
        &self,
        positions: BTreeMap<PartitionId, Position>,
    ) -> Result<BTreeMap<PartitionId, Position>> {
        let expires = Instant::now() + self.config.begin_within;
        let asked = futures::stream::iter(positions).map(|(partition, position)| async move {
            let position = match (self.barrier(partition, expires).await?, position) {
                (ReplyBody::Revision(revision), Position::Now) => Position::Live { revision },
                (ReplyBody::Revision(revision), Position::Begin) => Position::Scan { revision, after: Bytes::new() },
                // A leader of an earlier release names no revision: the replica that is read says where to begin.
                (_, position) => position,
            };
            Ok((partition, position))
        });
        let all = self.stop.run_until_cancelled(asked.buffer_unordered(AT_ONCE).try_collect()).await;
        all.unwrap_or_else(|| Err(Error::new(Code::ShuttingDown, "this peer is shutting down")))
    }

    pub(super) async fn barrier(&self, partition: PartitionId, expires: Instant) -> Result<ReplyBody> {
        let slots = ring::slot_range(partition, self.directory.view().partitions());
        let request = Request::barrier(Slot(*slots.start()), expires.saturating_duration_since(Instant::now()));
        Ok(self.router.execute_in(partition.group(), request, None, 0, expires).await?.body)
    }
}
