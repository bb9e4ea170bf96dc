//! Pure rules for which replicas may park and when they must wake.
//!
//! A parked leader sends nothing, so the liveness of its node replaces its heartbeats: a follower trusts one node, in
//! one incarnation, leading one term. A parked replica must have all committed entries, because the leader would not
//! send it the missing ones.

use crate::cluster::wire::ParkRequest;
use keystead_base::types::{Incarnation, NodeId, ReplicaId};
use keystead_raft::{GroupStatus, Leadership};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The nodes that gossip considers alive, each with its current incarnation.
pub type LiveNodes = BTreeMap<NodeId, Incarnation>;

/// The assumption on which a replica stays parked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    /// Its leader is alive and has not restarted.
    Following {
        /// The leader's node.
        leader: NodeId,
        /// The leader's incarnation when it sent the park request.
        incarnation: Incarnation,
    },
    /// No node that may lack entries has appeared or returned.
    Leading {
        /// The other replicas' nodes.
        others: Vec<NodeId>,
        /// The nodes that were alive at the last check.
        seen: Arc<LiveNodes>,
    },
}

/// The decision for a parked replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParkDecision {
    /// It stays parked.
    StaysParked,
    /// Its leader may have failed and must be probed.
    Suspects,
    /// It wakes.
    Wakes,
}

impl Role {
    /// Re-checks the assumption against the live nodes.
    pub fn check(&mut self, now: &Arc<LiveNodes>) -> ParkDecision {
        match self {
            Role::Following { leader, incarnation } => match now.get(leader) {
                Some(live_incarnation) if live_incarnation == incarnation => ParkDecision::StaysParked,
                // A restarted replica leads nothing, so the term that this one follows is over.
                Some(_) => ParkDecision::Wakes,
                None => ParkDecision::Suspects,
            },
            Role::Leading { others, seen } => {
                let came = others
                    .iter()
                    .any(|node| now.get(node).is_some_and(|live_incarnation| seen.get(node) != Some(live_incarnation)));
                // Also record departures, so that a later return is noticed.
                *seen = now.clone();
                if came { ParkDecision::Wakes } else { ParkDecision::StaysParked }
            }
        }
    }
}

/// The replicas that must agree before this leader parks. `None` if it must not park: during a membership change, while
/// a live replica lacks entries, or without a quorum.
pub fn to_agree(
    status: &GroupStatus,
    me: ReplicaId,
    wanted: &BTreeSet<ReplicaId>,
    live_nodes: &LiveNodes,
) -> Option<Vec<(ReplicaId, NodeId)>> {
    let as_wanted = status.settled && status.learners.is_empty() && status.voters.keys().eq(wanted.iter());
    if !as_wanted || status.applied != status.last_log {
        return None;
    }
    let others = status.voters.iter().filter(|(id, node)| **id != me && live_nodes.contains_key(node));
    let others: Vec<(ReplicaId, NodeId)> = others.map(|(id, node)| (*id, *node)).collect();
    let whole = |(id, _): &(ReplicaId, NodeId)| status.matched.get(id).copied().flatten() == Some(status.last_log);
    ((others.len() + 1) * 2 > status.voters.len() && others.iter().all(whole)).then_some(others)
}

