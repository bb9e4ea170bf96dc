//! Which operators are picked, and what they read.

use super::{Script, assert_none};
use keystead_sql_streaming::plan::{Op, Plan};
use std::path::Path;

/// The first word of each line of `EXPLAIN`, without projections.
fn operators(explained: &str) -> String {
    let words = explained.lines().filter_map(|line| line.split(' ').nth(1));
    words.filter(|word| !["Calc", "Collect"].contains(word)).collect::<Vec<_>>().join(" ")
}

fn scanned(plan: &Plan) -> Vec<(Vec<usize>, bool)> {
    let scans = plan.nodes.iter().filter_map(|node| if let Op::Scan(scan) = &node.op { Some(scan) } else { None });
    scans.map(|scan| (scan.read.clone(), scan.watermark.is_some())).collect()
}

#[test]
fn nexmark_is_planned_with_the_cheapest_operators() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../benches/nexmark/queries");
    let read = |name: &str| std::fs::read_to_string(folder.join(format!("{name}.sql"))).unwrap();
    let mut script = Script::default();
    script.execute(&read("tables").replace("${DATA}", "/data"), &[]).unwrap();
    let expected = |query| match query {
        3 | 20 => "Scan Scan Join",
        4 => "Scan Scan Join Group Group",
        5 => "Scan WindowGroup WindowGroup WindowJoin",
        6 => "Scan Scan Join Group Rank Group",
        7 => "Scan WindowGroup Join",
        8 => "Scan WindowGroup Scan WindowGroup WindowJoin",
        9 => "Scan Scan Join Rank",
        11 | 12 => "Scan WindowGroup",
        13 => "Scan LookupJoin",
        15..=17 => "Scan Group",
        18 | 19 => "Scan Rank",
        _ => "Scan",
    };
    assert_none((0..=22).filter_map(|query| {
        let explained = script.explain(&read(&format!("q{query}")));
        (operators(&explained) != expected(query)).then(|| format!("q{query}:\n{explained}"))
    }));
}

#[test]
fn the_condition_and_the_order_pick_the_operator() {
    let script = Script::with_tables();
    let dedup = |order| format!("SELECT id FROM e QUALIFY ROW_NUMBER() OVER (PARTITION BY k ORDER BY {order}) = 1");
    let join = |condition| format!("SELECT id FROM e JOIN r ON e.k = r.k AND {condition}");
    let queries = [
        (dedup("ts"), "Rank FirstByTime by (k)"),
        (dedup("ts DESC"), "Rank LastByTime by (k)"),
        (dedup("PROCTIME()"), "Rank FirstByArrival by (k)"),
        (dedup("ts, id"), "Rank 1 to 1 of (ts, id) by (k)"),
        (join("r.ts > e.ts AND e.ts + INTERVAL '1' SECOND >= r.ts"), "IntervalJoin 1 to 1000 ms Inner on (k = k) <-"),
        (join("e.ts = r.ts - INTERVAL '2' SECOND"), "IntervalJoin 2000 to 2000 ms"),
        (join("r.ts > e.ts"), " Join Inner on (k = k) where"),
        (join("r.ts BETWEEN e.ts AND e.ts + INTERVAL '1' MONTH"), " Join Inner"),
        (
            "SELECT id, label FROM e JOIN m FOR SYSTEM_TIME AS OF PROCTIME() ON m.k = e.k".into(),
            "LookupJoin m on (k = k) <-",
        ),
        ("SELECT k, COUNT(*) FROM e GROUP BY k".into(), "[updating by (k)]"),
    ];
    assert_none(queries.into_iter().filter_map(|(query, expected)| {
        let explained = script.explain(&query);
        (!explained.contains(expected)).then(|| format!("{query}:\n{explained}"))
    }));
}

#[test]
fn only_the_needed_columns_and_watermarks_are_read() {
    let script = Script::with_tables();
    assert_eq!(scanned(&script.plan("SELECT v FROM (SELECT * FROM e) WHERE id > 3").unwrap()), [(vec![0, 3], false)]);
    assert_eq!(scanned(&script.plan("SELECT COUNT(*) FROM e").unwrap()), [(vec![], false)]);
    let windowed = script.plan("SELECT MAX(v) FROM e GROUP BY TUMBLE(ts, INTERVAL '1' HOUR)").unwrap();
    assert_eq!(scanned(&windowed), [(vec![2, 3], true)]);
}

#[test]
fn a_join_stores_only_the_rows_and_columns_that_it_needs() {
    let plan = Script::with_tables().plan("SELECT a.id FROM e a, e b WHERE a.k = b.k AND b.v > 3").unwrap();
    assert_eq!(scanned(&plan).len(), 1);
    let join = plan.nodes.iter().find(|node| matches!(node.op, Op::Join(_))).unwrap();
    let [left, right] = [0, 1].map(|side| &plan.nodes[join.inputs[side]]);
    assert_eq!((left.columns.len(), right.columns.len()), (2, 1));
    assert!(matches!(right.op, Op::Calc { filter: Some(_), .. }));
}

#[test]
fn the_inserts_of_a_statement_set_share_their_work() {
    let set = "EXECUTE STATEMENT SET BEGIN
        INSERT INTO m SELECT k, CAST(SUM(v) AS STRING) FROM e GROUP BY k;
        INSERT INTO m (k) SELECT k FROM e GROUP BY k HAVING SUM(v) > 9;
        INSERT INTO file SELECT k, id FROM e;
        END";
    assert_eq!(operators(&Script::with_tables().explain(set)), "Scan Group Insert Insert Insert");
}

#[test]
fn hints_and_settings_reach_the_plan() {
    let query = "SET 'table.exec.state.ttl' = '2 h'; SET 'pipeline.on-error' = 'dead-letter';
        SELECT /*+ BROADCAST(f) */ k FROM file /*+ OPTIONS('path' = '/other') */ AS f";
    let plan = Script::with_tables().plan(query).unwrap();
    assert_eq!((plan.state_ttl_ms, plan.on_error), (Some(7_200_000), keystead_stream::engine::ErrorPolicy::DeadLetter));
    assert!(matches!(&plan.nodes[0].op, Op::Scan(scan) if scan.table.options["path"] == "/other"));
}

#[test]
fn a_false_filter_keeps_its_input_and_its_time_attribute() {
    let mut script = Script::with_tables();
    let view = "CREATE VIEW tagged AS SELECT 'a' AS src, k, ts FROM e UNION ALL SELECT 'b', k, ts FROM r";
    script.execute(view, &[]).unwrap();
    let rows = "FROM tagged WHERE src = 'a'";
    let queries = [
        (format!("SELECT COUNT(*) {rows} GROUP BY TUMBLE(ts, INTERVAL '1' MINUTE)"), "WindowGroup"),
        (format!("SELECT COUNT(*) OVER (PARTITION BY k ORDER BY ts) {rows}"), " Over "),
        (format!("SELECT k {rows} QUALIFY ROW_NUMBER() OVER (PARTITION BY k ORDER BY ts) = 1"), "Rank FirstByTime"),
        ("INSERT INTO file SELECT k, id FROM e WHERE 1 = 0".to_owned(), "Scan"),
        ("INSERT INTO file SELECT k, id FROM e WHERE v > 6 AND v < 5".to_owned(), "Scan"),
    ];
    assert_none(queries.into_iter().filter_map(|(query, expected)| {
        let explained = script.explain(&query);
        (!explained.contains(expected)).then(|| format!("{query}:\n{explained}"))
    }));
}
