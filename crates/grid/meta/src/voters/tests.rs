//! Tests of the meta group's voters as members join, leave and die.

use super::super::member_change;
use super::super::members::intend;
use super::super::rows::MemberRow;
use super::super::testing::{Rows, member};
use super::*;
use proptest::prelude::*;
use std::collections::BTreeMap;

/// A bootstrapped grid with its member liveness.
struct Grid {
    rows: Rows,
    liveness: Liveness,
}

impl Grid {
    /// Bootstraps one peer per entry of `zones`; `""` means no zone.
    fn of(zones: &[&str]) -> Grid {
        let mut grid = Grid { rows: Rows::founded(zones.len() as u64), liveness: Liveness::default() };
        grid.liveness.alive = grid.rows.view().members.keys().copied().collect();
        let founders: Vec<NodeId> = grid.liveness.alive.iter().copied().collect();
        founders.into_iter().zip(zones).for_each(|(node, zone)| grid.write_member(node.0, zone));
        grid
    }

    fn write_member(&mut self, id: u64, zone: &str) {
        let view = self.rows.view();
        let incarnation = view.member(NodeId(id)).map_or(0, |row| row.incarnation.0) + 1;
        let zone = (!zone.is_empty()).then(|| zone.to_owned());
        let incarnation = keystead_base::types::Incarnation(incarnation);
        let row = MemberRow { zone, name: format!("m{id}"), incarnation, ..member(id) };
        self.rows.write_all(&member_change(&view, &row).expect("encodes"));
    }

    /// Adds a member as a learner of the meta group.
    fn join(&mut self, id: u64, zone: &str) {
        self.write_member(id, zone);
        self.liveness.alive.insert(NodeId(id));
        let view = self.rows.view();
        let known = view.placement_of(GroupId::META).expect("a row").all().collect();
        let learners = super::super::missing_learners(&view, &known).expect("a grid");
        self.rows.write_all(&learners.changes);
    }

    fn go(&mut self, id: u64, intent: MemberIntent) {
        let (_, changes) = intend(&self.rows.view(), &NodeId(id).to_string(), intent).expect("a member");
        self.rows.write_all(&changes);
    }

    fn die(&mut self, id: u64) {
        self.liveness.alive.remove(&NodeId(id));
        self.liveness.gone.insert(NodeId(id));
    }

    fn voters(&self) -> Vec<Voter> {
        self.rows.view().replicas(GroupId::META).to_vec()
    }

    fn nodes(&self) -> Vec<u64> {
        let mut nodes: Vec<u64> = self.voters().into_iter().map(|(_, node)| node.0).collect();
        nodes.sort_unstable();
        nodes
    }

    /// Makes and commits one change; returns whether there was one.
    fn step(&mut self) -> bool {
        let committed = self.voters().into_iter().map(|(id, _)| id).collect();
        let change = meta_voters(&self.rows.view(), &self.liveness, &committed).expect("a grid");
        let before = self.voters();
        self.rows.write_all(change.as_slice());
        let spare = |voters: &[Voter]| {
            let counts = |node: &NodeId| {
                let leaves = self.rows.view().member(*node).is_none_or(|row| row.intent == MemberIntent::Removing);
                self.liveness.alive.contains(node) && !leaves
            };
            spare_voters(voters.iter().filter(|(_, node)| counts(node)).count(), voters.len())
        };
        assert!(spare(&self.voters()) >= spare(&before), "{before:?} became {:?}", self.voters());
        change.is_some()
    }

    /// How many changes it takes until there are no more.
    fn settle(&mut self) -> usize {
        (0..100).find(|_| !self.step()).expect("an end")
    }

    fn zones(&self) -> Vec<usize> {
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        for (_, node) in self.voters() {
            let zone = self.rows.view().member(node).and_then(|row| row.zone.clone());
            *counts.entry(zone.unwrap_or_else(|| node.to_string())).or_default() += 1;
        }
        let mut counts: Vec<usize> = counts.into_values().collect();
        counts.sort_unstable();
        counts
    }
}

