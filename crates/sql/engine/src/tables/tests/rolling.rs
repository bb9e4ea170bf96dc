//! The file sink's rolling policy, compaction and partition commits.

use super::{plan, query_in, start};
use crate::dataflow;
use crate::tables::CONNECTORS;
use keystead_connectors::store::Store;
use keystead_sql_streaming::evolution;
use keystead_sql_streaming::plan::Plan;
use keystead_sql_types::functions::Functions;
use keystead_stream::testing::{Harness, Setup};
use std::sync::Arc;
use std::time::Duration;
use tempfile::{TempDir, tempdir};

/// The row `n` has the time of `n` half hours.
const SOURCE: &str = "CREATE TABLE s (n INT, ts AS TO_TIMESTAMP_LTZ(n * 1800, 0), WATERMARK FOR ts AS ts)
    WITH ('connector' = 'values', 'data' = '0; 1; 3; 5; 0; 7; 8');";
const SUCCESS: &str = "'format' = 'csv', 'sink.partition-commit.policy.kind' = 'success-file'";

fn table(dir: &TempDir, options: &str) -> String {
    let place = format!("'connector' = 'filesystem', 'path' = '{}'", dir.path().display());
    format!("CREATE TABLE t (n INT, h INT) PARTITIONED BY (h) WITH ({place}, {options});")
}

fn insert(dir: &TempDir, options: &str, partition: &str) -> Plan {
    plan(&format!("{SOURCE} {} INSERT INTO t SELECT n, {partition} FROM s", table(dir, options))).unwrap()
}

/// Reads rows and lets seconds pass. Returns each visible file's directory with its lines, or `!` for an empty one.
fn step(job: &mut Harness, dir: &TempDir, rows: u64, seconds: u64) -> String {
    job.read("scan-s", rows).and_then(|_| job.commit()).unwrap();
    job.advance_time(Duration::from_secs(seconds)).and_then(|()| job.commit()).unwrap();
    visible(dir)
}

fn visible(dir: &TempDir) -> String {
    let store = Store::open(dir.path().to_str().unwrap()).unwrap();
    let files = store.list().unwrap().into_iter().filter(|it| !it.name.contains("/.")).map(|file| {
        let lines = String::from_utf8_lossy(&store.get(&file.name).unwrap().unwrap()).trim().replace('\n', ",");
        format!("{}{}{lines}", &file.name[2..3], if lines.is_empty() { '!' } else { ':' })
    });
    Vec::from_iter(files).join(" ")
}

#[test]
fn the_watermark_commits_a_partition_after_its_rows() {
    let (dir, options) = (
        tempdir().unwrap(),
        format!(
            "{SUCCESS}, 'sink.partition-commit.trigger' = 'partition-time', 'sink.partition-commit.delay' = '1 h',
             'partition.time-extractor.timestamp-pattern' = '01.01.1970 $h',
             'partition.time-extractor.timestamp-formatter' = 'dd.MM.yyyy H',
             'sink.partition-commit.watermark-time-zone' = 'Europe/Berlin'"
        ),
    );
    let job = &mut start(&insert(&dir, &options, "n / 2 + 1"), Setup::restoring().partitions(3)).unwrap();
    assert_eq!(step(job, &dir, 2, 0), "");
    assert_eq!(step(job, &dir, 1, 0), "1! 1:0,1");
    assert_eq!(step(job, &dir, 0, 5), "1! 1:0,1 2:3");
    std::fs::remove_file(dir.path().join("h=1/_SUCCESS")).unwrap();
    assert_eq!(step(job, &dir, 2, 5), "1! 1:0,1 1:0 2! 2:3 3:5");
    job.run_to_end().unwrap();
    assert!(visible(&dir).ends_with("3! 3:5 4! 4:7 5! 5:8"));
}

#[test]
fn files_close_by_size_and_silence_and_the_clock_commits_them() {
    let rolling = "'sink.rolling-policy.file-size' = '6 b', 'sink.rolling-policy.inactivity-interval' = '2 s'";
    let (dir, options) = (tempdir().unwrap(), format!("{SUCCESS}, {rolling}, 'sink.partition-commit.delay' = '1 min'"));
    let job = &mut start(&insert(&dir, &options, "0"), Setup::restoring()).unwrap();
    assert_eq!(step(job, &dir, 1, 1), "");
    assert_eq!(step(job, &dir, 1, 1), "");
    assert_eq!(step(job, &dir, 2, 1), "0:0,1,3");
    assert_eq!(step(job, &dir, 0, 1), "0:0,1,3 0:5");
    assert_eq!(step(job, &dir, 0, 60), "0! 0:0,1,3 0:5");
}

#[test]
fn compaction_leaves_one_file() {
    for format in ["'parquet'", "'csv', 'csv.write-header' = 'true', 'sink.compression' = 'gzip'"] {
        let (dir, options) = (tempdir().unwrap(), format!("'auto-compaction' = 'true', 'format' = {format}"));
        let job = &mut start(&insert(&dir, &options, "0"), Setup::restoring().partitions(3)).unwrap();
        assert_eq!(step(job, &dir, 3, 10), "");
        job.run_to_end().unwrap();
        assert_eq!(dir.path().join("h=0").read_dir().unwrap().count(), 1);
        let rows = query_in(&format!("{} SELECT n FROM t", table(&dir, &options)), Setup::batched());
        assert_eq!(rows.unwrap().concat(), "0013578");
    }
}

#[test]
fn a_changed_job_closes_the_files_of_its_savepoint() {
    let dir = tempdir().unwrap();
    let change = |job: &mut Harness, old: &str, new: &str| {
        let (old, new) = (insert(&dir, old, "0"), insert(&dir, new, "0"));
        let mut dataflow = dataflow::build(&new, &Functions::new())?;
        dataflow.set_mapper(Arc::new(move |saved, may_drop| {
            let (report, mapping) =
                evolution::compare((saved, &old), &new, Default::default(), &Functions::new(), CONNECTORS)?;
            report.check(may_drop).map(|()| mapping)
        }));
        job.continue_with(dataflow, Setup::restoring().partitions(2), false)
    };
    let (plain, with_header) = ("'format' = 'csv'", format!("{SUCCESS}, 'csv.write-header' = 'true'"));
    let job = &mut start(&insert(&dir, plain, "0"), Setup::restoring()).unwrap();
    step(job, &dir, 1, 0);
    let job = &mut change(job, plain, SUCCESS).unwrap();
    step(job, &dir, 2, 0);
    assert!(change(job, SUCCESS, plain).err().unwrap().to_string().contains("open files"));
    change(job, SUCCESS, &with_header).unwrap().run_to_end().unwrap();
    let mut files = Vec::from_iter(visible(&dir).split(' ').map(str::to_owned));
    files.sort();
    assert_eq!(files, ["0!", "0:0", "0:1,3", "0:n,5,0,7,8"]);
}

#[test]
fn a_file_gathers_parts_for_at_most_an_hour() {
    let options = "'format' = 'csv', 'sink.shuffle-by-partition.enable' = 'true',
        'sink.rolling-policy.rollover-interval' = '7 d'";
    let dir = tempdir().unwrap();
    let job = &mut start(&insert(&dir, options, "0"), Setup::restoring()).unwrap();
    assert_eq!(step(job, &dir, 1, 3_599), "");
    assert_eq!(step(job, &dir, 1, 1), "0:0,1");
}
