//! Tests of splits, merges and the automatic count against a fake meta map.

use super::super::testing::Rows;
use super::super::{Liveness, formed, pause};
use super::*;
use crate::pipelines::launch;
use crate::pipelines::tests::pipeline;
use keystead_base::error::Code;
use keystead_base::types::GroupId;

/// A grid whose partitions are formed.
fn grid(founders: u64, partitions: u32) -> Rows {
    let mut rows = Rows::founded_with(founders, partitions, 3);
    form(&mut rows);
    rows
}

fn form(rows: &mut Rows) {
    for group in Vec::from_iter(rows.view().placement.keys().copied()) {
        rows.write_all(formed(&rows.view(), group).expect("a group").as_slice());
    }
}

fn set(rows: &mut Rows, count: Option<u32>) {
    rows.write_all(&set_count(&rows.view(), count).expect("a valid count"));
}

fn begin_next(rows: &mut Rows) -> Option<Change> {
    let liveness = Liveness { alive: rows.view().members.keys().copied().collect(), ..Liveness::default() };
    let (change, written) = begin(&rows.view(), &liveness, 0).expect("planned")?;
    rows.write_all(&written);
    form(rows);
    Some(change)
}

fn commit_next(rows: &mut Rows) -> Option<Change> {
    let change = begin_next(rows)?;
    rows.write_all(&commit(&rows.view(), change.number, (vec![7; change.parents.len()], 0), 0).expect("no obstacle"));
    Some(change)
}

/// Three peers whose three partitions have split into 12. They still hold the parents.
pub(crate) fn just_split() -> Rows {
    let mut rows = grid(3, 3);
    set(&mut rows, Some(12));
    while commit_next(&mut rows).is_some() {}
    rows
}

#[test]
fn every_slot_has_one_partition_after_each_change() {
    let (mut rows, mut ids) = (grid(3, 1), vec![PartitionId(0)]);
    for count in [3, 12, 6, 96, 6, 1] {
        set(&mut rows, Some(count));
        while let Some(change) = commit_next(&mut rows) {
            let (view, mut next) = (rows.view(), 0);
            for range in view.ranges().iter() {
                let slots = range.slots();
                assert_eq!((slots.first.0, view.range_at(slots.first)), (next, Some(*range)));
                assert_eq!((view.range_at(slots.last), view.replicas(range.id.group()).len()), (Some(*range), 3));
                next = slots.last.0 + 1;
            }
            assert_eq!(next, 16_384);
            assert!(change.parents.iter().all(|parent| view.is_retired(parent.id.group())));
            assert!(change.children.iter().all(|child| !ids.contains(&child.id)), "an id is issued twice");
            ids.extend(change.children.iter().map(|child| child.id));
        }
        assert_eq!(rows.view().partitions(), count);
    }
}

#[test]
fn a_change_is_committed_or_abandoned_but_not_both() {
    let mut rows = grid(3, 2);
    set(&mut rows, Some(1));
    let (older, change) = (rows.view(), begin_next(&mut rows).expect("a merge"));
    assert!(!older.has_ended(change.number) && !rows.view().has_ended(change.number));

    let late = commit(&rows.view(), change.number, (vec![0, 0], 0), 0).expect("no obstacle");
    rows.write_all(&abandon(&rows.view(), change.number, "a test").expect("encodes"));
    assert!(late.iter().any(|row| rows.clone().write(row).is_err()));
    let view = rows.view();
    assert!(view.has_ended(change.number) && view.is_retired(change.children[0].id.group()));
    assert_eq!((view.partitions(), view.placement.len()), (2, 3));
    assert_eq!(commit(&view, change.number, (vec![0, 0], 0), 0), Ok(Vec::new()));
}

#[test]
fn a_count_that_cannot_be_reached_is_refused() {
    let view = grid(3, 12).view();
    for (count, words) in [(0, "1 to"), (8, "neither a multiple"), (12 * 17, "factor of at most 16")] {
        let error = set_count(&view, Some(count)).expect_err("refused");
        assert!(error.code == Code::InvalidRequest && error.to_string().contains(words), "{error}");
    }
}

#[test]
fn nothing_begins_while_rebalancing_is_paused() {
    let mut rows = grid(3, 3);
    set(&mut rows, Some(6));
    rows.write_all(&pause(&rows.view(), "ann", 0, false).expect("encodes"));
    assert_eq!((begin_next(&mut rows), rows.view().is_repartitioning()), (None, false));
}

#[test]
fn retired_replicas_go_first_and_their_history_later() {
    let mut rows = grid(3, 1);
    set(&mut rows, Some(3));
    commit_next(&mut rows).expect("a split");
    let (parent, mut seen) = (PartitionId(0), Vec::new());
    for now_ms in [KEEP_RETIRED_MS - 1, KEEP_RETIRED_MS, 24 * 3_600_000] {
        rows.write_all(&tidy(&rows.view(), now_ms, None).expect("encodes"));
        let view = rows.view();
        assert!(view.is_retired(parent.group()) && !view.is_retired(GroupId::META));
        seen.push((view.placement_of(parent.group()).is_some(), view.retired_by(parent).is_some()));
    }
    assert_eq!(seen, [(true, true), (false, true), (false, false)]);
}

