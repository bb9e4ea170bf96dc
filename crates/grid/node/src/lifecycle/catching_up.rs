//! Tracks, after a start, whether the local replicas have applied everything that was acknowledged earlier.
//!
//! The target of each replica is its leader's applied index, as reported after the start; one request per peer covers
//! all groups. While any replica lags, the peer is not ready, so that a rolling restart does not stop the next peer,
//! and no leadership is transferred back to it. Requests are never delayed: they go to the current leaders.

use crate::admin::status::Status;
use crate::cluster::directory::Directory;
use crate::replicas::hosting::Hosting;
use keystead_base::clock::{self, Instant};
use keystead_base::types::GroupId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Initial and maximum polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// After this time a lagging replica no longer blocks readiness: its group may have no quorum, or it may be receiving a
/// large snapshot.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Tracks the replicas of a peer that has just started.
pub(crate) struct CatchingUp {
    pub(crate) directory: Arc<Directory>,
    pub(crate) hosting: Arc<Hosting>,
    pub(crate) status: Arc<Status>,
}

impl CatchingUp {
    /// Runs until all replicas have caught up.
    pub(crate) async fn work(&self) {
        let mut view = self.directory.watch_view();
        if view.wait_for(|view| view.grid.is_some()).await.is_err() {
            return;
        }
        let me = self.directory.me();
        // The lagging groups, each with its target index once its leader has reported one.
        let held: Vec<GroupId> = self.directory.view().held_by(me).map(|(group, _)| group).collect();
        let mut lagging: BTreeMap<GroupId, Option<u64>> = held.into_iter().map(|group| (group, None)).collect();
        let (until, mut pause) = (Instant::now() + TIMEOUT, POLL_INTERVAL);
        while !lagging.is_empty() && Instant::now() < until {
            if lagging.values().any(Option::is_none) {
                let led = self.status.applied_by_leaders().await;
                for (group, goal) in lagging.iter_mut().filter(|(_, goal)| goal.is_none()) {
                    *goal = led.get(group).copied();
                }
            }
            lagging.retain(|group, goal| !self.has_reached(*group, *goal));
            self.directory.set_lagging(lagging.len());
            if !lagging.is_empty() {
                clock::sleep(pause).await;
                pause = (pause * 5 / 4).min(MAX_POLL_INTERVAL);
            }
        }
        if !lagging.is_empty() {
            tracing::warn!(groups = ?lagging.keys(), "these replicas have not caught up since the start");
        }
        self.directory.set_lagging(0);
    }

    fn has_reached(&self, group: GroupId, goal: Option<u64>) -> bool {
        match self.hosting.get(group) {
            Some(hosted) => goal.is_some_and(|goal| hosted.state.applied_now() >= goal),
            // A replica that has moved to another peer no longer counts as lagging.
            None => !self.directory.view().held_by(self.directory.me()).any(|(held, _)| held == group),
        }
    }
}
