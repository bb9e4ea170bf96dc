//! Plans of 0.1.1 that are wrong. `scripts/889cc2e-*.sh` and `scripts/old-plans.sh` describe the archives.

use crate::common::TIMEOUT;
use crate::harness::Archive;
use keystead_base::clock::{self, Instant};
use std::fs;
use std::time::Duration;

/// The statement of which the plan of the job `sums` is the right one.
const SUM_OF_ALL_KEYS: &str = "INSERT INTO sums SELECT v, SUM(v) OVER (ORDER BY pt) FROM t";

/// An archive with one savepoint, and a new grid with its tables.
async fn with_tables(name: &str) -> Archive {
    let mut archive = Archive::unpack(name);
    archive.start_empty(3).await;
    archive.run(&["sql", "-f", "tables.sql"]);
    archive
}

fn from_savepoint(path: &str, statement: &str) -> String {
    format!("SET 'execution.state-recovery.path' = '{}'; {statement}", path.trim())
}

fn from_archived_savepoint(archive: &Archive, statement: &str) -> String {
    from_savepoint(&archive.path("savepoint").display().to_string(), statement)
}

async fn until_it_selects(archive: &Archive, query: &str, csv: &str) {
    fs::write(archive.path("expected"), csv).unwrap();
    archive.until_it_prints(&["sql", "--format", "csv", "-e", query], "expected").await;
}

async fn until_the_wrong_jobs_have_failed(archive: &Archive) {
    archive.until_it_has_failed("sums", "has not been compared with its statement").await;
    archive.until_it_has_failed("orphans", "another one today").await;
    archive.until_it_has_failed("view-totals", "another one today").await;
}

#[tokio::test]
async fn a_savepoint_with_a_wrong_plan_is_refused_with_the_reason() {
    for (name, statement) in
        [("889cc2e-window", "job.sql"), ("889cc2e-subquery", "job.sql"), ("889cc2e-view", "view.sql")]
    {
        let archive = with_tables(name).await;
        archive.assert_refused(&["pipeline", "run", "--from-savepoint", "savepoint", "--detach"], &["a plan of 0.1.1"]);
        let script = from_archived_savepoint(&archive, &archive.text(statement));
        archive.assert_refused(&["sql", "-e", &script], &["the savepoint has the state of", "a plan of 0.1.1"]);
        assert_eq!(archive.run(&["sql", "--format", "csv", "-e", "SHOW JOBS"]).lines().skip(1).count(), 0);
    }
}

#[tokio::test]
async fn a_statement_that_gives_up_the_wrong_state_computes_what_it_says() {
    let archive = with_tables("889cc2e-window").await;
    let script = from_archived_savepoint(&archive, &archive.text("job.sql"));
    archive.run(&["sql", "-e", &format!("SET 'execution.state-recovery.ignore-unclaimed-state' = 'true'; {script}")]);
    fs::write(archive.path("later.csv"), "a,100\nb,1000\n").unwrap();
    archive.add_later_input();
    until_it_selects(&archive, "SELECT * FROM sums", "\"v\",\"total\"\n100,100\n1000,1000\n").await;
}

#[tokio::test]
async fn wrong_jobs_in_a_data_directory_stop_and_one_that_is_confirmed_continues_in_place() {
    let mut archive = Archive::unpack("83121e9-old-plans");
    archive.add_later_input();
    // The second start reads what the first one has recorded.
    for _ in 0..2 {
        archive.start("data").await;
        until_the_wrong_jobs_have_failed(&archive).await;
    }
    until_it_selects(&archive, "SELECT COUNT(*) AS n FROM sums", "\"n\"\n0\n").await;

    let as_the_job = |statement: &str| format!("SET 'pipeline.name' = 'sums'; {statement}");
    archive.assert_refused(&["sql", "-e", &as_the_job(&archive.text("job.sql"))], &["does not give", "SAVEPOINT"]);
    let with_ttl = format!("SET 'table.exec.state.ttl' = '1 h'; {}", as_the_job(SUM_OF_ALL_KEYS));
    archive.assert_refused(&["sql", "-e", &with_ttl], &["other settings"]);
    archive.run(&["sql", "-e", &as_the_job(SUM_OF_ALL_KEYS)]);
    // Only the state has the first two values, 1 and 10.
    until_it_selects(&archive, "SELECT * FROM sums", "\"v\",\"total\"\n100,111\n").await;
}

#[tokio::test]
async fn wrong_jobs_in_a_backup_stop_and_keep_their_state_for_a_savepoint() {
    let mut archive = Archive::unpack("83121e9-old-plans");
    archive.add_later_input();
    archive.start_empty(3).await;
    archive.run(&["restore", "backup"]);
    until_the_wrong_jobs_have_failed(&archive).await;

    let saved = archive.run(&["pipeline", "stop", "sums", "--savepoint", &archive.path("saved").display().to_string()]);
    archive.assert_refused(&["sql", "-e", &from_savepoint(&saved, &archive.text("job.sql"))], &["a plan of 0.1.1"]);
    archive.run(&["sql", "-e", &from_savepoint(&saved, SUM_OF_ALL_KEYS)]);
    until_it_selects(&archive, "SELECT * FROM sums", "\"v\",\"total\"\n100,111\n").await;
}

#[tokio::test]
async fn a_sound_view_is_planned_again_and_continues() {
    let mut archive = Archive::unpack("889cc2e");
    archive.start("data").await;
    let give_up = Instant::now() + TIMEOUT;
    loop {
        let shown = archive.run(&["pipeline", "show", "view-revenue"]);
        if shown.contains("\"corrected\"") {
            assert!(shown.contains("running"), "{shown}");
            return;
        }
        assert!(Instant::now() < give_up, "the view has not been confirmed:\n{shown}{}", archive.text("log"));
        clock::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test]
async fn an_edit_that_the_released_planner_ignored_is_refused_for_a_new_job() {
    let archive = with_tables("889cc2e-subquery").await;
    let insert = |offset: &str| {
        format!(
            "INSERT INTO orphans SELECT * FROM nodes n WHERE EXISTS (SELECT 1 FROM nodes WHERE id = n.parent {offset})"
        )
    };
    archive.run(&["sql", "-e", &format!("SET 'pipeline.name' = 'j'; {}", insert(""))]);
    // The refusal names the join's state only if the job has some.
    until_it_selects(&archive, "SELECT * FROM orphans", "\"id\",\"parent\"\n1,2\n").await;
    let saved = archive.run(&["pipeline", "stop", "j", "--savepoint", &archive.path("saved").display().to_string()]);
    let script = from_savepoint(&saved, &insert("LIMIT 1 OFFSET 1"));
    archive.assert_refused(&["sql", "-e", &script], &["the savepoint has the state of"]);
}
