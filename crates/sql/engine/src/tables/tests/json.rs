//! The format `json`.

use super::{plan, query, result, start};
use keystead_sql_streaming::plan::Op;
use keystead_sql_streaming::plan::Plan;
use keystead_stream::Result;
use keystead_stream::testing::Setup;

fn read(columns: &str, ignores_errors: bool, lines: &str, select: &str) -> Result<Vec<String>> {
    let file = tempfile::Builder::new().prefix("rows").tempfile().unwrap();
    std::fs::write(&file, lines).unwrap();
    query(&format!(
        "CREATE TABLE t ({columns}) WITH ('connector' = 'filesystem', 'path' = '{}', 'format' = 'json',
           'json.ignore-parse-errors' = '{ignores_errors}'); SELECT {select} FROM t",
        file.path().display()
    ))
}

#[test]
fn each_object_of_an_array_is_read_once_wherever_the_source_is_reopened() {
    let lines = "[{\"n\":1}, {\"n\":2}, {\"n\":3}]\n{\"n\":4}\n [{\"n\":5},{\"n\":6}]";
    for ignores_errors in [false, true] {
        assert_eq!(read("n INT", ignores_errors, lines, "n").unwrap(), ["1", "2", "3", "4", "5", "6"]);
    }
    let mixed = r#"[{"n":1}, 7, {"n":2}]"#;
    assert_eq!(read("n INT", true, mixed, "n").unwrap(), ["1", "2"]);
    assert!(read("n INT", false, mixed, "n").is_err());
}

#[test]
fn an_ignored_error_loses_only_the_wrong_value() {
    let (columns, line) = (
        "a ARRAY<INT>, r ROW<x INT, y INT>, m MAP<STRING, INT>",
        r#"{"a": [-1.9, "1.5", 1e2, 3000000000], "r": {"y": "x", "x": 1}, "m": {"x": 1, "y": "x"}}"#,
    );
    assert_eq!(read(columns, true, line, "*").unwrap(), ["[-1, NULL, 100, NULL]|(1, NULL)|{x=1, y=NULL}"]);
    assert!(read(columns, false, line, "*").is_err());
}

#[test]
fn a_map_has_each_key_once_and_is_equal_in_any_order() {
    let (line, select) = (r#"{"m": {"a": 1, "b": 2, "a": 3}}"#, "m['a'], CARDINALITY(m), m = MAP['a', 3, 'b', 2]");
    assert_eq!(read("m MAP<STRING, INT>", false, line, select).unwrap(), ["3|2|TRUE"]);
}

#[test]
fn an_array_that_is_too_long_is_no_ignored_error() {
    let line = format!("[{}{{}}]", "{},".repeat(10_000));
    assert!(read("n INT", true, &line, "n").unwrap_err().to_string().contains("more than 10000 rows"));
}

#[test]
fn a_stored_plan_keeps_skipping_or_reading_arrays_also_when_it_is_planned_again() {
    let file = tempfile::Builder::new().prefix("rows").tempfile().unwrap();
    std::fs::write(&file, "[{\"n\":1}]\n{\"n\":2}").unwrap();
    let options = "'connector' = 'filesystem', 'format' = 'json', 'json.ignore-parse-errors' = 'true'";
    let script = format!("CREATE TABLE t (n INT) WITH ({options}, 'path' = '{}'); TABLE t", file.path().display());
    for (format, reads_arrays, expected) in [(1, None, &["2"][..]), (2, Some("true"), &["1", "2"])] {
        let mut stored = Plan { format, ..plan(&script).unwrap() };
        let Op::Scan(scan) = &mut stored.nodes[0].op else { panic!("a plan starts with a scan") };
        scan.table.options.extend(reads_arrays.map(|value| ("json.read-arrays".to_owned(), value.to_owned())));
        let saved = keystead_sql_streaming::migrate::plan(stored).unwrap();
        let mut harness = start(&saved, Setup::batched()).unwrap();
        harness.run_to_end().unwrap();
        assert_eq!(result(&mut harness, &saved), expected);

        let mut settings = keystead_sql_planner::Settings::default();
        settings.follow(&saved);
        assert_eq!(super::plan_with(&script, settings).unwrap(), saved);
    }
}

#[test]
fn a_stored_plan_whose_table_asks_to_read_arrays_is_unchanged_when_it_is_planned_again() {
    let script = "CREATE TABLE t (n INT) WITH ('connector' = 'filesystem', 'path' = '/unused', 'format' = 'json',
        'json.ignore-parse-errors' = 'true', 'json.read-arrays' = 'true'); TABLE t";
    let mut stored = Plan { format: 2, ..plan(script).unwrap() };
    let Op::Scan(scan) = &mut stored.nodes[0].op else { panic!("a plan starts with a scan") };
    scan.table.options.insert("json.read-arrays".to_owned(), "true".to_owned());
    let saved = keystead_sql_streaming::migrate::plan(stored).unwrap();

    let mut settings = keystead_sql_planner::Settings::default();
    settings.follow(&saved);
    assert_eq!(super::plan_with(script, settings).unwrap(), saved);
}

#[test]
fn a_long_array_without_objects_is_an_ignored_error() {
    assert_eq!(read("n INT", true, &format!("[{}0]\n{{\"n\":1}}", "0,".repeat(10_000)), "n").unwrap(), ["1"]);
}
