//! Tables, indexes, views, Redis keys, secrets and users keep their contents and their rules. See `scripts/tables.sh`.

use crate::harness::{Archive, STARTS, arguments_of};

const ARCHIVE: &str = "83121e9-tables";

/// `rows` is the folder with what the probes printed.
async fn assert_whole(archive: &Archive, rows: &str) {
    archive.assert_probes(rows).await;
    archive.assert_probes("catalogue").await;
    archive.assert_redis_replies("redis");
}

fn assert_refusals(archive: &Archive) {
    for line in archive.text("refusals").lines() {
        let (reason, command) = line.split_once('\t').unwrap();
        let output = archive.output(&arguments_of(command));
        assert!(
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(reason),
            "{line}: {output:?}"
        );
    }
}

async fn assert_later_writes(archive: &Archive) {
    assert_refusals(archive);
    archive.add_later_input();
    archive.assert_writes();
    archive.assert_redis_replies("redis-later");
    archive.assert_probes("after").await;
    archive.run(&["sql", "-e", "FLUSH revenue"]);
    archive.assert_redis_replies("redis-after");
}

async fn opens_whole(directory: &str) {
    let mut archive = Archive::unpack(ARCHIVE);
    for _ in 0..STARTS {
        archive.start(directory).await;
        assert_whole(&archive, "before").await;
        archive.assert_users();
        let revoked = archive.command(&["get", "notes", "greeting", "--token-file", "revoked.token"]).output().unwrap();
        assert!(String::from_utf8_lossy(&revoked.stderr).contains("KS6004"), "{revoked:?}");
    }
    assert_later_writes(&archive).await;
}

#[tokio::test]
async fn a_directory_after_a_crash_opens_whole_and_its_views_continue() {
    opens_whole("data").await;
}

#[tokio::test]
#[ignore = "slow: run by .ci/nightly"]
async fn a_directory_after_a_write_back_opens_whole_and_its_views_continue() {
    opens_whole("stopped").await;
}

#[tokio::test]
async fn a_backup_is_restored_whole_and_its_views_continue() {
    let mut archive = Archive::unpack(ARCHIVE);
    archive.start_empty(3).await;
    archive.run(&["sql", "-f", "secrets.sql"]);
    archive.run(&["restore", "backup"]);
    assert_whole(&archive, "restored").await;
    assert_later_writes(&archive).await;
}

#[tokio::test]
async fn views_continue_from_savepoints_on_another_grid() {
    let mut archive = Archive::unpack(ARCHIVE);
    archive.start_empty(3).await;
    for script in ["secrets.sql", "tables.sql", "new-rows.sql"] {
        archive.run(&["sql", "-f", script]);
    }
    for job in archive.names_in("savepoints") {
        let script = job.strip_prefix("view-").map_or(format!("jobs/{job}.sql"), |view| format!("views/{view}.sql"));
        archive.run_from_savepoint(&job, &archive.text(&script));
    }
    archive.add_later_input();
    archive.assert_probes("from-savepoints").await;
}
