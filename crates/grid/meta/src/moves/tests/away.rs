//! Tests of how the replicas of unreachable peers are replaced.

use super::*;
use crate::partitions::tests::just_split;

#[test]
fn a_joining_peer_replaces_an_unreachable_one() {
    let mut rows = grid(3, 64, 3);
    let mut liveness = all_alive(&rows);
    let away = NodeId(22);
    liveness.alive.remove(&away);
    join(&mut rows, 44, None);
    liveness.alive.insert(NodeId(44));
    let begun = settle(&mut rows, &liveness, &LIMITS);
    let before = held(&rows.view());
    assert_eq!((before[&NodeId(11)], before[&NodeId(33)]), (64, 64), "no live replica is removed");
    assert!(before[&NodeId(44)] == begun && begun >= 43, "{before:?}");
    liveness.gone.insert(away);
    assert_eq!(begun + settle(&mut rows, &liveness, &LIMITS), 64, "nothing is copied twice");
}

#[test]
fn a_replacement_peer_takes_all_replicas_immediately() {
    let mut rows = grid(3, 64, 3);
    let mut liveness = all_alive(&rows);
    liveness.alive.remove(&NodeId(22));
    join(&mut rows, 44, None);
    liveness.alive.insert(NodeId(44));
    liveness.heir = Some(NodeId(44));
    assert_eq!(settle(&mut rows, &liveness, &LIMITS), 64);
    let held_now = held(&rows.view());
    assert_eq!([11, 33, 44].map(|id| held_now[&NodeId(id)]), [64; 3], "{held_now:?}");
    assert_eq!(settle(&mut rows, &liveness, &LIMITS), 0, "nothing moves back while the peer is unreachable");

    // The peer returns, and every member gets its share again.
    liveness = all_alive(&rows);
    settle(&mut rows, &liveness, &LIMITS);
    assert!(held(&rows.view()).values().all(|count| (43..=53).contains(count)), "{:?}", held(&rows.view()));
}

#[test]
fn a_replaced_peer_keeps_no_share_for_its_retired_replicas() {
    for heir in 44..64 {
        let mut rows = just_split();
        join(&mut rows, heir, None);
        let mut liveness = Liveness { heir: Some(NodeId(heir)), ..all_alive(&rows) };
        liveness.alive.remove(&NodeId(22));
        settle(&mut rows, &liveness, &LIMITS);
        let led = rows.view().table().iter().filter(|nodes| nodes[0] == NodeId(heir)).count();
        assert!(led >= 3, "peer {heir} leads {led} of 12 partitions");
        assert_eq!(plan_moves(&rows.view(), &liveness, &LIMITS), Ok(MovePlan::default()));
    }
}

#[test]
fn lost_replicas_are_not_placed_on_an_unreachable_peer() {
    let mut rows = grid(4, 64, 3);
    let mut liveness = all_alive(&rows);
    // Most of its replicas move away, which makes it the least loaded peer.
    liveness.alive.remove(&NodeId(22));
    join(&mut rows, 55, None);
    liveness.alive.insert(NodeId(55));
    settle(&mut rows, &liveness, &LIMITS);
    liveness.alive.remove(&NodeId(33));
    liveness.gone.insert(NodeId(33));
    settle(&mut rows, &liveness, &LIMITS);
    let view = rows.view();
    let partitions = view.placement.values().map(|placed| &placed.row).filter(|row| row.group != GroupId::META);
    let is_left =
        |row: &PlacementRow| has_quorum(&liveness, row) && row.replicas.iter().any(|(_, node)| *node == NodeId(33));
    assert_eq!(partitions.filter(|row| is_left(row)).count(), 0, "{:?}", held(&view));
}

#[test]
fn replicas_stay_on_the_unreachable_sole_peer_of_a_zone() {
    let mut rows = grid(3, 32, 3);
    for (id, zone) in [(11, "a"), (22, "b"), (33, "c")] {
        join(&mut rows, id, Some(zone));
    }
    let mut liveness = all_alive(&rows);
    settle(&mut rows, &liveness, &LIMITS);
    liveness.alive.remove(&NodeId(22));
    join(&mut rows, 44, Some("a"));
    liveness.alive.insert(NodeId(44));
    assert!(settle(&mut rows, &liveness, &LIMITS) > 0);
    assert_eq!(held(&rows.view())[&NodeId(22)], 32);
}
