//! Chooses the target of a leadership transfer, based on the placement, the peers' registered tasks, gossip liveness
//! and replication progress. This module never performs a transfer and never changes membership.

use crate::cluster::directory::Directory;
use crate::replicas::hosting::Hosted;
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use keystead_raft::GroupStatus;

/// On the leader: whether gossip considers a replica's node alive, or the replica has responded recently. The second
/// test matters where UDP is blocked but TCP is not.
pub fn is_reachable(directory: &Directory, status: &GroupStatus, replica: ReplicaId, node: NodeId) -> bool {
    directory.is_alive(node) || status.hears(replica)
}

/// Evaluates the leadership of one group that this node leads.
pub struct Leading<'a> {
    directory: &'a Directory,
    hosted: &'a Hosted,
    status: GroupStatus,
}

impl<'a> Leading<'a> {
    /// Captures the group's current status.
    pub fn of(directory: &'a Directory, hosted: &'a Hosted) -> Self {
        Leading { directory, hosted, status: hosted.group.status() }
    }

    /// Whether a peer has registered all user code that this group's leader must run.
    fn has_tasks(&self, node: NodeId) -> bool {
        let view = self.directory.view();
        let may_lead = |member| view.may_lead(member, |node| self.directory.counts(node));
        self.hosted.group.id() == GroupId::META || view.member(node).is_none_or(may_lead)
    }

    /// Whether another replica could take over now.
    fn is_fit(&self, replica: ReplicaId) -> bool {
        let node = self.status.voters.get(&replica);
        self.status.has_caught_up(replica)
            && node.is_some_and(|node| is_reachable(self.directory, &self.status, replica, *node))
    }

    /// The other voters of the target placement, in order of preference.
    fn others(&self) -> Vec<(ReplicaId, NodeId)> {
        let view = self.directory.view();
        let target = view.placement_of(self.hosted.group.id()).map(|row| row.target()).unwrap_or_default();
        target.into_iter().filter(|(id, _)| *id != self.hosted.group.replica()).collect()
    }

    /// A better leader than this replica, even though this one can lead: the preferred replica or, if this peer lacks a
    /// task, a replica whose peer has it. `None` if this replica is the best choice.
    pub fn better(&self) -> Option<(ReplicaId, NodeId)> {
        // During a membership change, a new replica may not know yet that it is a voter and would not campaign. A
        // leader that has started a transfer proposes nothing, so the change could not finish either.
        if !self.status.settled {
            return None;
        }
        let me = self.hosted.group.replica();
        let view = self.directory.view();
        let row = view.placement_of(self.hosted.group.id())?;
        // A new leader would restart the snapshot transfer.
        let copies = row.learners.iter().any(|(id, _)| self.status.learners.contains_key(id));
        if copies && self.has_tasks(self.directory.me()) {
            return None;
        }
        let preferred = row.target().first().copied()?;
        let fit = |(id, node): &(ReplicaId, NodeId)| self.is_fit(*id) && self.has_tasks(*node);
        if preferred.0 != me && fit(&preferred) {
            return Some(preferred);
        }
        if self.has_tasks(self.directory.me()) {
            return None;
        }
        self.others().into_iter().find(|replica| fit(replica))
    }

    /// The replicas that could take over at once, in order of preference.
    pub fn alternatives(&self) -> Vec<(ReplicaId, NodeId)> {
        let may_lead = |(id, node): &(ReplicaId, NodeId)| self.is_fit(*id) && self.has_tasks(*node);
        self.others().into_iter().filter(|replica| self.status.settled && may_lead(replica)).collect()
    }

    /// Whether this peer lacks a task that another replica's peer has registered.
    pub fn lacks_tasks(&self) -> bool {
        !self.has_tasks(self.directory.me())
    }

    /// The replica to take over when this one must step down; `None` if no live voter can.
    pub fn successor(&self) -> Option<ReplicaId> {
        let staying: Vec<ReplicaId> = self.others().iter().map(|(id, _)| *id).collect();
        let me = self.hosted.group.replica();
        let others = self
            .status
            .voters
            .iter()
            .filter(|(id, node)| **id != me && is_reachable(self.directory, &self.status, **id, **node));
        let candidate = |(id, node): (&ReplicaId, &NodeId)| Candidate {
            replica: *id,
            stays: staying.contains(id),
            has_tasks: self.has_tasks(*node),
            matched: self.status.matched.get(id).copied().flatten(),
        };
        best(others.map(candidate).collect(), &self.status)
    }
}

/// A live voter that might take over.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Candidate {
    replica: ReplicaId,
    /// It is part of the target placement.
    stays: bool,
    /// Its peer has registered all user code that the group's leader must run.
    has_tasks: bool,
    /// The highest log index that it has acknowledged to this leader.
    matched: Option<u64>,
}

/// Picks the best successor. Among caught-up replicas, it prefers one that stays, then one that has the tasks. If none
/// has caught up, it picks the most advanced, because the group is unavailable while the successor catches up. During a
/// membership change, it excludes replicas that may not know yet that they are voters, since they would not campaign.
fn best(mut candidates: Vec<Candidate>, status: &GroupStatus) -> Option<ReplicaId> {
    candidates.retain(|candidate| status.settled || candidate.matched >= Some(status.members_at));
    let worth = |candidate: &Candidate| {
        let caught_up = status.is_close(candidate.matched);
        (caught_up, caught_up && candidate.stays, caught_up && candidate.has_tasks, candidate.matched)
    };
    candidates.into_iter().max_by_key(worth).map(|best| best.replica)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidate(replica: ReplicaId, stays: bool, has_tasks: bool, matched: u64) -> Candidate {
        Candidate { replica, stays, has_tasks, matched: Some(matched) }
    }

    #[test]
    fn a_lagging_replica_takes_over_only_if_none_has_caught_up() {
        let best = |candidates, last_log| {
            super::best(candidates, &GroupStatus { last_log, settled: true, ..GroupStatus::default() })
        };
        let lagging = candidate(1, true, true, 10);
        let close = candidate(2, false, false, 990);
        let other = candidate(3, true, false, 980);
        assert_eq!(best(vec![lagging.clone(), close.clone()], 1000), Some(2));
        assert_eq!(best(vec![lagging.clone(), close.clone(), other.clone()], 1000), Some(3), "one that stays");
        assert_eq!(best(vec![candidate(4, true, true, 970), other.clone()], 1000), Some(4), "one with the tasks");
        assert_eq!(best(vec![lagging, close], 5000), Some(2), "the most advanced");
        assert_eq!(best(Vec::new(), 5000), None);
        // However short the log is, a replica that has acknowledged nothing has not caught up.
        let silent = Candidate { matched: None, ..candidate(5, true, true, 0) };
        assert_eq!(best(vec![silent, candidate(6, false, false, 3)], 20), Some(6));
    }

    #[test]
    fn during_a_membership_change_only_a_replica_that_has_it_takes_over() {
        let changing = GroupStatus { last_log: 1000, members_at: 995, settled: false, ..GroupStatus::default() };
        let (new_replica, old) = (candidate(4, true, true, 994), candidate(2, false, true, 995));
        assert_eq!(best(vec![new_replica.clone(), old.clone()], &changing), Some(2));
        assert_eq!(best(vec![new_replica.clone()], &changing), None, "the caller retries soon");
        let settled = GroupStatus { settled: true, ..changing };
        assert_eq!(best(vec![new_replica, old], &settled), Some(4));
    }
}
