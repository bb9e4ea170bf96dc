//! Compares the joins with nested loops, and checks their limits and stored form.

use super::build;
use crate::data::{Column, Row, SqlType, Value};
use crate::dataflow::testing::{Bench, apply};
use crate::expr::Expr;
use crate::functions::Functions;
use crate::plan::{FORMAT, Join, JoinKind, JoinType, Node, Op, Plan};
use keystead_stream::engine::{ErrorPolicy, Kind};
use keystead_stream::testing::Setup;
use keystead_stream::{SECOND, Timestamp};
use rand::prelude::*;

const TYPES: [JoinType; 6] =
    [JoinType::Inner, JoinType::Left, JoinType::Right, JoinType::Full, JoinType::Semi, JoinType::Anti];

/// Both inputs have a key, a number and a third column.
fn plan(kind: JoinKind, join_type: JoinType, updating: [bool; 2], change: impl FnOnce(&mut Join)) -> Plan {
    let third = if matches!(kind, JoinKind::Window(..)) { SqlType::Timestamp(3) } else { SqlType::String };
    let columns = vec![Column::new("k", SqlType::BigInt), Column::new("n", SqlType::BigInt), Column::new("x", third)];
    let node = |op, inputs, updating| Node { op, inputs, columns: columns.clone(), updating, unique_key: None };
    let mut join = Join { kind, join_type, keys: vec![(0, 0, false)], condition: None };
    change(&mut join);
    let mut nodes = updating.map(|updating| node(Op::Values(Vec::new()), Vec::new(), updating)).to_vec();
    nodes.push(node(Op::Join(join), vec![0, 1], true));
    Plan { format: FORMAT, nodes, state_ttl_ms: None, on_error: ErrorPolicy::Stop }
}

fn start(plan: &Plan, setup: Setup) -> Bench {
    Bench::new(build(plan, 2, &Functions::default()).unwrap(), setup).unwrap()
}

fn simple(kind: JoinKind, join_type: JoinType) -> Bench {
    let updating = [kind == JoinKind::Regular, matches!(kind, JoinKind::Regular | JoinKind::Temporal)];
    start(&plan(kind, join_type, updating, |_| {}), Setup::default())
}

fn row(key: i64, number: i64) -> Row {
    vec![Value::Int(key), Value::Int(number), Value::Null]
}

fn both(left: &Row, right: &Row) -> Row {
    [&left[..], right].concat()
}

fn nulls() -> Row {
    vec![Value::Null; 3]
}

fn sorted<T: Ord>(mut all: Vec<T>) -> Vec<T> {
    all.sort();
    all
}

/// Few different rows, so that there are duplicates; a quarter of the keys is `NULL`.
fn random_row(random: &mut StdRng) -> Row {
    let mut row = row(random.random_range(0..4), random.random_range(0..4));
    if row[0] == Value::Int(3) {
        row[0] = Value::Null;
    }
    row
}

/// Whether the join has the condition `left.n <= right.n`, and whether `NULL` keys are equal.
#[derive(Clone, Copy)]
struct Options(bool, bool);

impl Options {
    fn apply(self, join: &mut Join) {
        let at_most = Expr::Call("<=".into(), vec![Expr::Column(1), Expr::Column(4)], SqlType::Boolean);
        (join.condition, join.keys[0].2) = (self.0.then_some(at_most), self.1);
    }

    /// The output rows with their times.
    fn nested_loop(
        self,
        join_type: JoinType,
        sides: &[Vec<(i64, Row)>; 2],
        (lower, upper): (i64, i64),
    ) -> Vec<(i64, Row)> {
        let meet = |(a, left): &(i64, Row), (b, right): &(i64, Row)| {
            let keys_match = left[0] == right[0] && (self.1 || !left[0].is_null());
            keys_match && (!self.0 || left[1] <= right[1]) && (lower..=upper).contains(&(b - a))
        };
        let mut all = Vec::new();
        for left in &sides[0] {
            let pairs =
                sides[1].iter().filter(|right| meet(left, right)).map(|right| (left.0, both(&left.1, &right.1)));
            match (join_type, pairs.clone().count()) {
                (JoinType::Semi, 1..) | (JoinType::Anti, 0) => all.push(left.clone()),
                (JoinType::Semi | JoinType::Anti, _) => {}
                (JoinType::Left | JoinType::Full, 0) => all.push((left.0, both(&left.1, &nulls()))),
                _ => all.extend(pairs),
            }
        }
        if matches!(join_type, JoinType::Right | JoinType::Full) {
            let alone = sides[1].iter().filter(|right| !sides[0].iter().any(|left| meet(left, right)));
            all.extend(alone.map(|right| (right.0, both(&nulls(), &right.1))));
        }
        sorted(all)
    }
}

