//! Drops maps: first in the cluster metadata, then in every partition, and finally deletes the remaining entries.
//!
//! A drop leaves a tombstone in the metadata. Partition leaders then mark the map as dropped and delete its entries in
//! bounded chunks. The meta group's leader drives the deletion. Chunk requests are idempotent, so a new leader
//! continues where the previous one stopped.

use super::meta_store::MetaStore;
use crate::cluster::directory::Directory;
use crate::replicas::hosting::Hosting;
use crate::routing::router::Router;
use futures::stream::{self, StreamExt};
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Error, Result};
use keystead_base::types::{AckLevel, GroupId, MapDescriptor, MapId, Op, ReadLevel, ReplyBody, Request};
use keystead_meta as meta;
use keystead_meta::partitions::Range;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Entries deleted per chunk.
const CHUNK_ENTRIES: u32 = 500;
/// Timeout for one chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause between two chunks in a partition, so that other commands run first.
const CHUNK_PAUSE: Duration = Duration::from_millis(5);
/// Maximum number of partitions called concurrently.
const MAX_CONCURRENT: usize = 8;
/// Interval at which failed deletions are retried and a new leader picks up pending ones.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How long a tombstone is kept after all entries are deleted. During that time, a retry of a drop whose response was
/// lost gets the original result. Longer than clients retry automatically.
const TOMBSTONE_RETENTION: Duration = Duration::from_secs(10);

/// Drops maps.
pub struct Drops {
    /// This node's view of the grid.
    pub directory: Arc<Directory>,
    /// The node's replicas.
    pub hosting: Arc<Hosting>,
    /// Routes requests to partitions.
    pub router: Arc<Router>,
    /// The cluster metadata.
    pub meta_store: Arc<MetaStore>,
}

impl Drops {
    /// Drops a map. Returns its descriptor and the number of partitions that could not be reached yet; all other
    /// partitions no longer write to the map. Idempotent while the tombstone exists.
    ///
    /// # Errors
    /// `NoSuchMap`; errors from the meta group.
    pub async fn drop_map(&self, name: &str, id: Option<MapId>) -> Result<(MapDescriptor, u32)> {
        // Another peer may just have created the map, or dropped and re-created it. Only metadata at least as new as
        // this request is authoritative.
        self.meta_store.catch_up().await?;
        let known = meta::to_drop(&self.directory.view(), name, id)?;
        let plan = |view: &meta::MetaView| match view.map(name) {
            Some(map) if map.id == known.id => meta::drop_map(view, name).map(|dropped| ((), dropped.changes)),
            // Already dropped, by an earlier attempt whose response was lost or by another client.
            _ => Ok(((), Vec::new())),
        };
        self.meta_store.change(plan).await?;
        loop {
            let generation = self.directory.view().generation();
            let marked = self.in_all_partitions(|partition| self.delete_chunk(known.id, partition)).await;
            let pending = marked.iter().filter(|outcome| outcome.is_err()).count();
            if pending == 0 || generation == self.directory.view().generation() {
                return Ok((known, pending as u32));
            }
        }
    }

    /// Deletes the remaining entries of dropped maps. Runs for the lifetime of the node.
    pub async fn work(&self) {
        let mut view = self.directory.watch_view();
        // Maps whose entries are all deleted, with the time at which this node found that out.
        let mut empty: BTreeMap<MapId, Instant> = BTreeMap::new();
        loop {
            let dropped: Vec<MapId> = view.borrow_and_update().dropped.keys().copied().collect();
            let leads = self.hosting.get(GroupId::META).is_some_and(|meta| meta.leadership().is_me);
            empty.retain(|map, _| leads && dropped.contains(map));
            for map in dropped.iter().filter(|_| leads) {
                let since = empty.get(map).copied();
                if since.is_some_and(|since| since.elapsed() >= TOMBSTONE_RETENTION) {
                    self.remove_tombstone(*map).await;
                } else if since.is_none() && self.delete(*map).await {
                    empty.insert(*map, Instant::now());
                }
            }
            let pause = if dropped.is_empty() { None } else { Some(RETRY_PAUSE) };
            let changed = match pause {
                None => view.changed().await,
                Some(pause) => clock::timeout(pause, view.changed()).await.unwrap_or(Ok(())),
            };
            if changed.is_err() {
                return;
            }
        }
    }

    /// Deletes a map's entries in all partitions. Returns whether none remain.
    async fn delete(&self, map: MapId) -> bool {
        let outcomes = self.in_all_partitions(|partition| self.delete_in(map, partition)).await;
        match outcomes.into_iter().sum::<Result<u64>>() {
            Ok(deleted) => {
                tracing::info!(%map, deleted, "deleted all entries of a dropped map");
                true
            }
            Err(error) => {
                tracing::debug!(%map, %error, "a dropped map still has entries in some partitions");
                false
            }
        }
    }

    /// Removes a dropped map's tombstone.
    async fn remove_tombstone(&self, map: MapId) {
        let plan = |view: &meta::MetaView| Ok(((), meta::forgotten(view, map).into_iter().collect()));
        if let Err(error) = self.meta_store.change(plan).await {
            tracing::debug!(%map, %error, "could not remove a dropped map's tombstone yet");
        }
    }

    async fn delete_in(&self, map: MapId, partition: Range) -> Result<u64> {
        let mut all = 0;
        loop {
            let (deleted, more) = self.delete_chunk(map, partition).await?;
            all += deleted;
            if !more {
                return Ok(all);
            }
            clock::sleep(CHUNK_PAUSE).await;
        }
    }

    async fn in_all_partitions<T, F>(&self, ask: impl Fn(Range) -> F) -> Vec<Result<T>>
    where
        F: Future<Output = Result<T>>,
    {
        let asked: Vec<F> = self.directory.view().ranges().iter().copied().map(ask).collect();
        stream::iter(asked).buffered(MAX_CONCURRENT).collect().await
    }

    /// Deletes one chunk in one partition. Returns the number of deleted entries and whether more remain.
    async fn delete_chunk(&self, map: MapId, partition: Range) -> Result<(u64, bool)> {
        let slot = partition.slots().first;
        let request = Request {
            affinity: None,
            op: Op::Forget { map, slot, limit: CHUNK_ENTRIES },
            read: ReadLevel::Linearizable,
            ack: AckLevel::MajorityFsync,
            stamp: None,
            deadline_ms: CHUNK_TIMEOUT.as_millis() as u32,
        };
        let expires = Instant::now() + CHUNK_TIMEOUT;
        let reply = self.router.execute_in(partition.id.group(), request, None, 0, expires).await?;
        match reply.body {
            ReplyBody::Cleared { deleted, next } => Ok((deleted, next.is_some())),
            _ => Err(Error::internal("unexpected response type for a deletion")),
        }
    }
}
