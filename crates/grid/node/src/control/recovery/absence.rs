//! Tracks how long members have been unreachable, and detects local groups that appear to have lost their quorum
//! permanently. The result is a warning in the log and a message in this peer's status. Each peer measures
//! independently, from its own start. This module takes no action.

use crate::cluster::directory::Directory;
use crate::replicas::hosting::Hosting;
use keystead_base::clock::{self, Instant};
use keystead_base::types::{GroupId, NodeId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Tracks how long each member has been unreachable.
pub(crate) struct Absence {
    directory: Arc<Directory>,
    hosting: Arc<Hosting>,
    /// A peer that is unreachable for longer than this counts as lost.
    pub(super) lost_after: Duration,
    begun: Instant,
    seen: Mutex<BTreeMap<NodeId, Instant>>,
}

impl Absence {
    pub(crate) fn new(directory: Arc<Directory>, hosting: Arc<Hosting>, lost_after: Duration) -> Self {
        Absence { directory, hosting, lost_after, begun: Instant::now(), seen: Mutex::default() }
    }

    /// How long a node has been unreachable, as far as this node knows.
    pub(super) fn unreachable_for(&self, node: NodeId) -> Duration {
        if self.directory.is_alive(node) {
            return Duration::ZERO;
        }
        let seen = self.seen.lock().get(&node).copied();
        seen.unwrap_or(self.begun).elapsed()
    }

    pub(crate) fn forget(&self, node: NodeId) {
        self.seen.lock().remove(&node);
    }

    /// Polls periodically. Runs until the future is dropped.
    pub(crate) async fn watch(&self) {
        let mut tick = clock::interval(POLL_INTERVAL);
        loop {
            tick.tick().await;
            let now = Instant::now();
            {
                let mut seen = self.seen.lock();
                seen.extend(self.directory.live().keys().map(|node| (*node, now)));
            }
            let lost_quorum = self.lost_quorum();
            if self.directory.set_lost_quorum(lost_quorum.clone()) {
                match lost_quorum {
                    Some(what) => tracing::warn!("{what}"),
                    None => tracing::info!("every group on this peer has a quorum again, or may have one soon"),
                }
            }
        }
    }

    /// Describes the local groups that have no quorum without members that have long been unreachable.
    fn lost_quorum(&self) -> Option<String> {
        if self.directory.view().members.keys().all(|node| self.directory.is_alive(*node)) {
            return None;
        }
        let (mut meta, mut partitions, mut lost) = (false, 0, BTreeMap::new());
        for (group, hosted) in self.hosting.all() {
            let voters = hosted.group.status().voters;
            let unreachable = voters.values().copied().map(|node| (node, self.unreachable_for(node)));
            let unreachable: Vec<_> = unreachable.filter(|(_, unreachable)| *unreachable >= self.lost_after).collect();
            if voters.is_empty() || voters.len() - unreachable.len() > voters.len() / 2 {
                continue;
            }
            lost.extend(unreachable);
            match group {
                GroupId::META => meta = true,
                _ => partitions += 1,
            }
        }
        let what = match (meta, partitions) {
            (false, 0) => return None,
            (true, 0) => "the meta group has".to_owned(),
            (true, some) => format!("the meta group and {some} partitions on this peer have"),
            (false, some) => format!("{some} partitions on this peer have"),
        };
        let lost: Vec<String> = lost.keys().map(|node| self.directory.name_of(*node)).collect();
        Some(format!(
            "{what} no quorum: {} unreachable for a long time. Restart them; if their disks are permanently lost, \
             `keystead recover` shows what is left",
            match &lost[..] {
                [one] => format!("{one} has been"),
                all => format!("{} have been", all.join(", ")),
            }
        ))
    }
}
