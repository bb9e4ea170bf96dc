//! Members that hold no data. They have weight 0 and never vote. Each start is a new member, so those that have
//! stopped are removed without an operator. Pure.

use super::codec::Extra;
use super::keys::MetaKey;
use super::moves::Liveness;
use super::planner::RowChange;
use super::rows::{MemberIntent, MemberRow, RemovedRow};
use super::view::{MetaView, Versioned};
use keystead_base::error::Result;
use keystead_base::types::NodeId;
use std::cmp::Reverse;

/// The field that marks such a member's row, and its tombstone.
const MARK: &str = "no_data";
/// Of their tombstones, only the newest are kept.
const MAX_TOMBSTONES: usize = 1_024;

/// The extra fields of such a member's row.
pub fn mark() -> Extra {
    Extra::from_iter([(MARK.to_owned(), true.into())])
}

impl MemberRow {
    /// Whether it may hold replicas and vote.
    pub fn holds_data(&self) -> bool {
        !self.extra.contains_key(MARK)
    }
}

impl MetaView {
    /// The members that may hold replicas and vote.
    pub fn data_members(&self) -> impl Iterator<Item = &MemberRow> {
        self.members.values().map(|member| &member.row).filter(|row| row.holds_data())
    }

    /// The former members that held no data, as far as they are remembered.
    pub fn removed_without_data(&self) -> impl Iterator<Item = &Versioned<RemovedRow>> {
        self.removed.values().filter(|removed| removed.row.extra.contains_key(MARK))
    }

    /// The members without data that take work from others: those that are not drained or leaving.
    pub fn offered_without_data(&self) -> impl Iterator<Item = &MemberRow> {
        let rows = self.members.values().map(|member| &member.row);
        rows.filter(|row| !row.holds_data() && row.intent == MemberIntent::Active)
    }

    /// The members that hold no data.
    pub fn members_without_data(&self) -> impl Iterator<Item = NodeId> {
        self.members.values().filter(|member| !member.row.holds_data()).map(|member| member.row.node)
    }
}

/// Begins to remove those that are declared dead, or are unreachable while a newer, live member has their
/// address.
///
/// # Errors
/// `Internal` when a row cannot be encoded.
pub fn remove_stopped(view: &MetaView, liveness: &Liveness) -> Result<Vec<RowChange>> {
    let is_succeeded = |row: &MemberRow| {
        let mut alive = liveness.alive.iter().filter_map(|node| view.member(*node));
        !liveness.alive.contains(&row.node)
            && alive.any(|other| other.address == row.address && other.since > row.since)
    };
    let has_stopped = |row: &MemberRow| liveness.gone.contains(&row.node) || is_succeeded(row);
    let staying = view.members.values().filter(|member| member.row.intent != MemberIntent::Removing);
    let stopped = staying.filter(|member| !member.row.holds_data() && has_stopped(&member.row));
    stopped
        .map(|member| {
            let row = MemberRow { intent: MemberIntent::Removing, ..member.row.clone() };
            RowChange::of(&MetaKey::Member(row.node), Some(member.revision), &row)
        })
        .collect()
}

/// Deletes old tombstones, to make room for one more.
pub(super) fn forget_oldest(view: &MetaView) -> impl Iterator<Item = RowChange> {
    let mut marked = Vec::from_iter(view.removed_without_data());
    marked.sort_by_key(|removed| Reverse(removed.revision));
    let oldest = marked.into_iter().skip(MAX_TOMBSTONES - 1);
    oldest.map(|removed| RowChange::delete(&MetaKey::Removed(removed.row.node), removed.revision))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Rows, member};
    use crate::{TaskMark, intend, member_change, meta_voters, missing_learners, removed};
    use keystead_base::types::GroupId;
    use std::collections::BTreeSet;

    fn join(rows: &mut Rows, id: u64, address: &str) {
        let tasks = vec![TaskMark { name: "newer".to_owned(), version: 2, fingerprint: 0 }];
        let (name, address) = (format!("c{id}"), address.to_owned());
        let row = MemberRow { name, address, weight: 0, since: id, extra: mark(), tasks, ..member(id) };
        rows.write_all(&member_change(&rows.view(), &row).expect("encodes"));
        let known = rows.view().placement_of(GroupId::META).expect("a row").all().collect();
        rows.write_all(&missing_learners(&rows.view(), &known).expect("a grid").changes);
    }

    fn nodes(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn they_neither_vote_nor_take_over_nor_decide_who_leads() {
        let mut rows = Rows::founded(1);
        (1..=8).for_each(|id| join(&mut rows, id, &format!("c{id}:1")));
        let view = rows.view();
        let liveness = Liveness { alive: view.members.keys().copied().collect(), ..Liveness::default() };
        assert_eq!(meta_voters(&view, &liveness, &[1].into()), Ok(None));
        assert!(view.may_lead(view.member(NodeId(11)).expect("the founder"), |_| true));
        assert!(intend(&view, "n1", MemberIntent::Removing).is_err());
        assert!(intend(&view, "c1", MemberIntent::Removing).is_ok());
    }

    #[test]
    fn only_those_that_are_dead_or_succeeded_are_removed() {
        let mut rows = Rows::founded(3);
        for (id, address) in [(1, "a:1"), (2, "b:1"), (3, "b:1"), (4, "c:1"), (5, "d:1"), (6, "d:1")] {
            join(&mut rows, id, address);
        }
        // Gossip still takes 5 for alive, and has not found its successor yet.
        let liveness = Liveness { alive: nodes(&[11, 22, 3, 5]), gone: nodes(&[33, 1]), ..Liveness::default() };
        rows.write_all(&remove_stopped(&rows.view(), &liveness).expect("encodes"));
        assert_eq!(remove_stopped(&rows.view(), &liveness), Ok(Vec::new()));
        for _ in 0..3 {
            rows.write_all(&removed(&rows.view(), &nodes(&[11, 22, 33])).expect("a grid"));
        }
        assert_eq!(BTreeSet::from_iter(rows.view().removed.into_keys()), nodes(&[1, 2]));
    }

    #[test]
    fn their_tombstones_are_limited_and_others_stay() {
        let mut rows = Rows::founded(1);
        for id in 100..=100 + MAX_TOMBSTONES as u64 {
            let extra = if id == 100 { Extra::new() } else { mark() };
            let row = RemovedRow { node: NodeId(id), name: "old".to_owned(), extra };
            rows.write_all(&[RowChange::of(&MetaKey::Removed(row.node), None, &row).expect("encodes")]);
        }
        for id in [1, 2] {
            join(&mut rows, id, "a:1");
            rows.write_all(&intend(&rows.view(), &format!("c{id}"), MemberIntent::Removing).expect("a member").1);
            rows.write_all(&removed(&rows.view(), &nodes(&[11])).expect("a grid"));
        }
        let kept = rows.view().removed;
        assert_eq!(kept.len(), MAX_TOMBSTONES + 1);
        assert_eq!(
            [1, 2, 100, 101, 102, 103].map(|id| kept.contains_key(&NodeId(id))),
            [true, true, true, false, false, true]
        );
    }
}