/// Whether a follower may park on request: it follows exactly that leader, in the leader's current incarnation, and has
/// applied the whole log.
pub fn may_follow(
    asked: &ParkRequest,
    from: (NodeId, Incarnation),
    leadership: &Leadership,
    status: &GroupStatus,
    live_nodes: &LiveNodes,
) -> bool {
    !leadership.is_me
        && leadership.term == asked.term
        && leadership.leader == Some((asked.leader, from.0))
        && live_nodes.get(&from.0) == Some(&from.1)
        && status.settled
        && status.last_log == asked.last
        && status.applied == asked.last
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_base::types::GroupId;

    fn live_nodes(of: &[(u128, u64)]) -> Arc<LiveNodes> {
        Arc::new(
            of.iter().map(|(node, live_incarnation)| (NodeId(*node as _), Incarnation(*live_incarnation))).collect(),
        )
    }

    fn status() -> GroupStatus {
        GroupStatus {
            last_log: 9,
            applied: 9,
            voters: (1..=3).map(|id| (id, NodeId(id as _))).collect(),
            matched: [(1, Some(9)), (2, Some(9)), (3, Some(9))].into(),
            settled: true,
            ..GroupStatus::default()
        }
    }

    #[test]
    fn a_follower_relies_on_one_incarnation_of_its_leaders_node() {
        let mut role = Role::Following { leader: NodeId(1), incarnation: Incarnation(4) };
        assert_eq!(role.check(&live_nodes(&[(1, 4), (2, 1)])), ParkDecision::StaysParked);
        assert_eq!(
            role.check(&live_nodes(&[(2, 1)])),
            ParkDecision::Suspects,
            "gossip may be wrong, so the leader is probed"
        );
        assert_eq!(role.check(&live_nodes(&[(1, 5)])), ParkDecision::Wakes, "a restarted process leads nothing");
    }

    #[test]
    fn a_leader_wakes_when_a_replicas_node_returns() {
        let role = |seen| Role::Leading { others: vec![NodeId(2), NodeId(3)], seen };
        let both = live_nodes(&[(1, 1), (2, 1), (3, 1)]);
        let mut leader = role(both.clone());
        assert_eq!(leader.check(&both), ParkDecision::StaysParked);
        assert_eq!(
            leader.check(&live_nodes(&[(1, 1), (2, 1)])),
            ParkDecision::StaysParked,
            "an unreachable node needs nothing"
        );
        assert_eq!(leader.check(&both), ParkDecision::Wakes, "the same incarnation, but it was unreachable");
        assert_eq!(
            role(both.clone()).check(&live_nodes(&[(1, 1), (2, 2), (3, 1)])),
            ParkDecision::Wakes,
            "a new incarnation"
        );
        assert_eq!(
            role(live_nodes(&[(1, 1)])).check(&live_nodes(&[(1, 1), (9, 1)])),
            ParkDecision::StaysParked,
            "it holds no replica"
        );
    }

    #[test]
    fn a_leader_parks_only_when_every_live_replica_is_up_to_date() {
        let wanted: BTreeSet<ReplicaId> = [1, 2, 3].into();
        let all = live_nodes(&[(1, 1), (2, 1), (3, 1)]);
        let agree = |status: &GroupStatus, live_nodes: &LiveNodes| {
            to_agree(status, 1, &wanted, live_nodes).map(|who| who.len())
        };
        assert_eq!(agree(&status(), &all), Some(2));
        let behind = GroupStatus { matched: [(2, Some(9)), (3, Some(8))].into(), ..status() };
        assert_eq!(agree(&behind, &all), None, "a live replica lacks an entry");
        assert_eq!(agree(&behind, &live_nodes(&[(1, 1), (2, 1)])), Some(1), "the dead replica catches up later");
        assert_eq!(agree(&status(), &live_nodes(&[(1, 1)])), None, "no quorum");
        assert_eq!(agree(&GroupStatus { applied: 8, ..status() }, &all), None);
        assert_eq!(agree(&GroupStatus { settled: false, ..status() }, &all), None);
        assert_eq!(agree(&GroupStatus { learners: [(4, NodeId(4))].into(), ..status() }, &all), None);
        assert_eq!(to_agree(&status(), 1, &[1, 2, 4].into(), &all), None, "the placement names other replicas");
    }

    #[test]
    fn a_follower_parks_only_for_its_current_leader() {
        let asked = ParkRequest { group: GroupId(1), replica: 2, term: 5, leader: 1, last: 9 };
        let knows = Leadership { term: 5, leader: Some((1, NodeId(1))), is_me: false };
        let all = live_nodes(&[(1, 3), (2, 1)]);
        let may = |asked: &ParkRequest, live_incarnation, knows: &Leadership, status: &GroupStatus| {
            may_follow(asked, (NodeId(1), Incarnation(live_incarnation)), knows, status, &all)
        };
        assert!(may(&asked, 3, &knows, &status()));
        assert!(!may(&asked, 2, &knows, &status()), "an earlier incarnation of the leader's node");
        assert!(!may(&asked, 4, &knows, &status()), "gossip does not know this incarnation yet");
        assert!(!may(&ParkRequest { term: 4, ..asked.clone() }, 3, &knows, &status()));
        assert!(!may(&ParkRequest { leader: 3, ..asked.clone() }, 3, &knows, &status()));
        assert!(!may(&ParkRequest { last: 10, ..asked.clone() }, 3, &knows, &status()), "an entry is missing");
        assert!(!may(&asked, 3, &knows, &GroupStatus { applied: 8, ..status() }), "not known to be committed");
        assert!(!may(&asked, 3, &Leadership { leader: None, ..knows }, &status()));
    }
}
