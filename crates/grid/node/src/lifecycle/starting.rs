//! Starts the replicas that the placement assigns to this node, several concurrently, and retires those that it no
//! longer lists. Damaged replicas are replaced under new ids. This module follows the cluster metadata and never
//! decides placement.

use super::node::Node;
use futures::StreamExt;
use keystead_base::clock;
use keystead_base::error::Code;
use keystead_base::types::{GroupId, ReplicaId};
use keystead_meta::MetaView;
use std::sync::Arc;
use std::time::Duration;

/// Polling interval while all replicas run. A replica may have stopped and failed to restart.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Backoff before a failed start or retirement is retried.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// A replica start in progress; aborted on drop.
struct Start(clock::JoinHandle<()>);

impl Drop for Start {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Start {
    async fn wait(mut self, group: GroupId, replica: ReplicaId) {
        if let Err(error) = (&mut self.0).await {
            tracing::error!(%group, replica, %error, "the task that starts a replica panicked or was aborted");
        }
    }
}

impl Node {
    /// Starts the replicas that the placement assigns to this node, and follows its changes.
    pub(crate) async fn start_replicas(self: Arc<Self>) {
        let mut view = self.directory.watch_view();
        loop {
            let now = view.borrow_and_update().clone();
            self.start_missing(&now).await;
            let formed = self.form_for_others(&now).await;
            let retired = self.retire_replicas(&now).await;
            let wanted = now.held_by(self.id()).all(|(group, _)| self.hosting.get(group).is_some());
            let pause = if wanted && retired && formed { POLL_INTERVAL } else { RETRY_BACKOFF };
            if let Ok(Err(_)) = clock::timeout(pause, view.changed()).await {
                return;
            }
        }
    }

    /// Starts the replicas that are not running yet, in group order and with bounded concurrency. Each start is a
    /// separate task, so that the starts use several CPUs.
    async fn start_missing(self: &Arc<Self>, now: &Arc<MetaView>) {
        let missing: Vec<_> =
            now.held_by(self.id()).filter(|(group, replica)| self.is_missing(*group, *replica)).collect();
        let start = |(group, replica)| {
            let (node, now) = (self.clone(), now.clone());
            let start = clock::spawn(async move { node.start_one(&now, group, replica).await });
            Start(start).wait(group, replica)
        };
        let max_concurrent = self.hosting.max_concurrent_changes();
        let mut starting = futures::stream::iter(missing).map(start).buffer_unordered(max_concurrent);
        while starting.next().await.is_some() {}
    }

    /// Initializes the local partitions whose first replica has not done so: its peer may have lost its disk, and the
    /// partition would otherwise never form. openraft's documentation on cluster formation allows initializing a group
    /// on several nodes with the same members. Returns whether all partitions are formed.
    async fn form_for_others(&self, now: &MetaView) -> bool {
        let mut all = true;
        for (group, replica) in now.held_by(self.id()).filter(|(group, _)| *group != GroupId::META) {
            // Only for the initial placement: a replacement replica never initializes a group.
            let Some(placed) = now.placement_of(group).filter(|row| !row.formed && row.version == 1) else { continue };
            all = false;
            let waits = placed.replicas.first().is_some_and(|(_, node)| self.directory.is_alive(*node));
            let Some(hosted) = self.hosting.get(group).filter(|hosted| !waits && hosted.group.replica() == replica)
            else {
                continue;
            };
            if let Err(error) = hosted.group.initialize(placed.replicas.iter().copied().collect()).await {
                tracing::error!(%group, %error, "could not initialize a partition on behalf of another peer");
            }
        }
        all
    }

    fn is_missing(&self, group: GroupId, replica: ReplicaId) -> bool {
        let running = self.hosting.get(group).map(|hosted| hosted.group.replica());
        let is_lost = self.recovery.damaged.contains(&(group, replica)) || self.directory.is_fenced(group, replica);
        running != Some(replica) && !is_lost
    }

    async fn start_one(&self, now: &MetaView, group: GroupId, replica: ReplicaId) {
        let placed = now.placement_of(group);
        if let Some(from) = placed.and_then(|row| row.founded_from) {
            let from = Some(from).filter(|from| *from > 0);
            // Do not handle damage by retiring the replica: it may be the last one.
            if let Err(error) = self.hosting.force_recover(group, from, replica).await {
                tracing::error!(%group, replica, %error, "could not force-recover a partition yet");
            }
            return;
        }
        match self.hosting.ensure(group, replica).await {
            Ok(hosted) => {
                let first = placed.and_then(|row| row.replicas.first()).map(|(id, _)| *id);
                // Only for the initial placement: a replacement replica never initializes a group.
                let is_first = placed.is_some_and(|row| !row.formed && row.version == 1);
                if group != GroupId::META && first == Some(replica) && is_first {
                    let members = now.replicas(group).iter().copied().collect();
                    if let Err(error) = hosted.group.initialize(members).await {
                        tracing::error!(%group, %error, "could not initialize a partition");
                    }
                }
            }
            Err(error) if matches!(error.code, Code::CorruptLog | Code::CorruptRow) => {
                tracing::warn!(%group, replica, %error, "a replica is damaged; it is replaced under a new id");
                self.replace(group, replica, &error).await;
            }
            Err(error) if error.code == Code::ShuttingDown => {
                tracing::debug!(%group, replica, %error, "replica not started")
            }
            Err(error) => tracing::error!(%group, replica, %error, "a replica could not be started"),
        }
    }

    /// Retires the replicas that the placement no longer lists; their groups have continued without them. Returns
    /// whether all were retired.
    async fn retire_replicas(&self, now: &MetaView) -> bool {
        let mut done = true;
        for (group, replica) in self.log.replicas() {
            if group == GroupId::META || !now.is_given_up(group, replica) {
                continue;
            }
            match self.hosting.retire(group, replica).await {
                Ok(()) => {
                    tracing::info!(%group, replica, "a replica has moved or its partition was replaced; deleting its local data")
                }
                Err(error) => {
                    tracing::warn!(%group, replica, %error, "could not remove a replica that has moved to another peer");
                    done = false;
                }
            }
        }
        done
    }
}
