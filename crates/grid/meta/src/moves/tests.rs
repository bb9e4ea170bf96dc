//! Tests of the move planner against a fake meta map: nodes join, leave and die, moves finish in any order, and the
//! placement converges to the target.

use super::super::members::{intend, removed};
use super::super::meta_voters;
use super::super::testing::{Rows, member};
use super::super::{formed, member_change};
use super::*;
use keystead_base::error::Code;
use keystead_base::types::PartitionId;

mod away;
mod full_disk;
mod leaders;
mod paused;
mod random;

const LIMITS: MoveLimits = MoveLimits { per_grid: 8, per_node: 4 };

/// A grid whose partitions are formed.
fn grid(founders: u64, partitions: u32, replicas: usize) -> Rows {
    let mut rows = Rows::founded_with(founders, partitions, replicas);
    for partition in 0..partitions {
        let change = formed(&rows.view(), PartitionId(partition).group()).expect("a group").expect("not yet");
        rows.write_all(&[change]);
    }
    rows
}

fn join(rows: &mut Rows, id: u64, zone: Option<&str>) {
    let row = MemberRow { zone: zone.map(str::to_owned), name: format!("m{id}"), ..member(id) };
    let change = member_change(&rows.view(), &row).expect("encodes");
    rows.write_all(&change);
}

fn all_alive(rows: &Rows) -> Liveness {
    Liveness { alive: rows.view().members.keys().copied().collect(), ..Liveness::default() }
}

/// Checks the invariants of every row; `begun` is the number of moves that the latest plan started.
fn check(view: &MetaView, liveness: &Liveness, limits: &MoveLimits, begun: usize) {
    // Moves that regain their quorum may exceed the limit, so check it only when moves were started.
    let moving = Load::of(view, liveness).grid;
    assert!(begun == 0 || moving <= limits.per_grid, "{moving} concurrent moves");
    for row in view.placement.values().map(|placed| &placed.row) {
        let nodes: Vec<NodeId> = row.all().map(|(_, node)| node).collect();
        assert_eq!(nodes.iter().collect::<BTreeSet<_>>().len(), nodes.len(), "two replicas on one node: {row:?}");
        let living = |replicas: &[(ReplicaId, NodeId)]| {
            let stays = |node: NodeId| view.member(node).is_some_and(|row| row.intent != MemberIntent::Removing);
            replicas.iter().filter(|(_, node)| liveness.alive.contains(node) && stays(*node)).count()
        };
        assert!(living(&row.target()) >= living(&row.replicas), "fewer live voters: {row:?}");
        assert!(!row.target().is_empty());
    }
}

/// Plans and ends moves until nothing is left to do; gives how many moves began.
fn settle(rows: &mut Rows, liveness: &Liveness, limits: &MoveLimits) -> usize {
    let mut begun = 0;
    for round in 0.. {
        assert!(round < 1000, "the plan never comes to an end");
        let plan = plan_moves(&rows.view(), liveness, limits).expect("a plan");
        begun += plan.begun.len();
        rows.write_all(&plan.changes);
        check(&rows.view(), liveness, limits, plan.begun.len());
        let view = rows.view();
        let moving: Vec<GroupId> = view.placement.values().filter(|p| p.row.is_moving()).map(|p| p.row.group).collect();
        if moving.is_empty() && plan.changes.is_empty() {
            return begun;
        }
        // Only every other one ends before the next plan.
        for group in moving.iter().step_by(2) {
            end(rows, *group);
        }
    }
    begun
}

fn end(rows: &mut Rows, group: GroupId) {
    let view = rows.view();
    let target = view.placement_of(group).expect("a row").target().into_iter().map(|(id, _)| id).collect();
    let change = moved(&view, group, &target).expect("encodes").expect("moves");
    rows.write_all(&[change]);
}