#[test]
fn regular_joins_follow_inserts_updates_and_deletes() {
    for seed in 0..192 {
        let (random, bit) = (&mut StdRng::seed_from_u64(seed), |at: u64| (seed / 6) >> at & 1 == 1);
        let (join_type, updating, options) = (TYPES[seed as usize % 6], [bit(0), bit(1)], Options(bit(2), bit(3)));
        let plan = plan(JoinKind::Regular, join_type, updating, |join| options.apply(join));
        let mut bench = start(&plan, Setup::both()[usize::from(bit(4))]);
        let (mut sides, mut changes) = ([Vec::<(i64, Row)>::new(), Vec::new()], Vec::new());
        for step in 1..=60 {
            let (side, mut new) = (random.random_range(0..2), random_row(random));
            let action = if updating[side] && !sides[side].is_empty() { random.random_range(0..5) } else { 0 };
            if action < 2 {
                bench.insert(side, 0, new.clone()).unwrap();
                sides[side].push((0, new));
            } else {
                let at = random.random_range(0..sides[side].len());
                let (_, old) = sides[side].swap_remove(at);
                new[0] = old[0].clone();
                bench.send(side, if action == 2 { Kind::Delete } else { Kind::UpdateBefore }, 0, old).unwrap();
                if action > 2 {
                    bench.send(side, Kind::UpdateAfter, 0, new.clone()).unwrap();
                    sides[side].push((0, new));
                }
            }
            if step % 6 == 0 {
                changes.extend(bench.take().unwrap());
                let expected = options.nested_loop(join_type, &sides, (0, 0)).into_iter().map(|(_, row)| row);
                assert_eq!(apply(changes.clone()), expected.collect::<Vec<_>>(), "seed {seed}, step {step}");
            }
        }
        if updating == [false; 2] && matches!(join_type, JoinType::Inner | JoinType::Semi) {
            assert!(changes.iter().all(|(kind, _)| *kind == Kind::Insert), "seed {seed}");
        }
        if updating == [true; 2] {
            for (side, rows) in sides.into_iter().enumerate() {
                rows.into_iter().for_each(|(_, row)| bench.send(side, Kind::Delete, 0, row).unwrap());
            }
            changes.extend(bench.take().unwrap());
            assert_eq!((apply(changes).len(), bench.harness.stored_rows("op").unwrap()), (0, 0), "seed {seed}");
        }
    }
}

#[test]
fn a_regular_join_stays_right_when_keys_and_rows_outgrow_its_cache() {
    let mut bench = start(&plan(JoinKind::Regular, JoinType::Full, [true; 2], |_| {}), Setup::batched().partitions(1));
    let (random, mut sides, mut changes) = (&mut StdRng::seed_from_u64(1), [Vec::new(), Vec::new()], Vec::new());
    for step in 0..600 {
        let (side, key) = (random.random_range(0..2), random.random_range(-20..20).max(0));
        if random.random_ratio(1, 4) && !sides[side].is_empty() {
            let (_, old) = sides[side].swap_remove(step % sides[side].len());
            bench.send(side, Kind::Delete, 0, old).unwrap();
        } else {
            let new = row(key, random.random_range(0..40));
            bench.insert(side, 0, new.clone()).unwrap();
            sides[side].push((0, new));
        }
        if step % 10 == 9 {
            changes.extend(bench.take().unwrap());
        }
    }
    let expected = Options(false, false).nested_loop(JoinType::Full, &sides, (0, 0));
    assert_eq!(apply(changes), Vec::from_iter(expected.into_iter().map(|(_, row)| row)));
}

