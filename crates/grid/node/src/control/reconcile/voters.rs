//! Replaces the voters of a group that this node leads: checks that the desired voters can take over, marks the
//! placement row so that they are kept, and makes the change.
//!
//! Only one joint change runs at a time, and only if it leaves enough voters alive. This module never chooses the
//! desired voters.

use super::{Reconciler, reason};
use crate::leadership::preference::{Leading, is_reachable};
use crate::replicas::hosting::Hosted;
use keystead_base::error::Result;
use keystead_base::planted::{Bug, planted};
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use keystead_meta::{self as meta, MemberIntent, MetaView, PlacementRow};
use keystead_raft::GroupStatus;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Timeout for the liveness check of the desired voters before the change.
const LIVENESS_TIMEOUT: Duration = Duration::from_millis(500);

/// How a group's voters compare with the desired ones.
pub(super) enum Voters {
    /// The desired voters are the committed voters.
    AsWanted,
    /// They differ, and cannot be changed yet.
    Waiting,
    /// They differ, and can be changed now.
    Changeable,
}

impl Reconciler {
    /// Whether this leader has marked the current revision of the row. A previous leader's mark is not enough: that
    /// leader may not know that it was deposed, and may be about to clear the mark.
    pub(super) fn has_marked(&self, view: &MetaView, group: GroupId, term: u64) -> bool {
        let marked = self.marked.lock().get(&group).copied();
        view.placement.get(&group).is_some_and(|placed| placed.row.switching && marked == Some((term, placed.revision)))
    }

    pub(super) async fn mark(&self, view: &MetaView, group: GroupId, term: u64) -> Result<()> {
        let change = match meta::switching(view, group, true)? {
            None => meta::switching_still(view, group)?,
            change => change,
        };
        self.meta_store.write(change.into_iter().collect()).await?;
        if let Some(placed) = self.directory.view().placement.get(&group).filter(|placed| placed.row.switching) {
            let mut marked = self.marked.lock();
            marked.insert(group, (term, placed.revision));
        }
        Ok(())
    }

    /// Checks whether the voters are the desired ones, or can be replaced by them. New voters must have caught up.
    pub(super) async fn voters(
        &self,
        hosted: &Hosted,
        status: &GroupStatus,
        wanted: &BTreeSet<ReplicaId>,
    ) -> Result<Voters> {
        let present: BTreeSet<ReplicaId> = status.voters.keys().copied().collect();
        if *wanted == present && !status.joint {
            // The membership entry that names them may not be committed yet.
            return Ok(if status.settled { Voters::AsWanted } else { Voters::Waiting });
        }
        let me = hosted.group.replica();
        let caught_up_in =
            |status: &GroupStatus, id: &ReplicaId| *id == me || status.has_caught_up(*id) || planted(Bug::PromoteEarly);
        let caught_up = |id: &ReplicaId| caught_up_in(status, id);
        let group = hosted.group.id();
        if wanted.is_empty() || !wanted.difference(&present).all(caught_up) {
            tracing::debug!(%group, ?present, ?wanted, "delaying a voter change: a new replica has not caught up");
            return Ok(Voters::Waiting);
        }
        if !self.is_safe(group, status, wanted, |_| true) {
            tracing::debug!(%group, ?present, ?wanted, "delaying a voter change: too few voters would be alive");
            return Ok(Voters::Waiting);
        }
        let is_live = |id: &ReplicaId| {
            status.voters.get(id).is_some_and(|node| is_reachable(&self.directory, status, *id, *node))
        };
        if !wanted.contains(&me) && present.intersection(wanted).any(is_live) {
            // The leader is leaving, so it first transfers leadership to a replica that stays, which continues the
            // change. If all staying replicas are dead, this leader makes the change itself.
            let next = Leading::of(&self.directory, hosted).successor().filter(|next| wanted.contains(next));
            if let Some(next) = next.filter(|next| caught_up(next)) {
                let why = self.directory.view().placement_of(group).map(reason);
                if hosted.group.transfer_leadership(next).await? {
                    tracing::info!(%group, next, why, "transferring leadership: this replica is leaving");
                }
            }
            return Ok(Voters::Waiting);
        }
        // Contact the voters directly: gossip detects a failure late, and a change that depends on a dead peer is never
        // rolled back.
        let responded = self.hosting.confirmer.hear_from(&hosted.group, wanted, LIVENESS_TIMEOUT).await;
        if !self.is_safe(group, status, wanted, |id| responded.contains(id)) {
            tracing::debug!(%group, ?present, ?wanted, ?responded, "delaying a voter change: too few voters respond");
            return Ok(Voters::Waiting);
        }
        // The log has grown during that wait, and a new replica may have fallen behind.
        let now = hosted.group.status();
        let keep_up = wanted.difference(&present).all(|id| caught_up_in(&now, id));
        Ok(if keep_up { Voters::Changeable } else { Voters::Waiting })
    }

