//! Tests of what runs inside sources and behind stages.

use super::{build, testing};
use crate::tables::CONNECTORS;
use keystead_sql_planner::catalog::Catalog;
use keystead_sql_planner::{self as planner, Settings};
use keystead_sql_streaming::dataflow::RESULT;
use keystead_sql_streaming::plan::Plan;
use keystead_sql_syntax::{self as syntax, Statement};
use keystead_sql_types::budget::Budget;
use keystead_sql_types::data::Value;
use keystead_sql_types::functions::Functions;
use keystead_stream::engine::Kind::{self, Delete, Insert, UpdateAfter, UpdateBefore};
use keystead_stream::testing::Setup;
use keystead_stream::{ErrorKind, ErrorPolicy, Result, Timestamp};

/// Plans a query over the table `t(k INT, v INT, ...)` with these rows.
fn plan(more_columns: &str, data: &str, query: &str) -> Result<Plan> {
    let table = format!(
        "CREATE TABLE t (k INT, v INT{more_columns}) WITH ('connector' = 'values', 'changelog' = '{}', 'data' = '{data}')",
        data.contains("-U")
    );
    let (mut catalog, functions) = (Catalog::default(), Functions::new());
    let Statement::Create(create) = &syntax::parse(&table)?[0] else { panic!("{table}") };
    catalog.entries.insert("t".into(), planner::define(create, &catalog, &functions, CONNECTORS)?);
    planner::plan(&syntax::parse(query)?[0], &catalog, &Settings::default(), &functions, &[], CONNECTORS)
}

fn numbers(changes: Vec<(Kind, Vec<Value>)>) -> Vec<(Kind, Vec<i64>)> {
    changes
        .into_iter()
        .map(|(kind, row)| (kind, row.iter().map(|value| value.as_int().unwrap_or(-1)).collect()))
        .collect()
}

/// The changes, which are the same when the source is reopened after every row.
fn changes(plan: &Plan) -> Vec<(Kind, Vec<i64>)> {
    let [replayed, batched] = Setup::both().map(|setup| numbers(testing::run(plan, &Functions::new(), setup).unwrap()));
    assert_eq!(replayed, batched);
    batched
}

fn uids(plan: &Plan) -> Vec<String> {
    build(plan, &Functions::new()).unwrap().graph().nodes.iter().map(|node| node.uid.clone()).collect()
}

const TIMED: &str = ", ts AS TO_TIMESTAMP_LTZ(v, 3), WATERMARK FOR ts AS ts - INTERVAL '0.005' SECOND";

#[test]
fn a_query_of_a_groups_state_gets_its_aggregates() {
    let query = "SELECT k, SUM(v), SUM(v * 2), COUNT(DISTINCT v), MIN(v) FROM t GROUP BY k";
    let state = |data: &str, key: &str| {
        let plan = plan("", data, query).unwrap();
        let dataflow = build(&plan, &Functions::new()).unwrap();
        let key = dataflow.json_keys(dataflow.graph().find("group-1").unwrap()).unwrap().to_stored(key).unwrap();
        let [setup, _] = Setup::both();
        let mut harness = testing::start(&plan, &Functions::new(), setup).unwrap();
        harness.run_to_end().unwrap();
        harness.state::<serde_json::Value>("group-1", "keys", &key).unwrap()
    };
    let inserted = serde_json::json!({"rows": 3, "sum": 17, "sum0": 34, "count": 2, "min": 5});
    assert_eq!(state("1,5; 2,9; 1,7; 1,5", "1"), Some(inserted));
    assert_eq!(state("1,5", "2"), None);
    let updated = serde_json::json!({"rows": 1, "sum": 7, "sum0": 14, "count": 1});
    assert_eq!(state("+I,1,5; -U,1,5; +U,1,7", "1"), Some(updated));
}

#[test]
fn a_filter_splits_update_pairs_and_unchanged_pairs_are_dropped() {
    let data = "+I,1,5; -U,1,5; +U,1,20; -U,1,20; +U,1,21; -U,1,21; +U,1,30; -U,1,30; +U,1,2; -D,1,2";
    let plan = plan("", data, "SELECT v / 10 FROM t WHERE v > 9").unwrap();
    assert_eq!(changes(&plan), [(Insert, vec![2]), (UpdateBefore, vec![2]), (UpdateAfter, vec![3]), (Delete, vec![3])]);
}

