//! Chooses the meta group's voters: three members, or five in a large grid, spread over as many zones as possible.
//! Pure: computes the next change from the meta rows and member liveness.
//!
//! Every member replicates the meta group, so a change only promotes learners and demotes voters. Changes are made one
//! at a time, and none reduces the number of failures that the group tolerates.

use super::keys::MetaKey;
use super::moves::Liveness;
use super::planner::{RowChange, missing};
use super::rows::{MemberIntent, PlacementRow};
use super::view::{MetaView, Versioned};
use keystead_base::error::Result;
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use std::collections::BTreeSet;

/// Number of meta voters in a large grid.
pub const META_VOTERS_MAX: usize = 5;
/// Number of meta voters in a small grid, given enough members.
const FEW: usize = 3;
/// From this many members on, five vote. Five keep voting as long as five are available, so that joins and departures
/// near the threshold cause no churn.
const MANY_MEMBERS: usize = 7;

type Voter = (ReplicaId, NodeId);

/// How many more voters may fail before a group loses its quorum; negative if it already has. Every member replicates
/// the meta group, so this measures its safety better than the replica count.
pub fn spare_voters(alive: usize, voters: usize) -> isize {
    alive as isize - (voters / 2 + 1) as isize
}

/// The next change of the meta group's voters, given the committed ones.
///
/// # Errors
/// `NotReady` before bootstrap.
pub fn meta_voters(view: &MetaView, liveness: &Liveness, voters: &BTreeSet<ReplicaId>) -> Result<Option<RowChange>> {
    let key = MetaKey::Placement(GroupId::META);
    let Versioned { revision, row } = view.placement.get(&GroupId::META).ok_or_else(|| missing(&key))?;
    let electorate = Electorate { view, liveness, row, committed: voters };
    let Some(next) = electorate.next() else { return Ok(None) };
    // The previous change may not be committed yet: it may be reverted, but not extended.
    let unmade = |all: &[Voter]| all.iter().filter(|(id, _)| !voters.contains(id)).count();
    if unmade(&row.replicas) > 0 && unmade(&next) > unmade(&row.replicas) {
        return Ok(None);
    }
    let everybody = row.all().filter(|replica| !next.contains(replica)).collect();
    let changed = PlacementRow { version: row.version + 1, replicas: next, learners: everybody, ..row.clone() };
    RowChange::of(&key, Some(*revision), &changed).map(Some)
}

/// The current voters and the candidates.
struct Electorate<'a> {
    view: &'a MetaView,
    liveness: &'a Liveness,
    row: &'a PlacementRow,
    /// The committed voters; the row may list others whose promotion is pending.
    committed: &'a BTreeSet<ReplicaId>,
}