fn counts(view: &MetaView, of: impl Fn(&PlacementRow) -> Vec<NodeId>) -> BTreeMap<NodeId, usize> {
    let mut counts: BTreeMap<NodeId, usize> = view.members.keys().map(|node| (*node, 0)).collect();
    for row in view.placement.values().map(|p| &p.row).filter(|row| row.group != GroupId::META) {
        of(row).into_iter().for_each(|node| *counts.entry(node).or_default() += 1);
    }
    counts
}

fn held(view: &MetaView) -> BTreeMap<NodeId, usize> {
    counts(view, |row| row.replicas.iter().map(|(_, node)| *node).collect())
}

fn led(view: &MetaView) -> BTreeMap<NodeId, usize> {
    counts(view, |row| row.replicas.first().map(|(_, node)| *node).into_iter().collect())
}

#[test]
fn nothing_moves_where_nothing_changed() {
    let rows = grid(3, 16, 3);
    assert_eq!(plan_moves(&rows.view(), &all_alive(&rows), &LIMITS), Ok(MovePlan::default()));
}

#[test]
fn a_joiner_gets_its_share_of_replicas_and_leaderships_and_no_more_moves() {
    let mut rows = grid(3, 64, 3);
    join(&mut rows, 44, None);
    let liveness = all_alive(&rows);
    let moves = settle(&mut rows, &liveness, &LIMITS);
    let view = rows.view();
    assert!((43..=53).contains(&held(&view)[&NodeId(44)]), "{:?}", held(&view));
    assert!((14..=18).contains(&led(&view)[&NodeId(44)]), "{:?}", led(&view));
    assert!(moves <= 53, "{moves} moves");
}

#[test]
fn a_grid_of_one_grows_to_two_and_to_three_copies() {
    let mut rows = grid(1, 8, 3);
    for (id, copies) in [(22, 2), (33, 3), (44, 3)] {
        join(&mut rows, id, None);
        let liveness = all_alive(&rows);
        settle(&mut rows, &liveness, &LIMITS);
        assert!(rows.view().table().iter().all(|row| row.len() == copies), "{:?}", rows.view().table());
    }
}

#[test]
fn a_node_that_is_gone_is_replaced_where_there_is_another_and_stays_where_there_is_none() {
    let mut rows = grid(3, 16, 3);
    let mut liveness = all_alive(&rows);
    liveness.alive.remove(&NodeId(22));
    assert_eq!(settle(&mut rows, &liveness, &LIMITS), 0, "it may come back");
    liveness.gone.insert(NodeId(22));
    assert_eq!(settle(&mut rows, &liveness, &LIMITS), 0, "there is no other");
    join(&mut rows, 44, None);
    liveness.alive.insert(NodeId(44));
    assert_eq!(settle(&mut rows, &liveness, &LIMITS), 16);
    assert_eq!(held(&rows.view())[&NodeId(22)], 0);
}

#[test]
fn a_dead_node_that_was_drained_or_removed_is_replaced_immediately() {
    for (intent, waits) in
        [(MemberIntent::Active, true), (MemberIntent::Draining, false), (MemberIntent::Removing, false)]
    {
        let mut rows = grid(4, 8, 3);
        let mut liveness = all_alive(&rows);
        settle(&mut rows, &liveness, &LIMITS);
        let dead = NodeId(11);
        rows.write_all(&intend(&rows.view(), &dead.to_string(), intent).expect("planned").1);
        // Unreachable, but not yet declared dead.
        liveness.alive.remove(&dead);
        let begun = plan_moves(&rows.view(), &liveness, &LIMITS).expect("planned").begun;
        assert_eq!(begun.is_empty(), waits, "{intent:?}");
    }
}

