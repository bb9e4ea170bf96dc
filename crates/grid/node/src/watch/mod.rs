//! Watches: stream a map's changes through any peer. Each message carries the token for resuming after it.
//!
//! A watch is a cursor, not a queue. When its consumer requests more, it pulls from the local replica or long-polls a
//! peer that has one, and it buffers one page per source. A slow consumer falls behind and finds its history compacted;
//! no buffer grows. A token contains revisions but no peer, so a watch can resume on another replica after any failure.
//! A replica that is behind the token waits until it has caught up, so events are never duplicated or reordered.

mod lineage;
mod pulls;
pub(crate) mod replicated_maps;
mod resume;
mod retention;
mod start;
mod stream;

pub use pulls::Pulls;
#[cfg(test)]
pub(super) use pulls::{Pull, Pulled};

use super::cluster::directory::Directory;
use super::replicas::hosting::Hosting;
use super::routing::router::{Router, map_unknown_error, not_ready, removal_as_shutdown};
use futures::stream::BoxStream;
use futures::{StreamExt, TryFutureExt};
use keystead_base::clock::Instant;
use keystead_base::config::Limits;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{
    MapDescriptor, PartitionId, Position, SlotRange, WatchKeys, WatchMessage, WatchRequest, WatchStart, affinity_of,
    slot_of,
};
use keystead_meta::MetaView;
use keystead_partition::{FeedLimits, WatchTarget, check_key};
use lineage::Positions;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stream::Watcher;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

/// The messages of a watch. The stream ends after its first error.
pub type WatchStream = BoxStream<'static, Result<WatchMessage>>;

/// Upper limit on the time to start a watch: longer than a failover, and well below the silence after which a client
/// abandons a peer.
const MAX_START_TIMEOUT: Duration = Duration::from_secs(5);

/// Limits of a node's watches.
#[derive(Clone, Debug)]
pub struct WatchConfig {
    /// Maximum number of concurrent watches.
    pub max_watches: usize,
    /// A message is full at this many bytes of events.
    pub message_bytes: usize,
    /// Maximum interval between the progress messages of a watch.
    pub progress: Duration,
    /// How long a new watch waits for the leaders to provide its start positions.
    pub begin_within: Duration,
    /// Maximum number of concurrent pulls from other peers; further pulls wait.
    pub max_pulls: usize,
    /// Size of the change feed per partition, in bytes.
    pub feed_per_partition: usize,
    /// Total size of all change feeds, in bytes.
    pub feed_per_node: usize,
    /// Maximum size of a replicated map, in bytes.
    pub replicated_map_bytes: usize,
    /// Maximum RAM for the local copies of all replicated maps, in bytes.
    pub replicated_bytes_per_node: usize,
}

impl From<&Limits> for WatchConfig {
    fn from(limits: &Limits) -> Self {
        WatchConfig {
            max_watches: limits.max_watches,
            message_bytes: limits.watch_message_bytes.min(limits.max_message_bytes / 2).max(1),
            progress: Duration::from_millis(u64::from(limits.watch_progress_ms.max(10))),
            begin_within: Duration::from_millis(u64::from(limits.default_deadline_ms)).min(MAX_START_TIMEOUT),
            max_pulls: limits.max_watch_pulls.max(1),
            feed_per_partition: limits.feed_bytes_per_partition,
            feed_per_node: limits.feed_bytes_per_node,
            replicated_map_bytes: limits.replicated_map_bytes,
            replicated_bytes_per_node: limits.replicated_bytes_per_node,
        }
    }
}

impl WatchConfig {
    /// The limits of the change feeds. With a memory limit, the feeds use at most a sixteenth of it.
    pub fn feed_limits(&self, memory_limit: Option<u64>) -> FeedLimits {
        let most = memory_limit.map_or(usize::MAX, |limit| usize::try_from(limit / 16).unwrap_or(usize::MAX));
        let per_node = self.feed_per_node.min(most);
        FeedLimits { per_partition: self.feed_per_partition.min(per_node), per_node }
    }
}

impl Default for WatchConfig {
    fn default() -> Self {
        WatchConfig::from(&Limits::default())
    }
}

/// A node's watches.
pub struct Watching {
    directory: Arc<Directory>,
    hosting: Arc<Hosting>,
    router: Arc<Router>,
    pulls: Arc<Pulls>,
    config: WatchConfig,
    permits: Arc<Semaphore>,
    remote: Arc<Semaphore>,
    /// When the replicas of each partition may next be notified that it is watched.
    renew_at: Mutex<BTreeMap<PartitionId, Instant>>,
    /// Ends all watches, which would otherwise block the peer's shutdown.
    stop: CancellationToken,
}

impl Watching {
    /// Creates the component without any watches.
    pub fn new(hosting: Arc<Hosting>, router: Arc<Router>, config: WatchConfig, stop: CancellationToken) -> Arc<Self> {
        Arc::new(Watching {
            directory: hosting.parts.directory.clone(),
            pulls: Arc::new(Pulls::new(hosting.clone())),
            hosting,
            router,
            permits: Arc::new(Semaphore::new(config.max_watches)),
            remote: Arc::new(Semaphore::new(config.max_pulls)),
            renew_at: Mutex::default(),
            config,
            stop,
        })
    }

    /// Its settings.
    pub fn config(&self) -> &WatchConfig {
        &self.config
    }

