//! `MATCH_RECOGNIZE` from its plan. The automaton's own tests are in `keystead-stream`.

use super::build;
use crate::data::{Column, Row, SqlType, Value};
use crate::dataflow::testing::Bench;
use crate::expr::Expr;
use crate::functions::Functions;
use crate::plan::{Aggregate, FORMAT, Match, Node, Op, Plan, Reference, Skip, SortKey, Variable};
use keystead_stream::Result;
use keystead_stream::engine::ErrorPolicy;
use keystead_stream::testing::Setup;

fn less(left: Expr, right: Expr) -> Option<Expr> {
    Some(Expr::Call("<".into(), vec![left, right], SqlType::Boolean))
}

fn number(number: i64) -> Expr {
    Expr::Literal(Value::Int(number), SqlType::BigInt)
}

/// `PATTERN (fits+ spills) DEFINE fits AS SUM(fits.n) < 10, spills AS LAST(fits.n) < spills.n`, with the measures
/// `SUM(fits.n), LAST(fits.n), spills.n, FIRST(n, 1), LAST(fits.n, 1)`.
fn spec(skip: Skip) -> Match {
    let sum =
        Aggregate { function: "sum".into(), arguments: vec![1], distinct: false, filter: None, ty: SqlType::BigInt };
    let references = [
        Reference::Aggregate(Some(0), sum),
        Reference::Last(Some(0), 1, 0),
        Reference::Last(Some(1), 1, 0),
        Reference::First(None, 1, 1),
        Reference::Last(Some(0), 1, 1),
    ];
    let fits =
        Variable { name: "fits".into(), times: (1, None), greedy: true, define: less(Expr::Column(0), number(10)) };
    let define = less(Expr::Column(1), Expr::Column(2));
    Match {
        keys: vec![0],
        by_arrival: false,
        order: Vec::new(),
        pattern: vec![fits, Variable { name: "spills".into(), times: (1, Some(1)), greedy: true, define }],
        within: None,
        skip,
        references: references.map(|reference| (reference, SqlType::BigInt)).to_vec(),
        measures: (0..5).map(Expr::Column).collect(),
    }
}

fn start(spec: Match, updating: bool, setup: Setup) -> Result<Bench> {
    let columns = vec![Column::new("k", SqlType::BigInt), Column::new("n", SqlType::BigInt)];
    let node = |op, inputs| Node { op, inputs, columns: columns.clone(), updating, unique_key: None };
    let nodes = vec![node(Op::Values(Vec::new()), Vec::new()), node(Op::Match(spec), vec![0])];
    let plan = Plan { format: FORMAT, nodes, state_ttl_ms: None, on_error: ErrorPolicy::Stop };
    Bench::new(build(&plan, 1, &Functions::default())?, setup)
}

fn row(number: i64) -> Row {
    vec![Value::Int(7), Value::Int(number)]
}

/// The matches in these (time, number) pairs, with -1 for `NULL`.
fn matches(spec: &Match, rows: &[(i64, i64)]) -> Vec<Vec<i64>> {
    let [restored, batched] = Setup::both().map(|setup| {
        let mut bench = start(spec.clone(), false, setup).unwrap();
        rows.iter().for_each(|(time, number)| bench.insert(0, *time, row(*number)).unwrap());
        bench.end().unwrap();
        let rows = bench.take().unwrap().into_iter();
        rows.map(|(_, row)| row.iter().map(|value| value.as_int().unwrap_or(-1)).collect()).collect::<Vec<Vec<_>>>()
    });
    assert_eq!(restored, batched);
    restored
}

const ROWS: [(i64, i64); 5] = [(2, 3), (1, 2), (4, 5), (3, 4), (5, 20)];

#[test]
fn references_see_the_matched_rows_in_the_order_of_time() {
    assert_eq!(matches(&spec(Skip::PastLastRow), &ROWS), [[7, 9, 4, 5, 3, 3]]);
    let overlapping = [[7, 9, 4, 5, 3, 3], [7, 7, 4, 5, 4, 3], [7, 9, 5, 20, 5, 4], [7, 5, 5, 20, 20, -1]];
    assert_eq!(matches(&spec(Skip::ToNextRow), &ROWS), overlapping);
    assert_eq!(matches(&spec(Skip::ToLast(0)), &ROWS), [overlapping[0], overlapping[2], overlapping[3]]);
    assert_eq!(matches(&spec(Skip::ToFirst(1)), &ROWS), [overlapping[0], overlapping[3]]);
}

