//! Maintains this peer's local copies of replicated maps and serves reads from them. Each copy is fed by an ordinary
//! watch that starts with a snapshot of the existing entries. This module never writes to a map.

use super::Watching;
use crate::cluster::directory::Directory;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{MapDescriptor, MapId, WatchRequest, WatchStart, WatchToken};
use keystead_partition::{CopyPool, MapCopies, MapCopy, Memory};
pub use keystead_wire::report::LocalEntry;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Backoff before a failed watch is restarted.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);
/// Backoff after a copy did not fit in memory. It is long because each attempt reads the whole map.
const FULL_BACKOFF: Duration = Duration::from_secs(10);

/// Maintains a node's local copies of replicated maps.
pub struct ReplicatedMaps {
    directory: Arc<Directory>,
    watching: Arc<Watching>,
    max_bytes: usize,
    pool: Arc<CopyPool>,
}

impl ReplicatedMaps {
    /// Creates the component; [`ReplicatedMaps::work`] fills the copies.
    pub fn new(directory: Arc<Directory>, watching: Arc<Watching>, memory: Arc<Memory>) -> Arc<Self> {
        let config = watching.config();
        let (max_bytes, per_node) = (config.replicated_map_bytes, config.replicated_bytes_per_node);
        Arc::new(ReplicatedMaps { directory, watching, max_bytes, pool: CopyPool::new(memory, per_node) })
    }

    /// Bytes of RAM used by all copies.
    pub fn bytes(&self) -> usize {
        self.pool.used()
    }

    fn copies(&self) -> &MapCopies {
        self.directory.copies()
    }

    /// Runs until the future is dropped.
    pub async fn work(&self) {
        let mut view = self.directory.watch_view();
        let mut feeding: FuturesUnordered<BoxFuture<'_, MapId>> = FuturesUnordered::new();
        let mut fed = BTreeSet::new();
        loop {
            let now = view.borrow_and_update().clone();
            for map in now.maps.values().map(|map| &map.row.descriptor) {
                if map.options.replicated && fed.insert(map.id) {
                    feeding.push(Box::pin(self.feed(map.clone())));
                }
            }
            tokio::select! {
                biased;
                changed = view.changed() => if changed.is_err() { return },
                Some(ended) = feeding.next(), if !feeding.is_empty() => {
                    fed.remove(&ended);
                }
            }
        }
    }

    /// Keeps one copy up to date until its map is dropped.
    async fn feed(&self, map: MapDescriptor) -> MapId {
        let copy = Arc::new(MapCopy::new(map.id, self.max_bytes, self.pool.clone()));
        self.copies().insert(&map.name, copy.clone());
        let mut token = None;
        while self.directory.view().map_by_id(map.id).is_some() {
            let mut pause = RETRY_BACKOFF;
            if let Err(error) = self.follow(&map, &copy, &mut token).await {
                tracing::debug!(map = map.name, %error, "restarting the watch that feeds the local copy of a replicated map");
                if error.code == Code::ReplicatedFull {
                    tracing::warn!(map = map.name, %error, "not enough memory for the local copy of a replicated map");
                    token = None;
                    pause = FULL_BACKOFF;
                }
            }
            clock::sleep(pause).await;
        }
        self.copies().remove(&map.name, map.id);
        map.id
    }

    async fn follow(&self, map: &MapDescriptor, copy: &MapCopy, token: &mut Option<WatchToken>) -> Result<()> {
        if token.is_none() {
            copy.begin();
        }
        let start = token.clone().map_or(WatchStart::Snapshot, WatchStart::Token);
        let request = WatchRequest { map: map.name.clone(), start, resnapshot: true, ..WatchRequest::default() };
        let mut messages = self.watching.watch_internal(request).await?;
        while let Some(message) = messages.next().await {
            let message = message?;
            let next_token = message.token.clone();
            copy.take(message)?;
            *token = Some(next_token);
        }
        Ok(())
    }

    /// Reads an entry from the local copy, once the copy has reached revision `at_least`.
    ///
    /// # Errors
    /// `NoSuchMap`; `NoLocalCopy` if the map is not replicated; `DeadlineExceeded` if the copy does not reach the
    /// revision in time; `ReplicatedFull` if it does not fit in memory.
    pub async fn get(&self, map: &str, key: &[u8], at_least: u64, at_most: Duration) -> Result<LocalEntry> {
        let until = Instant::now() + at_most;
        let copy = loop {
            if let Some(copy) = self.copies().get(map) {
                break copy;
            }
            match self.directory.view().map(map) {
                Some(known) if !known.options.replicated => {
                    let error = Error::new(Code::NoLocalCopy, format!("the map {map:?} is not replicated"));
                    return Err(error);
                }
                None if Instant::now() >= until => {
                    return Err(Error::new(Code::NoSuchMap, format!("there is no map {map:?}")));
                }
                _ if Instant::now() >= until => {
                    return Err(Error::new(Code::NoLocalCopy, format!("this peer has no local copy of {map:?} yet")));
                }
                _ => clock::sleep(Duration::from_millis(5)).await,
            }
        };
        let mut revision = copy.revision();
        let reached = revision.wait_for(|now| now.is_some_and(|now| now >= at_least));
        // A shutdown ends the watch that feeds the copy.
        let waited = tokio::select! {
            biased;
            waited = clock::timeout_at(until, reached) => waited.map(drop),
            () = self.watching.stop.cancelled() => {
                return Err(Error::new(Code::ShuttingDown, "this peer is shutting down"));
            }
        };
        if waited.is_err() {
            if let Some(trouble) = copy.trouble() {
                return Err(Error::new(Code::ReplicatedFull, trouble).at(format!("map {map:?}")));
            }
            let now = *copy.revision().borrow();
            let what = match now {
                Some(now) => format!("the local copy is at revision {now} and has not reached {at_least} yet"),
                None => "the local copy is still loading".to_owned(),
            };
            return Err(Error::new(Code::DeadlineExceeded, what).at(format!("map {map:?}")));
        }
        let (entry, revision) = copy.get(key)?;
        Ok(LocalEntry { entry, revision })
    }
}