#[test]
fn interval_and_window_joins_agree_with_a_nested_loop_and_emit_nothing_late() {
    for seed in 0..96 {
        let (random, bit) = (&mut StdRng::seed_from_u64(seed), |at: u64| (seed / 6) >> at & 1 == 1);
        let (join_type, is_window, options) = (TYPES[seed as usize % 6], bit(0), Options(bit(1), bit(2)));
        let lower = random.random_range(-12..8);
        let bounds = if is_window { (0, 0) } else { (lower, lower + random.random_range(0..15)) };
        let kind = if is_window { JoinKind::Window(2, 2) } else { JoinKind::Interval(bounds.0, bounds.1) };
        let plan = plan(kind, join_type, [false; 2], |join| options.apply(join));
        let mut bench = start(&plan, Setup::both()[usize::from(bit(3))]);
        let (mut sides, mut emitted, mut promised) = ([Vec::new(), Vec::new()], Vec::new(), i64::MIN);
        for watermark in (-40..40).chain([1_000]) {
            bench.watermark(watermark).unwrap();
            if watermark < 1_000 {
                let (side, mut row) = (random.random_range(0..2), random_row(random));
                let mut time: i64 = watermark + random.random_range(1..6);
                if is_window {
                    time = time.div_euclid(10) * 10 + 9;
                    row[2] = Value::timestamp(Timestamp(time + 1));
                }
                bench.insert(side, time, row.clone()).unwrap();
                sides[side].push((time, row));
            }
            for (kind, time, row) in bench.take_timed().unwrap() {
                assert!(kind == Kind::Insert && time > promised, "seed {seed}: {time} after {promised}");
                emitted.push((time, row));
            }
            promised = bench.harness.watermark("op").unwrap().0;
        }
        assert_eq!(sorted(emitted), options.nested_loop(join_type, &sides, bounds), "seed {seed}");
    }
}

#[test]
fn timed_joins_drop_late_rows_and_clean_up() {
    for kind in [JoinKind::Interval(-5, 5), JoinKind::Window(2, 2), JoinKind::Temporal] {
        let end = if matches!(kind, JoinKind::Window(..)) { Value::timestamp(Timestamp(10)) } else { Value::Null };
        let (mut bench, row) = (simple(kind, JoinType::Left), vec![Value::Int(1), Value::Int(1), end]);
        bench.insert(0, 9, row.clone()).unwrap();
        bench.watermark(20).unwrap();
        bench.insert(0, 9, row.clone()).unwrap();
        assert_eq!(bench.take_timed().unwrap(), [(Kind::Insert, 9, both(&row, &nulls()))]);
        assert_eq!((bench.harness.late_events("op").unwrap(), bench.harness.stored_rows("op").unwrap()), (1, 0));
    }
}

#[test]
fn an_outer_join_replaces_a_row_without_a_partner_by_an_update() {
    let mut bench = simple(JoinKind::Regular, JoinType::Left);
    let (left, right) = (row(1, 1), row(1, 2));
    bench.watermark(50).unwrap();
    bench.insert(0, 7, left.clone()).unwrap();
    bench.insert(1, 60, right.clone()).unwrap();
    let (alone, pair) = (both(&left, &nulls()), both(&left, &right));
    let expected = [(Kind::Insert, 50, alone.clone()), (Kind::UpdateBefore, 60, alone), (Kind::UpdateAfter, 60, pair)];
    assert_eq!(bench.take_timed().unwrap(), expected);
}

#[test]
fn rows_expire_after_their_time_to_live() {
    let plan = Plan { state_ttl_ms: Some(10_000), ..plan(JoinKind::Regular, JoinType::Inner, [true; 2], |_| {}) };
    let mut bench = start(&plan, Setup::default());
    for number in [1, 2] {
        bench.harness.advance_time(6 * SECOND).unwrap();
        bench.insert(0, 0, row(1, number)).unwrap();
    }
    bench.harness.advance_time(4 * SECOND).unwrap();
    bench.insert(1, 0, row(1, 9)).unwrap();
    bench.send(0, Kind::Delete, 0, row(1, 1)).unwrap();
    assert_eq!(bench.take().unwrap(), [(Kind::Insert, both(&row(1, 2), &row(1, 9)))]);
    bench.harness.advance_time(20 * SECOND).unwrap();
    assert_eq!(bench.harness.stored_rows("op").unwrap(), 0);
}

