//! Moves while movement is paused.

use super::*;

#[test]
fn a_move_that_was_planned_before_a_pause_does_not_start() {
    let mut rows = grid(4, 16, 3);
    let mut liveness = all_alive(&rows);
    liveness.alive.remove(&NodeId(22));
    liveness.gone.insert(NodeId(22));
    for repairs_too in [false, true] {
        let plan = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan");
        let is_written = |mut rows: Rows| plan.changes.iter().all(|change| rows.write(change).is_ok());
        assert!(!plan.begun.is_empty() && is_written(rows.clone()));
        rows.write_all(&crate::pause(&rows.view(), "ann", 5, repairs_too).expect("encodes"));
        assert!(!is_written(rows.clone()), "repairs_too: {repairs_too}");
    }
}

#[test]
fn only_repairs_proceed_while_movement_is_paused() {
    let mut rows = grid(4, 16, 3);
    join(&mut rows, 55, None);
    let mut liveness = all_alive(&rows);
    rows.write_all(&plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan").changes);
    let resting: Vec<PlacementRow> =
        rows.view().placement.values().map(|placed| placed.row.clone()).filter(PlacementRow::is_moving).collect();
    assert!(!resting.is_empty() && resting.iter().all(|row| row.why == Some(MoveReason::Share)));
    let pausing = crate::pause(&rows.view(), "ann", 5, false).expect("encodes");
    rows.write_all(&pausing);
    let plan = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan");
    assert!(plan.begun.is_empty() && plan.abandoned.is_empty(), "moves in progress are only paused: {plan:?}");
    // A peer is lost: all its replicas are re-created, including those of partitions with a paused move.
    liveness.alive.remove(&NodeId(22));
    liveness.gone.insert(NodeId(22));
    let lost = rows.view().held_by(NodeId(22)).filter(|(group, _)| *group != GroupId::META).count();
    let mut begun = 0;
    for _ in 0..20 {
        let plan = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan");
        assert!(plan.begun.iter().all(|planned| planned.why == MoveReason::Lost), "{:?}", plan.begun);
        begun += plan.begun.len();
        rows.write_all(&plan.changes);
        let view = rows.view();
        let repairs = view.placement.values().filter(|placed| placed.row.why == Some(MoveReason::Lost));
        repairs.for_each(|placed| end(&mut rows, placed.row.group));
    }
    assert_eq!(begun, lost);
    assert!(rows.view().held_by(NodeId(22)).all(|(group, _)| group == GroupId::META));
    // With the repairs paused, too, nothing moves at all.
    liveness.alive.remove(&NodeId(33));
    liveness.gone.insert(NodeId(33));
    let pausing = crate::pause(&rows.view(), "ann", 5, true).expect("encodes");
    rows.write_all(&pausing);
    let plan = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan");
    assert!(plan.begun.is_empty() && plan.abandoned.is_empty() && plan.waiting > 0, "{plan:?}");
}
