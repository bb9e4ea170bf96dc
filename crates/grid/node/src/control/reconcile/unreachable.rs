//! Moves whose new replica does not answer the partition's leader.
//!
//! The meta leader abandons a move when the new replica's peer is down, but it cannot see a broken link between two
//! other peers. So the partition's leader abandons the move itself. If the same peer is unreachable again on the next
//! attempt, it transfers leadership instead, because another voter may reach that peer.

use super::Reconciler;
use crate::leadership::preference::Leading;
use crate::replicas::hosting::Hosted;
use keystead_base::clock::Instant;
use keystead_base::error::Result;
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use keystead_meta::{self as meta, MetaView};
use keystead_raft::GroupStatus;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// How long a silent replica may take to answer a direct probe.
const PROBE: Duration = Duration::from_secs(2);

/// Unresponsive new replicas, as seen by the leaders on this node. At most one entry per group in each map.
#[derive(Default)]
pub struct SilentLearners(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// The term and the silent replica, and when its silence was first seen.
    since: BTreeMap<GroupId, ((u64, ReplicaId), Instant)>,
    /// The peer because of which the group's last move was abandoned here.
    abandoned: BTreeMap<GroupId, NodeId>,
}

impl SilentLearners {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock()
    }

    /// For how long a replica has been silent in this term.
    fn silence(&self, group: GroupId, term: u64, replica: ReplicaId) -> Duration {
        let (mut known, first) = (self.known(), ((term, replica), Instant::now()));
        let entry = known.since.entry(group).or_insert(first);
        if entry.0 != first.0 {
            *entry = first;
        }
        entry.1.elapsed()
    }

    fn reset(&self, group: GroupId) {
        self.known().since.remove(&group);
    }
}

impl Reconciler {
    /// Ends the wait for a new replica that has been silent for too long.
    pub(super) async fn check_learners(&self, hosted: &Hosted, view: &MetaView, status: &GroupStatus) -> Result<()> {
        let group = hosted.group.id();
        let learners = view.placement_of(group).into_iter().flat_map(|row| row.learners.iter().copied());
        let mut silent = learners.filter(|(id, _)| status.learners.contains_key(id) && !status.hears(*id));
        let Some((replica, node)) = silent.next() else {
            self.silent.reset(group);
            return Ok(());
        };
        if self.silent.silence(group, status.term, replica) < self.movement.config.abandon_after {
            return Ok(());
        }
        // A replica that installs a large snapshot misses heartbeats, but its peer answers this.
        let asked = BTreeSet::from([replica]);
        if self.hosting.confirmer.hear_from(&hosted.group, &asked, PROBE).await.contains(&replica) {
            self.silent.reset(group);
            return Ok(());
        }
        // A leader that is isolated or deposed receives no responses, which says nothing about the new replica.
        self.hosting.confirmer.confirm(&hosted.group).await?;
        let peer = self.directory.name_of(node);
        let is_repeated = self.silent.known().abandoned.remove(&group) == Some(node);
        if is_repeated && let Some(next) = Leading::of(&self.directory, hosted).successor() {
            tracing::warn!(%group, peer, next, "leadership is transferred: the new replica's peer is unreachable from here");
            self.silent.reset(group);
            return hosted.group.transfer_leadership(next).await.map(drop);
        }
        let Some(change) = meta::abandon_move(view, group)? else { return Ok(()) };
        self.meta_store.write(vec![change]).await?;
        self.silent.reset(group);
        self.silent.known().abandoned.insert(group, node);
        self.movement.stats.abandoned.fetch_add(1, Relaxed);
        tracing::warn!(%group, peer, "a move is abandoned: the new replica's peer is unreachable from the leader");
        Ok(())
    }
}