#[test]
fn a_large_fan_out_takes_many_small_steps() {
    let wide = |number| vec![Value::Int(1), Value::Int(number), Value::Text("x".repeat(8_000))];
    let lefts: Vec<Row> = (0..100).chain([0; 100]).map(wide).collect();
    for kind in [JoinKind::Regular, JoinKind::Interval(0, 0), JoinKind::Temporal] {
        let mut bench = simple(kind.clone(), JoinType::Left);
        lefts.iter().for_each(|left| bench.insert(0, 5, left.clone()).unwrap());
        let mut right = row(1, 0);
        bench.insert(1, 5, right.clone()).unwrap();
        if kind == JoinKind::Regular {
            bench.send(1, Kind::UpdateBefore, 5, std::mem::replace(&mut right, row(1, 1))).unwrap();
            bench.send(1, Kind::UpdateAfter, 5, right.clone()).unwrap();
        }
        bench.watermark(6).unwrap();
        let mut changes = bench.take().unwrap();
        assert!(apply(changes.clone()) == sorted(lefts.iter().map(|left| both(left, &right)).collect()), "{kind:?}");
        if kind == JoinKind::Regular {
            bench.send(1, Kind::Delete, 6, right).unwrap();
            changes.extend(bench.take().unwrap());
            assert!(apply(changes) == sorted(lefts.iter().map(|left| both(left, &nulls())).collect()));
        }
        assert!(bench.harness.largest_step("op").unwrap() < 400_000, "{kind:?}");
    }
}

#[test]
fn a_temporal_join_takes_the_version_at_each_rows_time() {
    for setup in Setup::both() {
        let plan = plan(JoinKind::Temporal, JoinType::Left, [false, true], |join| Options(true, false).apply(join));
        let mut bench = start(&plan, setup);
        for (time, number) in [(9, 0), (10, 0), (19, 0), (19, 5), (20, 0), (30, 0), (41, 0)] {
            bench.insert(0, time, row(1, number)).unwrap();
        }
        bench.insert(1, 40, row(1, 4)).unwrap();
        bench.insert(1, 10, row(1, 1)).unwrap();
        bench.watermark(15).unwrap();
        bench.send(1, Kind::UpdateBefore, 20, row(1, 1)).unwrap();
        bench.send(1, Kind::UpdateAfter, 20, row(1, 2)).unwrap();
        bench.send(1, Kind::Delete, 30, row(1, 2)).unwrap();
        bench.watermark(100).unwrap();
        bench.insert(1, 35, row(1, 3)).unwrap();
        let found = bench.take_timed().unwrap().into_iter().map(|(_, time, row)| (time, row[4].as_int()));
        let expected = [(9, None), (10, Some(1)), (19, None), (19, Some(1)), (20, Some(2)), (30, None), (41, Some(4))];
        assert_eq!(sorted(found.collect()), expected);
        assert_eq!(bench.harness.stored_rows("op").unwrap(), 1, "only the current version");
    }
}

fn stored(bench: &mut Bench, state: &str) -> Vec<String> {
    let rows = bench.harness.state_rows("op", state).unwrap();
    rows.iter().map(|(_, sub, value)| format!("{sub:x?} {value:x?}").replace(", ", " ")).collect()
}

#[test]
fn states_have_golden_bytes() {
    let mut regular = simple(JoinKind::Regular, JoinType::Left);
    let mut temporal = simple(JoinKind::Temporal, JoinType::Left);
    for (side, number) in [(0, 2), (0, 2), (1, 3)] {
        regular.insert(side, 5, row(1, number)).unwrap();
        temporal.insert(side, 5, row(1, number)).unwrap();
    }
    temporal.send(1, Kind::Delete, 6, row(1, 3)).unwrap();
    let all = [stored(&mut regular, "rows"), stored(&mut temporal, "rows"), stored(&mut temporal, "versions")];
    let expected = [
        "[0 85 f6 5a ca 71 9f 74 f3] [0 2 1 3 2 3 4 0]",
        "[1 31 6c 27 92 4d 78 9d 11] [0 1 1 3 2 3 6 0]",
        "[0 80 0 0 0 0 0 0 5 85 f6 5a ca 71 9f 74 f3] [0 2 0 3 2 3 4 0]",
        "[1 7f ff ff ff ff ff ff f9] [0]",
        "[1 7f ff ff ff ff ff ff fa] [1 3 2 3 6 0]",
    ];
    assert_eq!(all.concat(), expected);
}

#[test]
fn what_cannot_run_is_refused() {
    for (kind, join_type, updating, cause) in [
        (JoinKind::Interval(0, 1), JoinType::Inner, [false, true], "interval or window join of an updating input"),
        (JoinKind::Temporal, JoinType::Inner, [true, true], "updating left input"),
        (JoinKind::Temporal, JoinType::Full, [false, true], "inner or a left join"),
    ] {
        let error = build(&plan(kind, join_type, updating, |_| {}), 2, &Functions::default()).err().unwrap();
        assert!(error.cause().contains(cause), "{error}");
    }
}
