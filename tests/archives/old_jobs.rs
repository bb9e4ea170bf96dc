//! The jobs, Redis keys and users of 889cc2e, in a data directory, a backup and savepoints. See `scripts/889cc2e.sh`.

use crate::harness::{Archive, STARTS};

/// The view and the built-in pipeline continue by themselves. The inserts wait for their statements.
async fn assert_jobs_continue(archive: &Archive) {
    archive.add_later_input();
    for job in archive.scripts_in("jobs") {
        archive.until_it_has_failed(&job, "has not been compared with its statement").await;
        archive.run(&["sql", "-f", &format!("jobs/{job}.sql")]);
    }
    archive.assert_probes("after").await;
    // Three orders before the archive was written, and one after: 10.50 + 8.50 + 29.00 + 5.25.
    assert!(archive.run(&["get", "totals", "ann"]).contains("53.25"));
}

async fn assert_restored_jobs_continue(archive: &Archive, jobs: &[String]) {
    archive.add_later_input();
    archive.assert_maps("from-savepoints", jobs).await;
}

#[tokio::test]
async fn a_data_directory_opens_whole_and_its_jobs_continue() {
    let mut archive = Archive::unpack("889cc2e");
    for _ in 0..STARTS {
        archive.start("data").await;
        archive.assert_probes("before").await;
        archive.assert_redis_replies("redis");
        archive.assert_users();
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
async fn without_a_statement_only_the_built_in_pipeline_continues_from_its_savepoint() {
    let mut archive = Archive::unpack("889cc2e");
    archive.start_empty(3).await;
    for job in archive.scripts_in("jobs") {
        let run = ["pipeline", "run", "--from-savepoint", &format!("savepoints/{job}"), "--detach"];
        archive.assert_refused(&run, &["a plan of 0.1.1", "run its statement"]);
    }
    archive.run(&["pipeline", "run", "--from-savepoint", "savepoints/rolling", "--detach"]);
    assert_restored_jobs_continue(&archive, &["rolling".to_owned()]).await;
}

#[tokio::test]
async fn unchanged_statements_continue_from_savepoints() {
    let mut archive = Archive::unpack("889cc2e");
    archive.start_empty(4).await;
    archive.run(&["sql", "-f", "tables.sql"]);
    let jobs = archive.scripts_in("jobs");
    for job in &jobs {
        archive.run_from_savepoint(job, &archive.text(&format!("jobs/{job}.sql")));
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
    archive.run_from_savepoint("totals", script);
    assert_restored_jobs_continue(&archive, &["totals".to_owned()]).await;
}

#[tokio::test]
async fn jobs_that_are_paused_in_a_backup_stay_paused() {
    let mut archive = Archive::unpack("889cc2e");
    let manifest = archive.text("backup/_backup");
    let (_header, json) = manifest.split_once('\n').unwrap();
    let json = json.replace("\"is_paused\":false", "\"is_paused\":true");
    let checksum = xxhash_rust::xxh3::xxh3_64(json.as_bytes());
    std::fs::write(archive.path("backup/_backup"), format!("keystead-backup 1 {checksum:016x}\n{json}")).unwrap();
    archive.start_empty(3).await;
    archive.run(&["restore", "backup"]);
    let states = archive.run(&["sql", "--format", "csv", "-e", "SELECT DISTINCT state FROM system.pipelines"]);
    assert_eq!(states, "\"state\"\n\"paused\"\n");
}
