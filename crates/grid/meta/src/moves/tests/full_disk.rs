//! Moves while a peer's disk is full.

use super::*;

#[test]
fn nothing_is_sent_to_a_peer_whose_disk_is_full() {
    let mut rows = grid(3, 16, 3);
    join(&mut rows, 44, None);
    let full = Liveness { full: [NodeId(44)].into(), ..all_alive(&rows) };
    let plan = plan_moves(&rows.view(), &full, &LIMITS).expect("a plan");
    assert!(plan.begun.is_empty(), "{plan:?}");
    // The others move among themselves all the same.
    join(&mut rows, 55, None);
    let full = Liveness { full: [NodeId(44)].into(), ..all_alive(&rows) };
    let plan = plan_moves(&rows.view(), &full, &LIMITS).expect("a plan");
    let to: BTreeSet<NodeId> = plan.begun.iter().flat_map(|begun| &begun.coming).map(|(_, node)| *node).collect();
    assert_eq!(to, BTreeSet::from([NodeId(55)]));
}

#[test]
fn a_move_that_waits_for_a_full_peer_gives_way_to_its_drain() {
    let mut rows = grid(3, 16, 3);
    join(&mut rows, 44, None);
    let (full, liveness) = (NodeId(11), Liveness { full: [NodeId(11)].into(), ..all_alive(&rows) });
    let plan = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan");
    rows.write_all(&plan.changes);
    let keeps_it = |planned: &&PlannedMove| planned.leaving.iter().all(|(_, node)| *node != full);
    let waiting = Vec::from_iter(plan.begun.iter().filter(keeps_it).map(|planned| planned.group));
    assert!(!waiting.is_empty(), "{plan:?}");
    assert_eq!(plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan").abandoned, []);

    rows.write_all(&intend(&rows.view(), &full.to_string(), MemberIntent::Draining).expect("planned").1);
    assert_eq!(plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan").abandoned, waiting);
    settle(&mut rows, &liveness, &LIMITS);
    assert_eq!(held(&rows.view())[&full], 0);
}

#[test]
fn lost_copies_go_where_there_is_room() {
    let mut rows = grid(5, 16, 3);
    let (lost, full) = (NodeId(11), NodeId(22));
    let mut liveness = all_alive(&rows);
    let held_before = |rows: &Rows| rows.view().held_by(full).count();
    let before = held_before(&rows);
    liveness.alive.remove(&lost);
    liveness.gone.insert(lost);
    liveness.full.insert(full);
    assert!(settle(&mut rows, &liveness, &LIMITS) > 0);
    let view = rows.view();
    let partitions = || view.placement.values().map(|placed| &placed.row).filter(|row| row.group != GroupId::META);
    assert!(partitions().all(|row| row.replicas.len() == 3 && row.replicas.iter().all(|(_, node)| *node != lost)));
    assert_eq!(held_before(&rows), before, "nothing came to the one that is full");
    // When it has room again it gets its share.
    liveness.full.clear();
    assert!(settle(&mut rows, &liveness, &LIMITS) > 0);
    assert!(held_before(&rows) > before);
}