#[test]
fn the_automatic_count_follows_peers_and_data() {
    let proposed = |count: u32, peers: u32, mib: u64| {
        let mut rows = grid(3, count);
        let demand = Demand { peers, bytes: mib << 20, ..Demand::default() };
        assert_eq!(propose(&rows.view(), demand), None, "a count is pinned until it is set free");
        set(&mut rows, None);
        propose(&rows.view(), demand).expect("automatic").count
    };
    assert_eq!([1, 2, 3, 4, 6, 7].map(|peers| proposed(3, peers, 0)), [1, 3, 3, 12, 12, 24]);
    assert_eq!([3_000, 3_100].map(|mib| proposed(3, 3, mib)), [3, 6]);
    assert_eq!([3_000, 1_500].map(|mib| proposed(6, 3, mib)), [6, 3], "it goes down only when half empty");
    assert_eq!(proposed(1, 30, 0), 12, "one step is a factor of at most 16");
    assert_eq!(proposed(8, 3, 0), 4, "a count keeps its odd factor");
}

#[test]
fn the_automatic_count_follows_the_load() {
    let mut rows = grid(3, 6);
    set(&mut rows, None);
    let proposed = |busy_percent, is_saturated| {
        let demand = Demand { peers: 3, busy_percent, is_saturated, ..Demand::default() };
        propose(&rows.view(), demand).map(|it| (it.count, it.reason)).expect("automatic")
    };
    assert_eq!(proposed(400, true), (12, "the grid has too much load for a count of 6".to_owned()));
    assert_eq!([106, 105].map(|busy| proposed(busy, false).0), [6, 3], "it goes down only when half idle");
}

#[test]
fn retired_replicas_make_room_under_a_memory_limit() {
    let mut rows = grid(3, 1);
    set(&mut rows, Some(3));
    let change = begin_next(&mut rows).expect("a split");
    rows.write_all(&commit(&rows.view(), change.number, (vec![7], 1 << 20), 0).expect("no obstacle"));
    let deleted = [None, Some(4 << 20)].map(|limit| tidy(&rows.view(), 5_000, limit).expect("encodes").len());
    assert_eq!(deleted, [0, 1]);
}

#[test]
fn the_row_has_these_bytes() {
    let mut rows = grid(1, 2);
    set(&mut rows, Some(4));
    commit_next(&mut rows).expect("a split");
    begin_next(&mut rows).expect("another");
    let golden = concat!(
        "\x01",
        r#"{"generation":1,"ranges":[[2,0,4],[3,1,4],[1,1,2]],"next_id":6,"wanted":4,"is_automatic":false,"#,
        r#""reason":"an operator has set the count","#,
        r#""pending":[{"number":6,"parents":[[1,1,2]],"children":[[4,2,4],[5,3,4]],"at_ms":0,"bytes":0}],"#,
        r#""committed":[{"number":4,"parents":[[0,0,2]],"children":[[2,0,4],[3,1,4]],"at_ms":0,"revisions":[7],"#,
        r#""bytes":0}]}"#
    );
    assert_eq!(String::from_utf8_lossy(&rows.rows[KEY].1), golden);
}

#[test]
fn partitions_split_only_after_the_shards_of_every_pipeline() {
    let mut rows = grid(3, 2);
    rows.write_all(&launch(&rows.view(), &pipeline("p")).expect("launches"));
    set(&mut rows, Some(6));
    let present = |rows: &Rows| rows.view().pipelines.get("p").expect("launched").clone();
    assert_eq!((begin_next(&mut rows), rows.view().repartition_obstacle()), (None, None));
    assert!(!rows.view().is_repartitioning(), "moves go on while the shards wait");

    assert_eq!(begin_shard_split(&rows.view(), "p", present(&rows).revision + 1), Ok(Vec::new()));
    rows.write_all(&begin_shard_split(&rows.view(), "p", present(&rows).revision).expect("encodes"));
    assert_eq!((present(&rows).row.splitting_to, begin_next(&mut rows)), (Some(6), None));
    rows.write_all(&end_shard_split(&rows.view(), u64::MAX, 6, true).expect("encodes"));
    assert_eq!(begin_next(&mut rows), None, "its forwarded records need the old shards' keys");
    rows.write_all(&end_shard_split(&rows.view(), u64::MAX, 6, false).expect("encodes"));
    let row = present(&rows).row;
    assert_eq!((row.shards, &row.former_shards[..], row.splitting_to), (Some(6), &[2][..], None));
    assert_eq!(std::iter::from_fn(|| commit_next(&mut rows)).count(), 2);
}

#[test]
fn state_that_only_its_operator_could_divide_keeps_the_count() {
    let (mut rows, mut row) = (grid(3, 2), pipeline("p"));
    row.graph.nodes[1].states[0].key = None;
    rows.write_all(&launch(&rows.view(), &row).expect("launches"));
    let refusal = set_count(&rows.view(), Some(4)).expect_err("has 2 shards");
    assert!(refusal.code == Code::ConditionFailed && refusal.what.contains("state b/v has no keys"), "{refusal}");
    set(&mut rows, Some(1));
}