#[test]
fn a_greedy_variable_gives_rows_back_and_a_reluctant_one_stops_early() {
    assert_eq!(matches(&spec(Skip::PastLastRow), &[(1, 2), (2, 3), (3, 1)]), [[7, 2, 2, 3, 3, -1]]);
    let mut reluctant = spec(Skip::PastLastRow);
    reluctant.pattern[0].greedy = false;
    assert_eq!(matches(&reluctant, &ROWS), [[7, 2, 2, 3, 3, -1], [7, 4, 4, 5, 5, -1]]);
}

#[test]
fn a_match_is_shorter_than_within() {
    let within = Match { within: Some(3), ..spec(Skip::PastLastRow) };
    assert_eq!(matches(&within, &ROWS), [[7, 5, 3, 4, 3, 2], [7, 5, 5, 20, 20, -1]]);
}

#[test]
fn rows_follow_order_by_or_their_arrival() {
    let order = vec![SortKey { column: 1, descending: true, nulls_first: false }];
    let rows = [(1, 8), (1, 9), (2, 30)];
    assert_eq!(matches(&spec(Skip::PastLastRow), &rows), [[7, 8, 8, 9, 9, -1]]);
    assert_eq!(matches(&Match { order, ..spec(Skip::PastLastRow) }, &rows), [[7, 8, 8, 30, 30, -1]]);
    let by_arrival = Match { by_arrival: true, ..spec(Skip::PastLastRow) };
    assert_eq!(matches(&by_arrival, &[(2, 8), (1, 9)]), [[7, 8, 8, 9, 9, -1]]);
}

#[test]
fn a_match_is_not_late_and_a_late_row_is_dropped() {
    let mut bench = start(spec(Skip::PastLastRow), false, Setup::default()).unwrap();
    bench.insert(0, 1, row(8)).unwrap();
    bench.insert(0, 5, row(9)).unwrap();
    bench.watermark(5).unwrap();
    bench.insert(0, 5, row(1)).unwrap();
    assert_eq!((bench.harness.watermark("op").unwrap().0, bench.harness.late_events("op").unwrap()), (4, 1));
    bench.watermark(6).unwrap();
    assert_eq!(bench.take_timed().unwrap().iter().map(|(_, time, _)| *time).collect::<Vec<_>>(), [5]);
    assert_eq!(bench.harness.stored_rows("op").unwrap(), 0);
}

#[test]
fn a_match_that_waits_keeps_its_last_rows_time_if_within_bounds_the_wait() {
    for (within, watermark, expected) in [(Some(10), -1, [2, 22]), (None, 9, [10, 22])] {
        let mut bench = start(Match { within, ..spec(Skip::PastLastRow) }, false, Setup::default()).unwrap();
        for (time, number) in [(1, 4), (2, 5), (10, 1), (20, 30), (21, 4), (22, 5)] {
            bench.insert(0, time, row(number)).unwrap();
            if time == 10 {
                bench.watermark(10).unwrap();
                assert_eq!(bench.harness.watermark("op").unwrap().0, watermark);
            }
        }
        bench.end().unwrap();
        let times = bench.take_timed().unwrap().into_iter().filter(|(_, _, row)| row[3] == Value::Int(5));
        assert_eq!(times.map(|(_, time, _)| time).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn a_waiting_row_has_golden_bytes() {
    let order = vec![SortKey { column: 1, descending: false, nulls_first: true }];
    let mut bench = start(Match { order, ..spec(Skip::PastLastRow) }, false, Setup::default()).unwrap();
    bench.insert(0, 5, row(1)).unwrap();
    let sub = b"\0\x80\0\0\0\0\0\0\x05\x03\x80\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0";
    assert_eq!(
        bench.harness.state_rows("op", "events").unwrap(),
        [(vec![3, 14], sub.to_vec(), vec![3, 14, 3, 2, 3, 10])]
    );
}

#[test]
fn what_cannot_run_is_refused() {
    let refusal = |spec, updating| start(spec, updating, Setup::default()).err().unwrap().to_string();
    assert!(refusal(spec(Skip::PastLastRow), true).contains("updating input"));
    let mut empty = spec(Skip::PastLastRow);
    empty.pattern.iter_mut().for_each(|variable| variable.times.0 = 0);
    assert!(refusal(empty, false).contains("can match no events"));
}