#[test]
fn a_drained_peer_keeps_its_copy_where_only_a_dead_one_would_be_left_in_its_place() {
    let mut rows = grid(4, 16, 3);
    let mut liveness = all_alive(&rows);
    settle(&mut rows, &liveness, &LIMITS);
    let (drained, dead) = (NodeId(11), NodeId(22));
    rows.write_all(&intend(&rows.view(), &drained.to_string(), MemberIntent::Draining).expect("planned").1);
    liveness.alive.remove(&dead);
    liveness.gone.insert(dead);
    let holds = |row: &PlacementRow, node| row.group != GroupId::META && row.all().any(|(_, at)| at == node);
    let before = rows.view();
    let both: Vec<&PlacementRow> = before.placement.values().map(|placed| &placed.row).collect();
    let both: Vec<&PlacementRow> = both.into_iter().filter(|row| holds(row, drained) && holds(row, dead)).collect();
    assert!(!both.is_empty());
    settle(&mut rows, &liveness, &LIMITS);
    for row in both {
        let held: BTreeSet<NodeId> = rows.view().replicas(row.group).iter().map(|(_, node)| *node).collect();
        assert_eq!(held, liveness.alive, "three living copies");
    }
}

#[test]
fn what_a_dead_node_held_moves_first() {
    let mut rows = grid(3, 64, 3);
    join(&mut rows, 44, None);
    let mut liveness = all_alive(&rows);
    liveness.alive.remove(&NodeId(22));
    let plan = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan");
    assert_eq!(plan.begun.len(), LIMITS.per_grid, "more at a node than for other reasons");
    assert!(plan.begun.iter().all(|begun| begun.leaving[0].1 == NodeId(22)), "{:?}", plan.begun);
    assert!(plan.waiting > 0);
}

#[test]
fn partitions_that_lost_their_majority_take_no_place_from_those_that_can_be_repaired() {
    let mut rows = grid(5, 64, 3);
    let mut liveness = all_alive(&rows);
    for dead in [11, 22].map(NodeId) {
        liveness.alive.remove(&dead);
        liveness.gone.insert(dead);
    }
    let living = |row: &PlacementRow| row.replicas.iter().filter(|(_, node)| liveness.alive.contains(node)).count();
    let with = |rows: &Rows, copies| {
        let view = rows.view();
        view.placement.values().filter(|p| p.row.group != GroupId::META && living(&p.row) == copies).count()
    };
    let (stuck, begun) = (with(&rows, 1), settle(&mut rows, &liveness, &MoveLimits { per_grid: 2, per_node: 1 }));
    assert!(stuck > 2 && begun > 0, "{stuck} {begun}");
    assert_eq!((with(&rows, 1), with(&rows, 2)), (stuck, 0), "every partition that has a majority has three copies");
    // A move that loses its quorum stops counting against the limit.
    liveness.alive.extend([11, 22].map(NodeId));
    let plan = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan");
    rows.write_all(&plan.changes);
    assert!(!plan.begun.is_empty());
    assert_eq!(Load::of(&rows.view(), &liveness).grid, plan.begun.len());
    liveness.alive.clear();
    assert_eq!(Load::of(&rows.view(), &liveness).grid, 0);
}

#[test]
fn nothing_moves_to_an_unreachable_node() {
    let mut rows = grid(3, 16, 3);
    join(&mut rows, 44, None);
    let mut liveness = all_alive(&rows);
    liveness.alive.remove(&NodeId(44));
    assert_eq!(settle(&mut rows, &liveness, &LIMITS), 0);
}

#[test]
fn a_move_whose_target_is_lost_is_abandoned_and_replanned() {
    let mut rows = grid(3, 16, 3);
    join(&mut rows, 44, None);
    let mut liveness = all_alive(&rows);
    let plan = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan");
    rows.write_all(&plan.changes);
    liveness.alive.remove(&NodeId(44));
    liveness.stuck = plan.begun.iter().map(|begun| begun.group).collect();
    let given_up = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan");
    assert_eq!(given_up.abandoned.len(), plan.begun.len());
    rows.write_all(&given_up.changes);
    assert!(!rows.view().placement.values().any(|placed| placed.row.is_moving()));
    let joiner = plan.begun[0].coming[0].0;
    assert!(rows.view().is_given_up(plan.begun[0].group, joiner));
    assert!(!rows.view().is_given_up(plan.begun[0].group, 1_000_000), "an id unknown to this view");
    liveness = all_alive(&rows);
    assert!(settle(&mut rows, &liveness, &LIMITS) > 0);
}

