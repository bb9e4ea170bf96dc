//! Tests that previews of a small grid match what the planner then does.

use super::super::testing::Rows;
use super::super::{formed, plan_moves};
use super::*;
use crate::partitions::tests::just_split;

const LIMITS: MoveLimits = MoveLimits { per_grid: 8, per_node: 4 };

fn grid(founders: u64, partitions: u32) -> (Rows, Liveness) {
    let mut rows = Rows::founded_with(founders, partitions, 3);
    for partition in 0..partitions {
        let change = formed(&rows.view(), PartitionId(partition).group()).expect("a group").expect("not yet");
        rows.write_all(&[change]);
    }
    let alive = rows.view().members.keys().copied().collect();
    (rows, Liveness { alive, ..Liveness::default() })
}

fn what_if(add: u32, drain: &[&str], remove: &[&str]) -> WhatIf {
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    WhatIf { add, weight: 1, drain: names(drain), remove: names(remove), ..WhatIf::default() }
}

fn shown(rows: &Rows, liveness: &Liveness, what_if: &WhatIf) -> Result<Preview> {
    let sizes = (0..64).map(|partition| (PartitionId(partition).group(), 100)).collect();
    preview(&rows.view(), liveness, &LIMITS, what_if, &sizes)
}

fn then(preview: &Preview, name: &str) -> (usize, usize) {
    let member = preview.members.iter().find(|member| member.name == name).expect("a member");
    (member.replicas.1, member.leaders.1)
}

#[test]
fn where_nothing_is_imagined_nothing_moves() {
    let (rows, liveness) = grid(3, 64);
    let preview = shown(&rows, &liveness, &what_if(0, &[], &[])).expect("a preview");
    assert_eq!((preview.moves.len(), preview.missing, preview.under_way), (0, 0, 0));
    assert!(preview.members.iter().all(|member| member.replicas == (64, 64) && member.leaders.0 == member.leaders.1));
}

#[test]
fn partitions_that_are_still_forming_move_too() {
    let (formed, liveness) = grid(3, 4);
    let what_if = what_if(1, &[], &["n2"]);
    let preview = shown(&Rows::founded_with(3, 4, 3), &liveness, &what_if).expect("a preview");
    assert_eq!((preview.moves.len(), then(&preview, "new-1").0), (4, 4));
    assert_eq!(preview, shown(&formed, &liveness, &what_if).expect("a preview"));
}

#[test]
fn the_parents_of_a_split_are_not_counted() {
    let rows = just_split();
    let liveness = Liveness { alive: rows.view().members.keys().copied().collect(), ..Liveness::default() };
    let preview = shown(&rows, &liveness, &what_if(1, &["n2"], &[])).expect("a preview");
    assert_eq!((then(&preview, "n1").0, then(&preview, "n2")), (12, (0, 0)));
}

#[test]
fn new_members_take_their_share_and_nothing_is_written() {
    let (rows, liveness) = grid(3, 64);
    let before = rows.view();
    let preview = shown(&rows, &liveness, &what_if(2, &[], &[])).expect("a preview");
    assert_eq!(rows.view(), before);
    for name in ["new-1", "new-2"] {
        let (replicas, leaders) = then(&preview, name);
        assert!((34..=43).contains(&replicas) && (11..=15).contains(&leaders), "{name}: {replicas} and {leaders}");
    }
    let coming: usize = preview.moves.iter().map(|planned| planned.coming.len()).sum();
    let held: usize = preview.members.iter().filter(|m| m.is_new).map(|m| m.replicas.1).sum();
    assert_eq!(coming, held);
    assert_eq!(preview.moves.iter().map(|planned| planned.bytes.expect("known")).sum::<u64>(), 100 * coming as u64);
}

#[test]
fn the_moves_stand_in_the_order_in_which_the_planner_begins_them() {
    let (mut rows, liveness) = grid(4, 64);
    let preview = shown(&rows, &liveness, &what_if(0, &["n2"], &[])).expect("a preview");
    assert_eq!(then(&preview, "n2"), (0, 0));
    let (_, changes) = intend(&rows.view(), "n2", MemberIntent::Draining).expect("a member");
    rows.write_all(&changes);
    let plan = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan");
    let begun: Vec<PartitionId> = plan.begun.iter().filter_map(|planned| planned.group.partition()).collect();
    let shown: Vec<PartitionId> = preview.moves.iter().map(|planned| planned.partition).collect();
    assert_eq!(begun.len(), LIMITS.per_node);
    assert_eq!(begun, shown[..begun.len()]);
}

#[test]
fn a_removal_without_a_replacement_reports_missing_replicas() {
    let (rows, liveness) = grid(3, 16);
    let preview = shown(&rows, &liveness, &what_if(0, &[], &["n3"])).expect("a preview");
    assert_eq!((preview.missing, then(&preview, "n3").0), (16, 0));
    let replaced = shown(&rows, &liveness, &what_if(1, &[], &["n3"])).expect("a preview");
    assert_eq!((replaced.missing, then(&replaced, "new-1").0), (0, 16));
}

#[test]
fn a_preview_replaces_dead_members_and_completes_running_moves() {
    let (mut rows, mut liveness) = grid(4, 16);
    let (_, changes) = intend(&rows.view(), "n1", MemberIntent::Draining).expect("a member");
    rows.write_all(&changes);
    rows.write_all(&plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan").changes);
    let preview = shown(&rows, &liveness, &what_if(0, &[], &[])).expect("a preview");
    assert_eq!(preview.under_way, LIMITS.per_node);
    assert_eq!(then(&preview, "n1").0, 0);
    liveness.alive.remove(&NodeId(22));
    liveness.gone.insert(NodeId(22));
    let preview = shown(&rows, &liveness, &what_if(2, &[], &[])).expect("a preview");
    assert!(preview.members.iter().any(|member| member.is_away && member.node == NodeId(22) && member.replicas.1 == 0));
}

#[test]
fn what_makes_no_sense_is_refused() {
    let (rows, liveness) = grid(3, 16);
    let code = |what_if: &WhatIf| shown(&rows, &liveness, what_if).expect_err("refused").code;
    assert_eq!(code(&what_if(0, &["n9"], &[])), Code::NoSuchMember);
    assert_eq!(code(&what_if(0, &[], &["n1", "n2", "n3"])), Code::InvalidRequest);
    assert_eq!(code(&what_if(PREVIEW_ADDS_MAX + 1, &[], &[])), Code::InvalidRequest);
}

#[test]
fn dead_members_lead_nothing_and_their_replicas_are_missing() {
    let (rows, mut liveness) = grid(3, 12);
    for (dead, led, missing) in [(NodeId(22), 12, 12), (NodeId(33), 0, 24)] {
        liveness.alive.remove(&dead);
        liveness.gone.insert(dead);
        let preview = shown(&rows, &liveness, &what_if(0, &[], &[])).expect("a preview");
        assert!(preview.members.iter().all(|member| !member.is_away || member.leaders == (0, 0)), "{preview:?}");
        let leaders: usize = preview.members.iter().map(|member| member.leaders.1).sum();
        assert_eq!((leaders, preview.missing), (led, missing));
    }
}
