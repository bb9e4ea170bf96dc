//! Jobs continue from a data directory, a backup and savepoints, with the results that their release gave.

use crate::harness::Archive;
use std::process::Command;

/// The second start reads whatever the first one converted.
const STARTS: usize = 2;

fn assert_users(archive: &Archive) {
    let refusal = |mut command: Command| String::from_utf8(command.output().unwrap().stderr).unwrap();
    let get = ["get", "notes", "greeting"];
    assert!(refusal(archive.command(&get)).contains("KS6004"), "a caller without credentials");
    let by_token = archive.command(&get).args(["--token-file", "shop.token"]).output().unwrap();
    let mut login = archive.command(&get);
    let by_password = login.args(["--user", "root"]).env("KEYSTEAD_PASSWORD", "the password of root").output().unwrap();
    for output in [by_token, by_password] {
        assert_eq!(String::from_utf8_lossy(&output.stdout), "naïve café\n", "{output:?}");
    }
    let write = archive.command(&["put", "notes", "greeting", "hello", "--token-file", "shop.token"]);
    assert!(refusal(write).contains("KS6004"), "a write with the grant to read");
}

async fn assert_jobs_continue(archive: &Archive) {
    archive.add_later_input();
    archive.assert_probes("after").await;
    // Three orders before the archive was written, and one after: 10.50 + 8.50 + 29.00 + 5.25.
    assert!(archive.run(&["get", "totals", "ann"]).contains("53.25"));
}

async fn assert_restored_jobs_continue(archive: &Archive, jobs: &[String]) {
    archive.add_later_input();
    for job in jobs {
        archive.until_it_prints(&["scan", job], &format!("from-savepoints/{job}")).await;
    }
}

fn run_from_savepoint(archive: &Archive, job: &str, script: &str) {
    let savepoint = archive.path("savepoints").join(job);
    archive.run(&["sql", "-e", &format!("SET 'execution.state-recovery.path' = '{}'; {script}", savepoint.display())]);
}

#[tokio::test]
async fn a_data_directory_opens_whole_and_its_jobs_continue() {
    let mut archive = Archive::unpack("889cc2e");
    for _ in 0..STARTS {
        archive.start("data").await;
        archive.assert_probes("before").await;
        archive.assert_redis_replies("redis");
        assert_users(&archive);
    }
    assert_jobs_continue(&archive).await;
}

#[tokio::test]
async fn a_backup_is_restored_whole_and_its_jobs_continue() {
    let mut archive = Archive::unpack("889cc2e");
    archive.start_empty(3).await;
    archive.run(&["restore", "backup"]);
    archive.assert_probes("before").await;
    archive.assert_redis_replies("redis");
    assert_jobs_continue(&archive).await;
}

#[tokio::test]
async fn jobs_continue_from_savepoints_with_their_saved_plans() {
    let mut archive = Archive::unpack("889cc2e");
    archive.start_empty(3).await;
    let jobs = archive.names_in("savepoints");
    for job in &jobs {
        archive.run(&["pipeline", "run", "--from-savepoint", &format!("savepoints/{job}"), "--detach"]);
    }
    assert_restored_jobs_continue(&archive, &jobs).await;
}

#[tokio::test]
async fn unchanged_statements_continue_from_savepoints() {
    let mut archive = Archive::unpack("889cc2e");
    archive.start_empty(4).await;
    archive.run(&["sql", "-f", "tables.sql"]);
    let jobs: Vec<_> = archive.names_in("jobs").iter().map(|file| file.replace(".sql", "")).collect();
    for job in &jobs {
        run_from_savepoint(&archive, job, &archive.text(&format!("jobs/{job}.sql")));
    }
    assert_restored_jobs_continue(&archive, &jobs).await;
}

#[tokio::test]
async fn a_changed_statement_finds_its_state_in_a_savepoint() {
    let mut archive = Archive::unpack("889cc2e");
    archive.start_empty(3).await;
    archive.run(&["sql", "-f", "tables.sql"]);
    let script = "
        CREATE TABLE items (item STRING PRIMARY KEY NOT ENFORCED, n BIGINT) WITH ('connector' = 'keystead');
        EXECUTE STATEMENT SET BEGIN
          INSERT INTO items SELECT item, COUNT(*) FROM orders GROUP BY item;
          INSERT INTO totals (bought, least, items, spent, customer)
            SELECT LISTAGG(item), MIN(amount), COUNT(DISTINCT item), SUM(amount), customer FROM orders GROUP BY customer;
        END";
    run_from_savepoint(&archive, "totals", script);
    assert_restored_jobs_continue(&archive, &["totals".to_owned()]).await;
}