#[test]
fn a_replacement_for_an_unreachable_voter_votes_immediately() {
    let mut grid = Grid::of(&["", "", ""]);
    grid.join(44, "");
    grid.liveness.alive.remove(&NodeId(22));
    assert!(!grid.step(), "it is waited for");
    grid.liveness.heir = Some(NodeId(44));
    assert!(grid.step());
    assert_eq!(grid.nodes(), [11, 33, 44]);
    assert!(!grid.step());
}

#[test]
fn five_vote_from_seven_members_on_and_as_long_as_there_are_five() {
    let mut grid = Grid::of(&["", "", ""]);
    for id in 101..=103 {
        grid.join(id, "");
        assert_eq!((grid.settle(), grid.voters().len()), (0, 3));
    }
    grid.join(104, "");
    assert_eq!((grid.settle(), grid.nodes()), (1, vec![11, 22, 33, 101, 102]), "not four on the way");
    for (id, changes) in [(103, 0), (101, 1)] {
        grid.go(id, MemberIntent::Removing);
        assert_eq!((grid.settle(), grid.voters().len()), (changes, 5));
    }
    grid.go(22, MemberIntent::Removing);
    assert_eq!((grid.settle(), grid.voters().len()), (1, 3), "four tolerate no more failures than three");
}

#[test]
fn of_five_voters_three_are_left_when_two_are_gone() {
    let mut grid = Grid::of(&["", "", ""]);
    (101..=104).for_each(|id| grid.join(id, ""));
    grid.settle();
    [103, 104].into_iter().for_each(|id| grid.go(id, MemberIntent::Draining));
    grid.die(22);
    assert_eq!((grid.settle(), grid.voters().len()), (0, 5), "it may come back");
    grid.die(101);
    assert_eq!((grid.settle(), grid.nodes()), (1, vec![11, 33, 102]));
}

#[test]
fn a_voter_that_is_gone_is_replaced_by_a_member_of_a_zone_that_has_none() {
    let mut grid = Grid::of(&["a", "b", "c"]);
    [(101, "a"), (102, "b"), (103, "c")].into_iter().for_each(|(id, zone)| grid.join(id, zone));
    grid.die(33);
    assert_eq!((grid.settle(), grid.nodes()), (1, vec![11, 22, 103]));
    grid.die(103);
    assert_eq!((grid.settle(), grid.nodes()), (1, vec![11, 22, 101]), "there is no other zone");
}

#[test]
fn voters_spread_over_zones_that_come_later() {
    let mut grid = Grid::of(&["a", "a", "a"]);
    grid.join(101, "a");
    assert_eq!(grid.settle(), 0);
    grid.join(102, "b");
    assert_eq!((grid.settle(), grid.zones()), (1, vec![1, 2]));
    grid.join(103, "c");
    assert_eq!((grid.settle(), grid.zones()), (1, vec![1, 1, 1]));
    grid.join(104, "d");
    assert_eq!((grid.settle(), grid.zones()), (1, vec![1, 1, 1, 2]), "five now, and four zones");
}

#[test]
fn a_change_waits_for_the_previous_one_but_not_for_a_dead_pending_voter() {
    let mut grid = Grid::of(&["", "", ""]);
    (101..=104).for_each(|id| grid.join(id, ""));
    let committed: BTreeSet<ReplicaId> = grid.voters().into_iter().map(|(id, _)| id).collect();
    let next = |grid: &Grid| meta_voters(&grid.rows.view(), &grid.liveness, &committed).expect("a grid");
    grid.rows.write_all(next(&grid).as_slice());
    assert_eq!(grid.voters().len(), 5);
    grid.die(11);
    assert_eq!(next(&grid), None, "two promotions are already pending");
    grid.liveness.gone.clear();
    grid.die(101);
    grid.rows.write_all(next(&grid).as_slice());
    assert_eq!(grid.nodes(), [11, 22, 33, 102, 103]);
}