#[test]
fn a_new_replica_that_may_already_vote_is_not_abandoned() {
    let mut rows = grid(3, 16, 3);
    join(&mut rows, 44, None);
    let mut liveness = all_alive(&rows);
    let plan = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan");
    rows.write_all(&plan.changes);
    let group = plan.begun[0].group;
    // Two views of the same row: one of the writes comes first, and the other is refused.
    liveness.alive.remove(&NodeId(44));
    liveness.stuck = BTreeSet::from([group]);
    let giving_up = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan").changes;
    let mark = switching(&rows.view(), group, true).expect("encodes").expect("it moves");
    rows.write_all(std::slice::from_ref(&mark));
    assert!(giving_up.iter().any(|change| rows.write(change).is_err()));

    assert_eq!(switching(&rows.view(), group, true), Ok(None), "it is written already");
    // A deposed leader tries to clear its mark after its successor has rewritten it.
    let late = switching(&rows.view(), group, false).expect("encodes").expect("it is marked");
    let again = switching_still(&rows.view(), group).expect("encodes").expect("it is marked");
    rows.write_all(&[again]);
    assert!(rows.write(&late).is_err() && rows.view().placement_of(group).expect("a row").switching);
    assert_eq!(plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan").abandoned, []);
    liveness.gone = BTreeSet::from([NodeId(44)]);
    let others = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan").abandoned;
    assert!(!others.is_empty() && !others.contains(&group), "even if its node is declared dead: {others:?}");
    assert!(!rows.view().is_given_up(group, plan.begun[0].coming[0].0));

    let unmark = switching(&rows.view(), group, false).expect("encodes").expect("it is marked");
    rows.write_all(&[unmark]);
    let given_up = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan");
    assert!(given_up.abandoned.contains(&group));
    rows.write_all(&given_up.changes);
    assert_eq!(switching(&rows.view(), group, true), Ok(None), "nothing moves");
    assert_eq!(switching_still(&rows.view(), group), Ok(None), "nothing is marked");
    assert!(rows.write(&mark).is_err(), "a leader with a stale view changes nothing");
}

#[test]
fn the_mark_goes_with_the_move() {
    let mut rows = grid(3, 4, 3);
    join(&mut rows, 44, None);
    let liveness = all_alive(&rows);
    let plan = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan");
    rows.write_all(&plan.changes);
    let group = plan.begun[0].group;
    rows.write_all(&[switching(&rows.view(), group, true).expect("encodes").expect("it moves")]);
    end(&mut rows, group);
    assert!(!rows.view().placement_of(group).expect("a row").switching);
}

#[test]
fn a_removed_member_holds_nothing_and_leaves_a_note() {
    let mut rows = grid(4, 16, 3);
    let liveness = all_alive(&rows);
    let before = rows.view();
    let (node, changes) = intend(&rows.view(), "n4", MemberIntent::Removing).expect("a member");
    rows.write_all(&changes);
    let voters = rows.view().replicas(GroupId::META).iter().map(|(_, node)| *node).collect();
    assert_eq!(removed(&rows.view(), &voters), Ok(Vec::new()), "it holds replicas");
    settle(&mut rows, &liveness, &LIMITS);
    let mut voters: BTreeSet<NodeId> = voters;
    assert_eq!(removed(&rows.view(), &voters), Ok(Vec::new()), "it votes");
    let mut changed = rows.view().placement_of(GroupId::META).expect("a row").clone();
    changed.replicas.retain(|(_, at)| *at != node);
    let revision = rows.view().placement[&GroupId::META].revision;
    rows.write_all(&[RowChange::of(&MetaKey::Placement(GroupId::META), Some(revision), &changed).expect("encodes")]);
    voters.remove(&node);
    let changes = removed(&rows.view(), &voters).expect("a plan");
    rows.write_all(&changes);
    let view = rows.view();
    assert!(!view.members.contains_key(&node) && view.removed.contains_key(&node));
    assert!(view.held_by(node).next().is_none());
    assert_eq!(member_change(&view, &member(node.0)).map_err(|error| error.code), Err(Code::MemberRemoved));

    // A stale view that has seen neither its join nor its removal cannot bring it back.
    let mut old = before;
    old.members.remove(&node);
    let back = member_change(&old, &member(node.0)).expect("encodes");
    assert!(back.iter().any(|change| rows.clone().write(change).is_err()), "{back:?}");

    // A retry by name or id succeeds and affects no other member.
    for who in ["n4", &node.to_string()] {
        assert_eq!(intend(&view, who, MemberIntent::Removing), Ok((node, Vec::new())), "{who}");
        let kept = intend(&view, who, MemberIntent::Draining).map_err(|error| error.code);
        assert_eq!(kept, Err(Code::NoSuchMember), "{who}");
    }
    assert_eq!(intend(&view, "n9", MemberIntent::Removing).map_err(|error| error.code), Err(Code::NoSuchMember));
    let later = MemberRow { name: "n4".to_owned(), ..member(99) };
    rows.write_all(&member_change(&rows.view(), &later).expect("encodes"));
    let (meant, changes) = intend(&rows.view(), "n4", MemberIntent::Removing).expect("a member");
    assert_eq!((meant, changes.len()), (NodeId(99), 1), "the member of the name, not the one before it");
}

#[test]
fn three_copies_become_two_when_a_third_of_the_grid_is_removed_and_drained_ones_wait() {
    let mut rows = grid(3, 8, 3);
    let liveness = all_alive(&rows);
    let (_, changes) = intend(&rows.view(), "n2", MemberIntent::Draining).expect("a member");
    rows.write_all(&changes);
    settle(&mut rows, &liveness, &LIMITS);
    assert!(rows.view().table().iter().all(|row| row.len() == 3), "a drain takes no copy without another");
    assert_eq!(led(&rows.view())[&NodeId(22)], 0);
    let (_, changes) = intend(&rows.view(), "n2", MemberIntent::Removing).expect("a member");
    rows.write_all(&changes);
    settle(&mut rows, &liveness, &LIMITS);
    assert!(rows.view().table().iter().all(|row| row.len() == 2));
}

#[test]
fn a_removal_that_keeps_a_replica_on_a_lost_peer_is_replanned() {
    let mut rows = grid(3, 8, 3);
    let mut liveness = all_alive(&rows);
    let removing = |rows: &mut Rows, name| {
        let (node, changes) = intend(&rows.view(), name, MemberIntent::Removing).expect("a member");
        rows.write_all(&changes);
        node
    };
    removing(&mut rows, "n2");
    rows.write_all(&plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan").changes);
    let row = |rows: &Rows, group| rows.view().placement_of(group).expect("a row").clone();
    let moving: Vec<GroupId> = rows
        .view()
        .placement
        .values()
        .map(|placed| &placed.row)
        .filter(|row| row.is_moving())
        .map(|row| row.group)
        .collect();
    let (group, marked) = (moving[0], moving[1]);
    assert_eq!(row(&rows, group).target().len(), 2);

    // With no other member available, the move waits for the unreachable replica.
    liveness.alive.remove(&NodeId(11));
    liveness.gone.insert(NodeId(11));
    assert_eq!(plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan").abandoned, []);

    join(&mut rows, 44, None);
    liveness.alive.insert(NodeId(44));
    rows.write_all(&[switching(&rows.view(), marked, true).expect("encodes").expect("it moves")]);
    let plan = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan");
    assert!(plan.abandoned.contains(&group) && !plan.abandoned.contains(&marked), "{:?}", plan.abandoned);
    rows.write_all(&plan.changes);
    end(&mut rows, marked);
    settle(&mut rows, &liveness, &LIMITS);
    let nodes = |rows: &Rows| -> BTreeSet<BTreeSet<NodeId>> {
        let table = rows.view().table();
        table.iter().map(|row| row.iter().copied().collect()).collect()
    };
    // The unreachable replica may return, so it is kept. If it is one of two, there is no quorum without it.
    let [stuck, two, three] =
        [&[11, 33][..], &[33, 44], &[11, 33, 44]].map(|ids| ids.iter().copied().map(NodeId).collect());
    assert_eq!(nodes(&rows), BTreeSet::from([BTreeSet::clone(&stuck), three]));
    removing(&mut rows, "n1");
    settle(&mut rows, &liveness, &LIMITS);
    assert_eq!(nodes(&rows), BTreeSet::from([stuck, BTreeSet::clone(&two)]));
    liveness.alive.insert(NodeId(11));
    liveness.gone.clear();
    settle(&mut rows, &liveness, &LIMITS);
    assert_eq!(nodes(&rows), BTreeSet::from([two]));
}

#[test]
fn a_living_peer_that_is_removed_keeps_its_copies_while_one_that_may_take_them_is_away_for_a_moment() {
    let mut rows = grid(3, 8, 3);
    join(&mut rows, 44, None);
    let mut liveness = all_alive(&rows);
    let joiner = NodeId(44);
    liveness.alive.remove(&joiner);
    let (removed, changes) = intend(&rows.view(), "n2", MemberIntent::Removing).expect("a member");
    rows.write_all(&changes);
    assert_eq!(plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan").begun, [], "all three copies stay");
    assert_eq!(meta_voters(&rows.view(), &liveness, &BTreeSet::from([1, 2, 3])), Ok(None), "so do the voters");

    let mut back = liveness.clone();
    back.alive.insert(joiner);
    let plan = plan_moves(&rows.view(), &back, &LIMITS).expect("a plan");
    assert!(!plan.begun.is_empty() && plan.begun.iter().all(|begun| begun.coming.len() == 1), "{plan:?}");
    for lost in [&removed, &joiner] {
        // A dead peer's replica does not count, and a peer declared dead is not waited for.
        let mut liveness = liveness.clone();
        liveness.alive.remove(lost);
        liveness.gone.extend((lost == &joiner).then_some(joiner));
        let plan = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan");
        assert!(!plan.begun.is_empty() && plan.begun.iter().all(|begun| begun.coming.is_empty()), "{plan:?}");
    }
}

#[test]
fn an_abandoned_repair_goes_to_another_node_and_a_switching_move_is_never_abandoned() {
    let mut rows = grid(5, 8, 3);
    let mut liveness = all_alive(&rows);
    liveness.alive.remove(&NodeId(11));
    liveness.gone.insert(NodeId(11));
    let plan = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan");
    rows.write_all(&plan.changes);
    let mut repairs = plan.begun.iter().filter(|planned| planned.why == MoveReason::Lost && planned.coming.len() == 1);
    let (first, second) = (repairs.next().expect("a repair"), repairs.next().expect("another"));

    let change = switching(&rows.view(), second.group, true).expect("encodes").expect("moves");
    rows.write_all(&[change]);
    assert_eq!(abandon_move(&rows.view(), second.group), Ok(None));

    let change = abandon_move(&rows.view(), first.group).expect("encodes").expect("moves");
    rows.write_all(&[change]);
    let avoided = Avoided::from([(first.group, BTreeSet::from([first.coming[0].1]))]);
    let plan = plan_moves_avoiding(&rows.view(), &liveness, &avoided, &LIMITS).expect("a plan");
    let again = plan.begun.iter().find(|planned| planned.group == first.group).expect("it is repaired");
    assert!(again.coming.iter().all(|(_, node)| *node != first.coming[0].1), "{again:?}");
}