impl Electorate<'_> {
    /// The voters after the next change, if there is one to make.
    fn next(&self) -> Option<Vec<Voter>> {
        let voters = &self.row.replicas;
        let unfit: Vec<Voter> = voters.iter().copied().filter(|(_, node)| !self.may_vote(*node)).collect();
        // Replace pending voters first: replacing a committed voter would add a second pending one, which is not
        // allowed.
        if let Some(old) = unfit.iter().min_by_key(|(id, _)| self.committed.contains(id)) {
            return self.replaced(*old).or_else(|| self.without(&unfit));
        }
        self.more().or_else(|| self.spread())
    }

    /// Replaces a voter with another member.
    fn replaced(&self, old: Voter) -> Option<Vec<Voter>> {
        let others: Vec<Voter> = self.row.replicas.iter().copied().filter(|voter| *voter != old).collect();
        let new = self.candidate(&others)?;
        Some(self.row.replicas.iter().map(|voter| if *voter == old { new } else { *voter }).collect())
    }

    /// Handles unfit voters that have no replacement. One that is being removed is dropped anyway, as are two dead
    /// voters out of five. Three voters then remain rather than four, which tolerate no more failures.
    fn without(&self, unfit: &[Voter]) -> Option<Vec<Voter>> {
        let voters = &self.row.replicas;
        let goes = |voter: &Voter| self.is_leaving(voter.1) && !self.is_waited_for(voter.1);
        let gone = unfit.iter().filter(|voter| self.liveness.gone.contains(&voter.1)).count();
        let too_many_gone = voters.len() > FEW && gone > 1;
        let is_lost = |voter: &Voter| goes(voter) || (too_many_gone && self.liveness.gone.contains(&voter.1));
        let mut staying: Vec<Voter> = voters.iter().copied().filter(|voter| !is_lost(voter)).collect();
        if staying.len() == voters.len() || staying.is_empty() {
            return None;
        }
        if staying.len() == FEW + 1 {
            let spare = unfit.iter().copied().find(|voter| staying.contains(voter)).or(self.most_crowded(&staying))?;
            staying.retain(|voter| *voter != spare);
        }
        Some(staying)
    }

    /// Adds voters when the grid has grown, going directly from three to five since four are no better.
    fn more(&self) -> Option<Vec<Voter>> {
        let mut voters = self.row.replicas.clone();
        let members = self.view.members.keys().filter(|node| self.may_vote(**node)).count();
        let wanted = match voters.len() {
            few if few < FEW => few + 1,
            few if few < META_VOTERS_MAX && members >= MANY_MEMBERS => META_VOTERS_MAX,
            _ => return None,
        };
        while voters.len() < wanted {
            voters.push(self.candidate(&voters)?);
        }
        Some(voters)
    }

    /// Replaces a voter of the most crowded zone with a member whose zone has at least two voters fewer.
    fn spread(&self) -> Option<Vec<Voter>> {
        let voters = &self.row.replicas;
        let crowded = self.most_crowded(voters)?;
        let others: Vec<Voter> = voters.iter().copied().filter(|voter| *voter != crowded).collect();
        let new = self.candidate(&others)?;
        let in_zone = |node| self.in_zone(&others, node);
        (in_zone(new.1) < in_zone(crowded.1)).then(|| self.replaced(crowded)).flatten()
    }

    /// The best member to add to `voters`: alive, from the least represented zone, and with the oldest replica.
    fn candidate(&self, voters: &[Voter]) -> Option<Voter> {
        let is_fit = |(_, node): &Voter| self.liveness.alive.contains(node) && self.may_vote(*node);
        let others = self.row.all().filter(|replica| !self.row.replicas.contains(replica) && !voters.contains(replica));
        others.filter(is_fit).min_by_key(|(id, node)| (self.in_zone(voters, *node), *id))
    }

    /// The newest voter of the zone that has the most.
    fn most_crowded(&self, voters: &[Voter]) -> Option<Voter> {
        voters.iter().copied().max_by_key(|(id, node)| (self.in_zone(voters, *node), *id))
    }

    /// The number of voters in a node's zone. A node without a zone is its own zone.
    fn in_zone(&self, voters: &[Voter], node: NodeId) -> usize {
        let zone = |node| self.view.member(node).and_then(|row| row.zone.as_ref());
        voters
            .iter()
            .filter(|(_, other)| *other == node || (zone(node).is_some() && zone(*other) == zone(node)))
            .count()
    }

    fn may_vote(&self, node: NodeId) -> bool {
        let is_active =
            self.view.member(node).is_some_and(|row| row.intent == MemberIntent::Active && row.holds_data());
        // A replacement member takes over the vote immediately, because the next failure may come soon.
        let is_replaced = self.liveness.heir.is_some() && !self.liveness.alive.contains(&node);
        is_active && !is_replaced && !self.liveness.gone.contains(&node)
    }

    fn is_leaving(&self, node: NodeId) -> bool {
        self.view.member(node).is_none_or(|row| row.intent == MemberIntent::Removing)
    }

    /// Whether a live voter should stay until a temporarily unreachable member can replace it.
    fn is_waited_for(&self, voter: NodeId) -> bool {
        let votes = |node: &NodeId| self.row.replicas.iter().any(|(_, at)| at == node);
        let may_come = |node: &NodeId| !votes(node) && self.may_vote(*node);
        self.liveness.alive.contains(&voter) && self.view.members.keys().any(may_come)
    }
}

#[cfg(test)]
mod tests;