#[test]
fn a_dead_pending_voter_does_not_block_replacing_a_lost_voter() {
    let mut grid = Grid::of(&["", "", ""]);
    (101..=103).for_each(|id| grid.join(id, ""));
    let mut committed: BTreeSet<ReplicaId> = grid.voters().into_iter().map(|(id, _)| id).collect();
    grid.die(33);
    let next = |grid: &Grid, committed: &BTreeSet<ReplicaId>| {
        meta_voters(&grid.rows.view(), &grid.liveness, committed).expect("a grid")
    };
    grid.rows.write_all(next(&grid, &committed).as_slice());
    assert_eq!(grid.nodes(), [11, 22, 101]);
    // 101 dies before it becomes a voter, together with a committed voter.
    [22, 101].into_iter().for_each(|id| grid.die(id));
    grid.rows.write_all(next(&grid, &committed).as_slice());
    assert_eq!(grid.nodes(), [11, 22, 102]);
    committed = grid.voters().into_iter().map(|(id, _)| id).collect();
    grid.rows.write_all(next(&grid, &committed).as_slice());
    assert_eq!(grid.nodes(), [11, 102, 103]);
}

#[derive(Clone, Debug)]
enum Event {
    Join(u8),
    Die(usize),
    Return(usize),
    Go(usize, bool),
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let one = prop_oneof![
        (0u8..4).prop_map(Event::Join),
        (0u8..4).prop_map(Event::Join),
        (0usize..12).prop_map(Event::Die),
        (0usize..12).prop_map(Event::Return),
        (0usize..12, any::<bool>()).prop_map(|(at, drain)| Event::Go(at, drain)),
    ];
    prop::collection::vec(one, 0..40)
}

proptest! {
    /// No change reduces fault tolerance (checked at each step). Once stable, there are three or five voters, given
    /// enough members, spread over the zones.
    #[test]
    fn voters_are_as_many_and_as_far_apart_as_can_be(founders in 1usize..=3, events in events()) {
        let mut grid = Grid::of(&["", "a", "a"][..founders]);
        for (at, event) in events.into_iter().enumerate() {
            let members: Vec<NodeId> = grid.rows.view().members.keys().copied().collect();
            let pick = |index: usize| members[index % members.len()].0;
            match event {
                Event::Join(zone) => grid.join(1000 + at as u64, ["", "a", "b", "c"][usize::from(zone)]),
                Event::Die(index) => grid.die(pick(index)),
                Event::Return(index) => {
                    grid.liveness.gone.remove(&NodeId(pick(index)));
                    grid.liveness.alive.insert(NodeId(pick(index)));
                }
                Event::Go(index, drain) => {
                    let intent = if drain { MemberIntent::Draining } else { MemberIntent::Removing };
                    if let Ok((_, changes)) = intend(&grid.rows.view(), &NodeId(pick(index)).to_string(), intent) {
                        grid.rows.write_all(&changes);
                    }
                }
            }
            grid.step();
        }
        grid.liveness = Liveness { alive: grid.rows.view().members.keys().copied().collect(), ..Liveness::default() };
        grid.settle();
        let view = grid.rows.view();
        let fit: Vec<&MemberRow> = view.members.values().map(|m| &m.row).filter(|m| m.intent == MemberIntent::Active).collect();
        let count = grid.voters().len();
        prop_assert!(count >= fit.len().min(3) && [1, 2, 3, 5].contains(&count), "{} voters of {}", count, fit.len());
        prop_assert!(fit.len() < MANY_MEMBERS || count == 5);
        if fit.len() >= count {
            prop_assert!(grid.voters().iter().all(|(_, node)| fit.iter().any(|member| member.node == *node)));
            let zones: BTreeSet<String> = fit.iter().map(|m| m.zone.clone().unwrap_or_else(|| m.node.to_string())).collect();
            prop_assert_eq!(grid.zones().len(), zones.len().min(count));
        }
    }
}
