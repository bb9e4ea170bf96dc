//! Replaces the voters of a group: whether those that are wanted may take over, that they are marked as kept
//! before they do, and the change itself.
//!
//! In: a group that is led here, and who is to vote. Out: one joint change at a time, and only one that leaves
//! enough of them alive. Never decides who is to vote.

use super::{Reconciler, reason};
use crate::error::Result;
use crate::meta::{self, MemberIntent, MetaView, PlacementRow};
use crate::node::hosting::Hosted;
use crate::node::leading::{Leading, is_there};
use crate::planted::{Bug, planted};
use crate::raft::GroupStatus;
use crate::types::{GroupId, NodeId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

/// How long those that are to vote may take to answer before they are made the voters.
const HEAR: Duration = Duration::from_millis(500);

/// How the voters of a group stand to the wanted ones.
pub(super) enum Voters {
    /// The wanted ones are the committed voters.
    AsWanted,
    /// They are not, and cannot be yet.
    Waiting,
    /// They may be made the voters now.
    Changeable,
}

impl Reconciler {
    /// Whether this leader has marked the row as it is. The mark of a leader before it is not enough: that
    /// one may be about to take it back, and does not know that it leads no more.
    pub(super) fn has_marked(&self, view: &MetaView, group: GroupId, term: u64) -> bool {
        let marked = self.marked.lock().unwrap_or_else(PoisonError::into_inner).get(&group).copied();
        view.placement.get(&group).is_some_and(|placed| placed.row.switching && marked == Some((term, placed.revision)))
    }

    pub(super) async fn mark(&self, view: &MetaView, group: GroupId, term: u64) -> Result<()> {
        let change = match meta::switching(view, group, true)? {
            None => meta::switching_still(view, group)?,
            change => change,
        };
        self.facts.write(change.into_iter().collect()).await?;
        if let Some(placed) = self.directory.view().placement.get(&group).filter(|placed| placed.row.switching) {
            let mut marked = self.marked.lock().unwrap_or_else(PoisonError::into_inner);
            marked.insert(group, (term, placed.revision));
        }
        Ok(())
    }

    /// Whether the voters are the wanted ones, or may be replaced by them: those must have caught up.
    pub(super) async fn voters(
        &self,
        hosted: &Hosted,
        status: &GroupStatus,
        wanted: &BTreeSet<ReplicaId>,
    ) -> Result<Voters> {
        let present: BTreeSet<ReplicaId> = status.voters.keys().copied().collect();
        if *wanted == present && !status.joint {
            // The entry that names them may be on its way still.
            return Ok(if status.settled { Voters::AsWanted } else { Voters::Waiting });
        }
        let me = hosted.group.replica();
        let caught_up = |id: &ReplicaId| *id == me || status.has_caught_up(*id) || planted(Bug::PromoteEarly);
        let group = hosted.group.id();
        if wanted.is_empty() || !wanted.difference(&present).all(caught_up) {
            tracing::debug!(%group, ?present, ?wanted, "a change waits: a newcomer has not caught up");
            return Ok(Voters::Waiting);
        }
        if !self.is_safe(group, status, wanted, |_| true) {
            tracing::debug!(%group, ?present, ?wanted, "a change waits: too few of the voters would be alive");
            return Ok(Voters::Waiting);
        }
        let lives =
            |id: &ReplicaId| status.voters.get(id).is_some_and(|node| is_there(&self.directory, status, *id, *node));
        if !wanted.contains(&me) && present.intersection(wanted).any(lives) {
            // The leader is to go: one that stays takes over first, and goes on with the change. Where all that
            // stay are dead, nobody could, and this one makes the change itself.
            let next = Leading::of(&self.directory, hosted).successor().filter(|next| wanted.contains(next));
            if let Some(next) = next.filter(|next| caught_up(next) && self.hosting.flow.may_transfer_leadership()) {
                let why = self.directory.view().placement_of(group).map(reason);
                if hosted.group.transfer_leadership(next).await? {
                    tracing::info!(%group, next, why, "leadership is handed over: this replica is to go");
                }
            }
            return Ok(Voters::Waiting);
        }
        // Gossip says late that a peer has died, and a change that needs it is never undone.
        let heard = self.hosting.confirmer.hear_from(&hosted.group, wanted, HEAR).await;
        if !self.is_safe(group, status, wanted, |id| heard.contains(id)) {
            tracing::debug!(%group, ?present, ?wanted, ?heard, "a change waits: too few of the voters answer");
            return Ok(Voters::Waiting);
        }
        Ok(Voters::Changeable)
    }

    /// Replaces a partition's voters, if its row is still as it was when they were worked out.
    pub(super) async fn change_as_placed(
        &self,
        hosted: &Hosted,
        row: &PlacementRow,
        wanted: BTreeSet<ReplicaId>,
    ) -> Result<()> {
        // An old copy may show a mark that has been taken away: the newcomers may then be given up, and
        // destroyed, while they become voters.
        self.facts.catch_up().await?;
        if self.directory.view().placement_of(hosted.group.id()) != Some(row) {
            return Ok(());
        }
        // That took its time: who answered before may have died since.
        let status = hosted.group.status();
        match self.voters(hosted, &status, &wanted).await? {
            Voters::Changeable => self.change_voters(hosted, &status, wanted, false).await,
            _ => Ok(()),
        }
    }

    /// Replaces the voters by the wanted ones, in one joint change.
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
        self.changing().insert(group, status.term);
        let changed = hosted.group.change_voters(wanted, keep_old).await;
        // Only an answer says that nothing is on its way any more; a step that takes too long ends
        // without one.
        self.changing().remove(&group);
        changed
    }

    /// Whether this leader has asked for a change of voters in this term, and was not answered.
    pub(super) fn may_be_changing(&self, group: GroupId, status: &GroupStatus) -> bool {
        self.changing().get(&group) == Some(&status.term)
    }

    pub(super) fn changing(&self) -> MutexGuard<'_, BTreeMap<GroupId, u64>> {
        self.changing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a change of voters leaves no fewer of them alive than there are, and a majority of
    /// the new ones: unless a member is being removed for good, whose copy goes in any case. Of the new ones
    /// only those count that answer. Voters of the meta group may become fewer if as many of them may fail.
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
        let counts = |id: &&ReplicaId| known.get(id).is_some_and(|node| is_there(&self.directory, status, **id, *node));
        let stays = |node: &NodeId| view.member(*node).is_some_and(|row| row.intent != MemberIntent::Removing);
        let before = status.voters.iter().filter(|(id, node)| counts(id) && stays(node)).count();
        let after = wanted.iter().filter(counts).filter(|id| answers(id)).count();
        let enough = match group {
            GroupId::META => meta::spare_voters(after, wanted.len()) >= meta::spare_voters(before, status.voters.len()),
            _ => after >= before,
        };
        // In a joint change both sets count as voters; what was safe to begin is brought to its end.
        (status.joint || enough || planted(Bug::LeaveEarly)) && after > wanted.len() / 2
    }
}