    /// The handler of other peers' pulls.
    pub fn pulls(&self) -> &Arc<Pulls> {
        &self.pulls
    }

    /// The number of active watches.
    pub fn active(&self) -> usize {
        self.config.max_watches.saturating_sub(self.permits.available_permits())
    }

    /// Starts a watch. Without a token, it starts after all writes acknowledged so far. If a partition has no leader to
    /// provide that position, the stream fails as a read would.
    ///
    /// # Errors
    /// `NoSuchMap`, `WrongCodec`, `InvalidToken`, `TooManyWatches`, `NotReady`.
    pub async fn watch(self: &Arc<Self>, request: WatchRequest) -> Result<WatchStream> {
        let permit = self.permits.clone().try_acquire_owned().map_err(|_| {
            Error::new(Code::TooManyWatches, format!("this peer already serves {} watches", self.config.max_watches))
        })?;
        // This peer's removal must not end the client's watch, which another peer can continue.
        let messages = self.begin(request, Some(permit)).await.map_err(removal_as_shutdown)?;
        Ok(messages.map(|message| message.map_err(removal_as_shutdown)).boxed())
    }

    /// Starts an internal watch. It does not count against the limit for clients, and starts at the position of the
    /// nearest replica.
    ///
    /// # Errors
    /// As [`Watching::watch`].
    pub async fn watch_internal(self: &Arc<Self>, request: WatchRequest) -> Result<WatchStream> {
        self.begin(request, None).await
    }

    async fn begin(
        self: &Arc<Self>,
        request: WatchRequest,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<WatchStream> {
        let map = self.map(&request.map).await?;
        if let WatchKeys::Key(key) = &request.keys {
            check_key(&map, key)?;
        }
        let followed = followed(&request, &map);
        let positions = self.positions(&request, &map, slots_of(&followed)).await?;
        // Before the leaders name the starting revisions, so that later changes are kept.
        self.retain_history(map.id, positions.keys().copied());
        let asks_leaders = permit.is_some() && !matches!(request.start, WatchStart::Token(_));
        let token = match &request.start {
            WatchStart::Token(token) if permit.is_some() => Some(token.clone()),
            _ => None,
        };
        let watching = self.clone();
        // Do this inside the stream, so that a peer that is waiting for an election does not appear unreachable.
        let begun = async move {
            let start = if request.start == WatchStart::Now { Position::Now } else { Position::Begin };
            let at_leaders =
                |view: Arc<MetaView>| watching.at_leaders(lineage::all_at(&view, slots_of(&followed), &start));
            let positions = if asks_leaders { watching.router.with_partitions(at_leaders).await? } else { positions };
            let suspects = match token {
                Some(token) => watching.check_token(&map, &token, &positions).await?,
                None => None,
            };
            let mut watcher = Watcher::new(watching, map, followed, positions, request.resnapshot, permit);
            let first = (request.start == WatchStart::Now && !watcher.is_starting()).then(|| Ok(watcher.message()));
            Ok(futures::stream::iter(first).chain(resume::until_refuted(watcher.into_stream(), suspects)))
        };
        Ok(begun.try_flatten_stream().boxed())
    }

    async fn map(&self, name: &str) -> Result<MapDescriptor> {
        let known = || self.directory.view().map(name).cloned();
        if let Some(map) = known() {
            return Ok(map);
        }
        // Another peer may just have created the map.
        self.router.catch_up().await.map_err(|error| map_unknown_error(name, &error))?;
        known().ok_or_else(|| Error::new(Code::NoSuchMap, format!("there is no map {name:?}")))
    }

    /// The start position of each partition.
    async fn positions(&self, request: &WatchRequest, map: &MapDescriptor, slots: SlotRange) -> Result<Positions> {
        let view = self.directory.view();
        view.grid.as_ref().ok_or_else(not_ready)?;
        let token = match &request.start {
            WatchStart::Now => return Ok(lineage::all_at(&view, slots, &Position::Now)),
            WatchStart::Snapshot => return Ok(lineage::all_at(&view, slots, &Position::Begin)),
            WatchStart::Token(token) => token,
        };
        let bad = |what: String| Error::new(Code::InvalidToken, what).at(format!("map {:?}", map.name));
        if token.map != map.id {
            return Err(bad("the token belongs to another map, or to one that was dropped".to_owned()));
        } else if let Ok(positions) = lineage::resumed(&view, slots, token) {
            return Ok(positions);
        }
        // The token may name partitions that this peer has not heard of.
        self.router.catch_up().await.map_err(|error| Error { code: Code::NotReady, ..error })?;
        lineage::resumed(&self.directory.view(), slots, token).map_err(|partition| {
            bad(format!("the token belongs to a watch of other keys: it lacks partition {partition}"))
        })
    }
}

fn followed(request: &WatchRequest, map: &MapDescriptor) -> WatchTarget {
    let slot = match (map.affinity().as_ref().or(request.affinity.as_ref()), &request.keys) {
        (Some(affinity), _) => Some(slot_of(affinity)),
        (None, WatchKeys::Key(key)) => Some(slot_of(affinity_of(key))),
        (None, WatchKeys::All | WatchKeys::Prefix(_)) => None,
    };
    WatchTarget { map: map.id, keys: request.keys.clone(), slot }
}

/// The slots whose partitions a watch reads.
fn slots_of(followed: &WatchTarget) -> SlotRange {
    followed.slot.map_or(SlotRange::ALL, SlotRange::only)
}
