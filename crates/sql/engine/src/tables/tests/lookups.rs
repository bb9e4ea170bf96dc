//! Lookup joins with files.

use super::{changelog, insert, plan, query, result, start};
use keystead_stream::ErrorKind;
use keystead_stream::testing::Setup;
use std::fs;
use std::path::Path;
use std::time::Duration;

const JOIN: &str = "SELECT n, name FROM s LEFT JOIN f FOR SYSTEM_TIME AS OF PROCTIME() ON s.k = f.k";

fn tables(changes: &str, path: &Path, options: &str) -> String {
    let options = format!("'connector' = 'filesystem', 'path' = '{}', {options}", path.display());
    let stream = changelog("s", "n INT, k INT", changes);
    format!("{stream} CREATE TABLE f (name STRING, k BIGINT, arrival AS PROCTIME()) WITH ({options});")
}

#[test]
fn a_row_is_joined_with_all_rows_of_its_key() {
    for format in ["'csv'", "'json', 'source.monitor-interval' = '1 h'", "'parquet', 'partition.keys' = 'k'"] {
        let dir = tempfile::tempdir().unwrap();
        let tables = tables("+I,1,7; +I,2,8; +I,3,9; +I,4,", dir.path(), &format!("'format' = {format}"));
        insert(&format!("{tables} INSERT INTO f VALUES ('a', 7), ('b', 8), ('c', 7), ('d', NULL)"));
        assert_eq!(query(&format!("{tables} {JOIN}")).unwrap(), ["1|a", "1|c", "2|b", "3|NULL", "4|NULL"], "{format}");
    }
}

#[test]
fn the_time_may_be_the_right_tables_processing_time() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("f"), "a,7").unwrap();
    let tables = tables("+I,1,7", dir.path(), "'format' = 'csv'");
    let as_of = |time| query(&format!("{tables} {}", JOIN.replace("PROCTIME()", time)));
    assert_eq!(["arrival", "f.arrival"].map(|time| as_of(time).unwrap()), [["1|a"], ["1|a"]]);
    assert!(as_of("f.name").is_err());
}

#[test]
fn files_are_read_again_after_the_interval_and_a_retraction_has_what_its_row_matched() {
    for (option, last) in [
        ("'lookup.full-cache.periodic-reload.interval' = '1 min'", "3|new"),
        // It begins after the load.
        ("'source.monitor-interval' = '40 s'", "3|new"),
        ("'lookup.cache' = 'FULL'", "3|old"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let tables = tables("+I,1,7; +I,2,7; +I,3,7; -D,1,7", dir.path(), &format!("'format' = 'csv', {option}"));
        let plan = plan(&format!("{tables} {JOIN}")).unwrap();
        let mut harness = start(&plan, Setup::batched()).unwrap();
        for line in ["old,7", "new,7"] {
            fs::write(dir.path().join("f"), "other,8\n".repeat(20_000) + line).unwrap();
            harness.read("scan-s", 1).unwrap();
            harness.advance_time(Duration::from_secs(40)).unwrap();
        }
        harness.run_to_end().unwrap();
        assert_eq!(result(&mut harness, &plan), ["2|old", last]);
    }
}

#[test]
fn files_that_cannot_be_loaded_stop_the_job_under_any_error_policy() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("f"), "a,7\n".repeat(500) + "b,x\n").unwrap();
    for (format, kind, part) in [
        ("'csv'", ErrorKind::Fatal, "line 501"),
        ("'csv', 'lookup.full-cache.max-size' = '1 kb'", ErrorKind::Fatal, "more than 1024 bytes"),
        ("'csv', 'lookup.cache' = 'PARTIAL'", ErrorKind::Invalid, "FULL"),
        ("'debezium-json'", ErrorKind::Invalid, "supports lookups"),
    ] {
        let tables = tables("+I,1,7", dir.path(), &format!("'format' = {format}"));
        let error = query(&format!("SET 'pipeline.on-error' = 'dead-letter'; {tables} {JOIN}")).unwrap_err();
        assert!(error.kind() == kind && error.to_string().contains(part), "{error}");
    }
}

#[test]
fn a_key_with_too_many_rows_is_refused_when_it_is_looked_up() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("f"), format!("{},7\n", "a".repeat(1_000)).repeat(1_100) + "b,8\n").unwrap();
    let joined = |change| query(&format!("{} {JOIN}", tables(change, dir.path(), "'format' = 'csv'")));
    assert_eq!(joined("+I,1,8").unwrap(), ["1|b"]);
    assert!(joined("+I,1,7").is_err_and(|error| error.cause().contains("more than 1 MiB")));
}