    /// Replaces a partition's voters, provided that its placement row has not changed since they were computed.
    pub(super) async fn change_as_placed(
        &self,
        hosted: &Hosted,
        row: &PlacementRow,
        wanted: BTreeSet<ReplicaId>,
    ) -> Result<()> {
        // Stale metadata may show a mark that has been cleared. The new replicas could then be retired and destroyed
        // while they become voters.
        self.meta_store.catch_up().await?;
        if self.directory.view().placement_of(hosted.group.id()) != Some(row) {
            return Ok(());
        }
        // Check again: a voter that responded earlier may have failed in the meantime.
        let status = hosted.group.status();
        match self.voters(hosted, &status, &wanted).await? {
            Voters::Changeable => self.change_voters(hosted, &status, wanted, false).await,
            _ => Ok(()),
        }
    }

    /// Replaces the voters with the desired ones in one joint change.
    pub(super) async fn change_voters(
        &self,
        hosted: &Hosted,
        status: &GroupStatus,
        wanted: BTreeSet<ReplicaId>,
        keep_old: bool,
    ) -> Result<()> {
        let group = hosted.group.id();
        let why = self.directory.view().placement_of(group).map(reason);
        tracing::info!(%group, present = ?status.voters.keys(), ?wanted, why, "replacing voters");
        self.changing.lock().insert(group, status.term);
        let changed = hosted.group.change_voters(wanted, keep_old).await;
        // Only a response proves that the change is no longer in flight. A step that times out never gets here, so the
        // entry stays.
        self.changing.lock().remove(&group);
        changed
    }

    /// Whether this leader has proposed a voter change in this term and has not received a response.
    pub(super) fn may_be_changing(&self, group: GroupId, status: &GroupStatus) -> bool {
        self.changing.lock().get(&group) == Some(&status.term)
    }

    /// Whether a voter change is safe: a quorum of the new voters is alive, and the number of live voters does not
    /// drop. Members that are being removed are not counted, because their replicas go in any case. A new voter counts
    /// only if it responds. The meta group may lose voters as long as it tolerates as many failures as before.
    fn is_safe(
        &self,
        group: GroupId,
        status: &GroupStatus,
        wanted: &BTreeSet<ReplicaId>,
        answers: impl Fn(&ReplicaId) -> bool,
    ) -> bool {
        let view = self.directory.view();
        let known: BTreeMap<ReplicaId, NodeId> =
            status.voters.iter().chain(&status.learners).map(|(id, node)| (*id, *node)).collect();
        let counts =
            |id: &&ReplicaId| known.get(id).is_some_and(|node| is_reachable(&self.directory, status, **id, *node));
        let stays = |node: &NodeId| view.member(*node).is_some_and(|row| row.intent != MemberIntent::Removing);
        let before = status.voters.iter().filter(|(id, node)| counts(id) && stays(node)).count();
        let after = wanted.iter().filter(counts).filter(|id| answers(id)).count();
        let enough = match group {
            GroupId::META => meta::spare_voters(after, wanted.len()) >= meta::spare_voters(before, status.voters.len()),
            _ => after >= before,
        };
        // In a joint configuration both sets count as voters; a change that was safe to start is always completed.
        (status.joint || enough || planted(Bug::LeaveEarly)) && after > wanted.len() / 2
    }
}
