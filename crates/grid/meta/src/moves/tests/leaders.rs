//! The choice of leaders when peers have registered different tasks.

use super::*;

#[test]
fn only_peers_with_all_tasks_registered_lead() {
    use crate::rows::TaskMark;
    // More partitions than one plan reorders.
    let mut rows = grid(3, 160, 3);
    let task = TaskMark { name: "t".to_owned(), version: 1, fingerprint: 1 };
    let carries = |rows: &mut Rows, id: u64| {
        let row = rows.view().member(NodeId(id)).expect("a member").clone();
        let row = MemberRow { tasks: vec![task.clone()], incarnation: keystead_base::types::Incarnation(2), ..row };
        let change = member_change(&rows.view(), &row).expect("encodes");
        rows.write_all(&change);
    };
    carries(&mut rows, 11);
    carries(&mut rows, 22);
    let liveness = all_alive(&rows);
    assert_eq!(settle(&mut rows, &liveness, &LIMITS), 0, "no data moves");
    let led = led(&rows.view());
    assert_eq!((led[&NodeId(11)] + led[&NodeId(22)], led[&NodeId(33)]), (160, 0), "{led:?}");
    assert!((72..=88).contains(&led[&NodeId(11)]), "{led:?}");
}

#[test]
fn a_task_registered_only_on_a_dead_peer_does_not_block_leadership() {
    use crate::rows::TaskMark;
    let mut rows = grid(4, 16, 3);
    let mark = |name: &str| TaskMark { name: name.to_owned(), version: 1, fingerprint: 1 };
    for (id, tasks) in [(11, vec![mark("a"), mark("b")]), (22, vec![mark("a")]), (33, vec![mark("a")])] {
        let row = rows.view().member(NodeId(id)).expect("a member").clone();
        let row = MemberRow { tasks, incarnation: keystead_base::types::Incarnation(2), ..row };
        let change = member_change(&rows.view(), &row).expect("encodes");
        rows.write_all(&change);
    }
    let view = rows.view();
    let may_lead = |id, dead: Option<u64>| {
        let member = view.member(NodeId(id)).expect("a member");
        view.may_lead(member, |node| dead.is_none_or(|dead| node != NodeId(dead)))
    };
    assert_eq!((may_lead(11, None), may_lead(22, None), may_lead(44, None)), (true, false, false));
    assert_eq!((may_lead(22, Some(11)), may_lead(44, Some(11))), (true, false));
    // Once it is declared dead, the peers that have the remaining tasks lead its partitions.
    let mut liveness = all_alive(&rows);
    liveness.alive.remove(&NodeId(11));
    liveness.gone.insert(NodeId(11));
    settle(&mut rows, &liveness, &LIMITS);
    let led = led(&rows.view());
    assert_eq!((led[&NodeId(22)], led[&NodeId(33)]), (8, 8), "{led:?}");
}
