//! Follows the changes of the databases, while a client of this peer caches keys or listens for expired ones.
//!
//! Each database has one watch, which resumes through failovers. Whenever a change may have been missed, the clients
//! are told to empty their caches.

use super::{DEADLINE, Peers};
use futures::StreamExt;
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{Op, RemovalCause, Request, WatchEvent, WatchKind, WatchRequest, redis};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A peer that cannot read from every partition for this long may be cut off from their changes.
const CUT_OFF: Duration = Duration::from_secs(2);
const RETRY_AFTER: Duration = Duration::from_millis(200);

impl Peers {
    /// The databases that have a map.
    pub(super) fn databases(&self) -> Vec<u8> {
        (0..redis::DATABASES).filter(|database| self.has_database(*database)).collect()
    }

    /// A user's map with the same name does not count.
    pub(super) fn has_database(&self, database: u8) -> bool {
        self.router.directory().view().map(&redis::map_of(database)).is_some_and(|map| map.is_redis_database())
    }

    /// Starts the watches that are needed and missing. Returns, for all, whether they are live.
    pub(super) fn start_watches(self: &Arc<Self>) -> Vec<watch::Receiver<bool>> {
        let mut followed = self.followed.lock();
        for database in if self.hub.needs_changes() { self.databases() } else { Vec::new() } {
            followed.entry(database).or_insert_with(|| {
                let (sender, is_live) = watch::channel(false);
                clock::spawn(self.clone().follow(database, sender));
                is_live
            });
        }
        followed.values().cloned().collect()
    }

    /// Returns once the hub gets every later change, if it needs them.
    pub(super) async fn follow_changes(self: &Arc<Self>) -> Result<()> {
        let watches = self.start_watches();
        let all_live = async {
            for mut is_live in watches {
                drop(is_live.wait_for(|is_live| *is_live).await);
            }
        };
        let late = |_| Error::new(Code::NotReady, "this peer cannot follow the changes of every partition");
        clock::timeout(DEADLINE, all_live).await.map_err(late)
    }

    /// Decides under the lock, so that [`Peers::start_watches`] never counts on a watch that ends.
    fn keeps_following(&self, database: u8) -> bool {
        let mut followed = self.followed.lock();
        let is_needed = self.hub.needs_changes() && self.has_database(database);
        if !is_needed {
            followed.remove(&database);
        }
        is_needed
    }

    async fn follow(self: Arc<Self>, database: u8, is_live: watch::Sender<bool>) {
        while let Err(error) = self.watch(database, &is_live).await {
            is_live.send_replace(false);
            self.hub.invalidate_all();
            if error.code == Code::ShuttingDown || !self.keeps_following(database) {
                return;
            }
            tracing::warn!(database, %error, "Redis clients may miss the expiry of keys; their caches are emptied");
            clock::sleep(RETRY_AFTER).await;
        }
    }

    /// Ends without an error when nobody needs the changes any longer.
    async fn watch(&self, database: u8, is_live: &watch::Sender<bool>) -> Result<()> {
        let request = WatchRequest { map: redis::map_of(database), ..WatchRequest::default() };
        let mut messages = self.watching.watch_internal(request).await?;
        while self.keeps_following(database) {
            let message = messages.next().await.ok_or_else(|| Error::internal("a watch has ended"))??;
            if !*is_live.borrow() {
                self.hub.invalidate_all();
                is_live.send_replace(true);
            }
            let change = |WatchEvent { key, kind, .. }| match kind {
                WatchKind::Removed(cause) if cause != RemovalCause::Deleted => (key, Some(cause.name())),
                _ => (key, None),
            };
            self.hub.changed(database, &Vec::from_iter(message.events.into_iter().map(change))).await;
        }
        Ok(())
    }

    /// A watch on a peer that is cut off sees no changes and no error.
    pub(super) async fn check_contact(&self) {
        if self.hub.is_tracking() {
            let size = Request::new(Op::Size { map: redis::MAP.to_owned(), slot: None }, CUT_OFF);
            if !matches!(clock::timeout(CUT_OFF, self.router.execute(size, 0)).await, Ok(Ok(_))) {
                self.hub.invalidate_all();
            }
        }
    }
}