#[test]
fn a_row_that_fails_follows_the_error_policy_and_its_batch_is_kept() {
    let mut plan = plan("", "1,2; 2,0; 3,4; 2147483647,1", "SELECT (k + 7) / v FROM t").unwrap();
    for setup in Setup::both() {
        plan.on_error = ErrorPolicy::Stop;
        let mut harness = testing::start(&plan, &Functions::new(), setup).unwrap();
        assert_eq!(harness.run_to_end().unwrap_err().cause(), "division by zero");
        assert_eq!(numbers(testing::take(&mut harness, &plan).unwrap()), [(Insert, vec![4])]);

        plan.on_error = ErrorPolicy::DeadLetter;
        let mut harness = testing::start(&plan, &Functions::new(), setup).unwrap();
        harness.run_to_end().unwrap();
        assert_eq!(numbers(testing::take(&mut harness, &plan).unwrap()), [(Insert, vec![4]), (Insert, vec![2])]);
        let letters: Vec<_> =
            harness.dead_letters().unwrap().into_iter().map(|letter| (letter.error, letter.input)).collect();
        assert_eq!(letters[0], ("division by zero".into(), r#"{"k":2,"v":0}"#.into()));
        assert_eq!((letters.len(), letters[1].0.as_str()), (2, "the result is out of the range of INT"));
    }
}

#[test]
fn a_result_that_fails_behind_a_stage_retracts_the_one_before_and_keeps_the_state() {
    let mut plan = plan("", "1,2; 1,-2; 1,3", "SELECT 6 / SUM(v) FROM t GROUP BY k").unwrap();
    plan.on_error = ErrorPolicy::DeadLetter;
    let changes = numbers(testing::run(&plan, &Functions::new(), Setup::restoring()).unwrap());
    assert_eq!(changes, [(Insert, vec![3]), (Delete, vec![3]), (Insert, vec![2])]);
}

#[test]
fn every_row_advances_the_watermark_even_if_it_is_filtered_out() {
    let query = "SELECT COUNT(*) FROM TABLE(TUMBLE(TABLE t, DESCRIPTOR(ts), INTERVAL '1' SECOND)) WHERE k = 1 \
        GROUP BY window_start, window_end";
    let plan = plan(TIMED, "1,10; 0,50; 1,20; 1,", query).unwrap();
    let mut harness = testing::start(&plan, &Functions::new(), Setup::batched()).unwrap();
    for expected in [5, 45, 45] {
        harness.read("scan-t", 1).unwrap();
        assert_eq!(harness.watermark("scan-t").unwrap(), Timestamp(expected));
    }
    assert_eq!(harness.run_to_end().unwrap_err().cause(), "the event time ts is NULL");
}

#[test]
fn unions_and_unnest_feed_the_right_input_of_a_stage() {
    let query = "SELECT a.x, t.v FROM (SELECT k AS x FROM t UNION ALL SELECT e FROM t CROSS JOIN UNNEST(ARRAY[v, 9]) AS u(e)) AS a \
        JOIN t ON a.x = t.k";
    let rows = testing::apply(
        testing::run(&plan("", "1,2; 2,5", query).unwrap(), &Functions::new(), Setup::batched().partitions(3)).unwrap(),
    );
    assert_eq!(rows, [[1, 2], [2, 5], [2, 5]].map(|row| row.map(Value::Int)));
}

#[test]
fn a_source_never_filters_or_routes_by_a_volatile_value() {
    let has_stage =
        |query: &str| uids(&plan(", seen AS NOW()", "1,2", query).unwrap()).contains(&"scan-t:rows".to_owned());
    assert!(!has_stage("SELECT k, MAX(seen) FROM t GROUP BY k"));
    assert!(has_stage("SELECT COUNT(*) FROM t GROUP BY seen"));
    assert!(has_stage("SELECT k FROM t WHERE RAND() < 0.5"));

    let clocked = plan("", "1,2", "SELECT NOW() FROM t WHERE SECOND(NOW()) = 7").unwrap();
    let mut harness = testing::start(&clocked, &Functions::new(), Setup::restoring()).unwrap();
    harness.set_time(Timestamp(7_001)).unwrap();
    harness.run_to_end().unwrap();
    assert_eq!(numbers(testing::take(&mut harness, &clocked).unwrap()), [(Insert, vec![7_001_000])]);

    for query in ["SELECT a.k FROM t a LEFT JOIN t b ON a.k < b.k * RAND()", "SELECT seen FROM t"] {
        let over_updates = plan(", seen AS NOW()", "+I,1,2; -U,1,2; +U,1,3", query);
        let error = over_updates.and_then(|plan| build(&plan, &Functions::new()).map(drop)).unwrap_err();
        assert!(error.cause().contains("rows that are updated"), "{error}");
    }
}

#[test]
fn a_stored_plan_of_format_1_runs_with_the_same_uids() {
    let stored: Plan = serde_json::from_str(include_str!("plan_format_1.json")).unwrap();
    let plan = keystead_sql_streaming::migrate::plan(stored.clone()).unwrap();
    assert_eq!(uids(&plan), ["scan-t", "window-1", "group-1", RESULT]);
    let rows = testing::apply(testing::run(&plan, &Functions::new(), Setup::batched()).unwrap());
    assert_eq!(rows, [[Value::Text("k1".into()), Value::Decimal(45)]]);
    let text: serde_json::Value = serde_json::from_str(include_str!("plan_format_1.json")).unwrap();
    assert_eq!(serde_json::to_value(&stored).unwrap(), text);
    let later = Plan { format: keystead_sql_streaming::plan::FORMAT + 1, ..plan };
    assert!(build(&later, &Functions::new()).is_err());
    assert_eq!(keystead_sql_streaming::migrate::plan(later), None);
}

#[test]
fn a_retraction_that_exceeds_a_limit_is_reported() {
    let start = |data: &str, query: &str| {
        let plan = Plan { on_error: ErrorPolicy::DeadLetter, ..plan("", data, query).unwrap() };
        testing::start(&plan, &Functions::new(), Setup::batched()).unwrap()
    };
    let mut alone = start("-U,1,2000000; +U,1,5", "SELECT REPEAT('x', v) FROM t");
    alone.run_to_end().unwrap();
    assert_eq!(alone.dead_letters().unwrap().len(), 1);

    // Each row of this update fits alone.
    let mut pair = start("-U,1,900000; +U,1,900001", "SELECT REPEAT('x', v), REPEAT('y', v), REPEAT('z', v) FROM t");
    let error = Budget::new(4 << 20).run(|| pair.run_to_end()).unwrap_err();
    assert!(error.kind() == ErrorKind::Fatal && error.cause().contains("budget"), "{error}");
}
