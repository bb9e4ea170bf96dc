//! The connector `filesystem`.

use super::{insert, plan, query, query_in, result, start};
use keystead_stream::testing::Setup;
use keystead_stream::{ErrorKind, ErrorPolicy};
use std::fs;
use std::path::Path;

fn table(columns: &str, path: &Path, options: &str) -> String {
    format!("CREATE TABLE t ({columns}) WITH ('connector' = 'filesystem', 'path' = '{}', {options});", path.display())
}

#[test]
fn each_file_may_have_a_header_that_orders_its_cells() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("a.csv"), " 1,one\r\n\r\n  \r\n2,\"two\r\n\"\"lines\"\"\"").unwrap();
    fs::write(dir.path().join("b.csv"), "\u{feff}Name;extra;ID\nthree, too;x;3\n").unwrap();
    fs::write(dir.path().join("c.csv"), b"id,name\n4,caf\xe9\n,\n").unwrap();
    let table = table("id INT, name STRING, f STRING METADATA FROM 'file.name'", dir.path(), "'format' = 'csv'");
    let expected = ["NULL||c.csv", "1|one|a.csv", "2|two\r\n\"lines\"|a.csv", "3|three, too|b.csv", "4|café|c.csv"];
    assert_eq!(query(&format!("{table} SELECT * FROM t")).unwrap(), expected);
}

#[test]
fn rows_that_span_the_window_of_a_large_file_are_read_whole() {
    let dir = tempfile::tempdir().unwrap();
    let rows = |row: fn(usize, String) -> String| (0..3_000).map(|n| row(n, "é,".repeat(n % 700))).collect::<String>();
    fs::write(dir.path().join("csv"), rows(|n, text| format!("{n},\"{text}\n\"\r\n"))).unwrap();
    fs::write(dir.path().join("json"), rows(|n, text| format!("{{\"n\":{n},\"s\":\"{text}\\n\"}}\r\n"))).unwrap();
    let expected: Vec<String> = (0..3_000).map(|n| format!("{n}|{}\n", "é,".repeat(n % 700))).collect();
    for format in ["csv", "json"] {
        let table = table("n INT, s STRING", &dir.path().join(format), &format!("'format' = '{format}'"));
        assert!(query_in(&format!("{table} SELECT * FROM t"), Setup::batched()).unwrap() == expected, "{format}");
    }
}

#[test]
fn a_bad_line_names_its_file_line_and_column_and_follows_the_error_policy() {
    let dir = tempfile::tempdir().unwrap();
    let (path, long) = (dir.path().join("in.csv"), "x".repeat(1_100_000));
    fs::write(&path, format!("id,name\n1,\"a\nb\"\nx,c\n3\n4,{long}\n5,e\n6,\"open\n7,g\n")).unwrap();
    let script = format!("{} SELECT * FROM t", table("id INT, name STRING", &path, "'format' = 'csv'"));
    let error = query(&script).unwrap_err();
    assert_eq!((error.kind(), error.cause()), (ErrorKind::BadInput, "'x' is not a valid INT"));
    assert_eq!(error.location(), format!("{}, line 4, column id", path.display()));

    let plan = crate::plan::Plan { on_error: ErrorPolicy::DeadLetter, ..plan(&script).unwrap() };
    for setup in Setup::both() {
        let mut harness = start(&plan, setup).unwrap();
        harness.run_to_end().unwrap();
        assert_eq!(result(&mut harness, &plan), ["1|a\nb", "5|e", "7|g"]);
        let letters = harness.dead_letters().unwrap();
        let places: Vec<&str> = letters.iter().map(|letter| letter.location.split_once(", ").unwrap().1).collect();
        assert_eq!(places, ["line 4, column id", "line 5", "line 6", "line 8"]);
        assert_eq!(letters[0].input, "x,c");
    }
}

#[test]
fn what_is_written_in_each_format_is_read_back_from_its_partitions() {
    let columns = "id BIGINT, s STRING, d DECIMAL(30, 4), ts TIMESTAMP(6), x DOUBLE, b BOOLEAN, due DATE, part STRING";
    let data =
        "1,\"é\" \\,12345678901234567890.1234,1969-12-31 23:59:59.000001,1e300,true,2024-02-29,a/b=c.tmp; 2,,,,NaN,,,";
    let source = format!("CREATE TABLE s ({columns}) WITH ('connector' = 'values', 'data' = '{data}');");
    let expected = query(&format!("{source} SELECT * FROM s")).unwrap();
    for format in [
        "'csv', 'csv.null-literal' = '', 'csv.write-header' = 'true'",
        "'json', 'sink.compression' = 'gzip'",
        "'parquet'",
    ] {
        let dir = tempfile::tempdir().unwrap();
        let table = table(columns, dir.path(), &format!("'partition.keys' = 'part', 'format' = {format}"));
        // A batch that is published again adds nothing.
        (0..2).for_each(|_| drop(insert(&format!("{source} {table} INSERT INTO t SELECT * FROM s"))));
        assert_eq!(query(&format!("{table} SELECT * FROM t")).unwrap(), expected, "{format}");
        assert_eq!(query(&format!("{table} SELECT COUNT(*) FROM t")).unwrap(), ["2"], "{format}");
        assert!(
            dir.path().join("part=a%2Fb%3Dc%2Etmp").is_dir() && dir.path().join("part=__DEFAULT_PARTITION__").is_dir()
        );
    }
}

#[test]
fn a_parquet_file_is_resumed_at_any_row_and_a_missing_column_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let source = "CREATE TABLE s (amount INT) WITH ('connector' = 'values', 'data' = '1;2;3;4;5');";
    let table = |columns| table(columns, dir.path(), "'format' = 'parquet'");
    insert(&format!("{source} {} INSERT INTO t SELECT * FROM s", table("amount INT")));
    assert_eq!(query(&format!("{} SELECT * FROM t", table("amount BIGINT"))).unwrap(), ["1", "2", "3", "4", "5"]);
    let error = query(&format!("{} SELECT * FROM t", table("amuont INT"))).unwrap_err();
    assert_eq!(error.remedy(), "did you mean 'amount'?");
}

#[test]
fn debezium_events_are_a_changelog() {
    let dir = tempfile::tempdir().unwrap();
    let events = r#"{"op":"r","before":null,"after":{"id":1,"n":10}}
        {"op":"c","after":{"id":2,"n":20},"source":{"table":"t"}}
        {"op":"u","before":{"id":1,"n":10},"after":{"id":1,"n":11}}
        {"op":"d","before":{"id":2,"n":20},"after":null}"#;
    fs::write(dir.path().join("events"), events).unwrap();
    let table = table("id INT, n INT", dir.path(), "'format' = 'debezium-json'");
    assert_eq!(query(&format!("{table} SELECT * FROM t")).unwrap(), ["1|11"]);
}
