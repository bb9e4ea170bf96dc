//! Jobs with each SQL operator, the file sink and the built-in pipelines continue. See `scripts/jobs.sh`.

use crate::harness::{Archive, STARTS};

const ARCHIVE: &str = "83121e9-jobs";
/// It has failed, and would fail again.
const FAILED_JOB: &str = "halted";

async fn assert_jobs_continue(archive: &Archive) {
    archive.add_later_input();
    archive.run_writes();
    archive.assert_probes("after").await;
    archive.assert_probes("written").await;
    // No subscriber has acknowledged the output from before the archive was written.
    let changes = archive.run(&["pipeline", "subscribe", "tally", "changes", "--count", "3"]);
    let total = |line: &str| serde_json::from_str::<serde_json::Value>(line).unwrap()["total"].as_i64().unwrap();
    let mut totals: Vec<_> = changes.lines().map(total).collect();
    totals.sort_unstable();
    assert_eq!(totals, [5, 7, 35]);
    // Three orders before the archive was written, and one after: 10.50 + 8.50 + 29.00 + 5.25.
    assert!(archive.run(&["get", "totals", "ann"]).contains("53.25"));
}

/// A new grid with the archive's tables.
async fn start_with_tables(partitions: u32) -> Archive {
    let mut archive = Archive::unpack(ARCHIVE);
    archive.start_empty(partitions).await;
    archive.run(&["sql", "-f", "tables.sql"]);
    archive
}

#[tokio::test]
async fn a_directory_after_a_crash_opens_whole_and_its_jobs_continue() {
    let mut archive = Archive::unpack(ARCHIVE);
    for _ in 0..STARTS {
        archive.start("data").await;
        archive.assert_probes("before").await;
    }
    assert_jobs_continue(&archive).await;
}

#[tokio::test]
#[ignore = "slow: run by .ci/nightly"]
async fn a_directory_after_a_write_back_opens_whole_and_its_jobs_continue() {
    let mut archive = Archive::unpack(ARCHIVE);
    archive.start("stopped").await;
    archive.assert_probes("before").await;
    assert_jobs_continue(&archive).await;
}

#[tokio::test]
async fn a_backup_is_restored_whole_and_its_jobs_continue() {
    let mut archive = Archive::unpack(ARCHIVE);
    archive.start_empty(3).await;
    archive.run(&["restore", "backup"]);
    archive.assert_probes("before").await;
    assert_jobs_continue(&archive).await;
}

#[tokio::test]
async fn jobs_continue_from_savepoints_with_their_saved_plans() {
    let archive = start_with_tables(3).await;
    for job in archive.names_in("savepoints").iter().filter(|job| *job != FAILED_JOB) {
        archive.run(&["pipeline", "run", "--from-savepoint", &format!("savepoints/{job}"), "--detach"]);
    }
    archive.add_later_input();
    archive.assert_maps("from-savepoints", &archive.names_in("from-savepoints")).await;
    archive.assert_probes("written").await;
}

#[tokio::test]
async fn a_job_continues_from_a_checkpoint_that_refers_to_an_earlier_one() {
    let mut archive = Archive::unpack(ARCHIVE);
    archive.start_empty(2).await;
    let second = format!("checkpoints/{}", archive.names_in("checkpoints")[1]);
    archive.run(&["pipeline", "run", "--from-savepoint", &second, "--detach"]);
    archive.add_later_input();
    archive.until_it_prints(&["scan", "cities"], "from-savepoints/cities").await;
}

#[tokio::test]
async fn unchanged_statements_continue_from_savepoints() {
    let archive = start_with_tables(2).await;
    let jobs = archive.scripts_in("jobs");
    for job in jobs.iter().filter(|job| *job != FAILED_JOB) {
        archive.run_from_savepoint(job, &archive.text(&format!("jobs/{job}.sql")));
    }
    archive.add_later_input();
    let mut maps = archive.names_in("from-savepoints");
    maps.retain(|map| jobs.contains(map));
    archive.assert_maps("from-savepoints", &maps).await;
    archive.assert_probes("written").await;
}

#[tokio::test]
#[ignore = "slow: run by .ci/nightly"]
async fn changed_statements_find_their_state_in_savepoints() {
    let archive = start_with_tables(3).await;
    let jobs = archive.scripts_in("changed");
    for job in &jobs {
        archive.run_from_savepoint(job, &archive.text(&format!("changed/{job}.sql")));
    }
    archive.add_later_input();
    archive.assert_maps("from-changed", &jobs).await;
}
