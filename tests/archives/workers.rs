//! Deployed apps, and the jobs that hold their functions' state. See `scripts/workers.sh`.

use crate::harness::{Archive, STARTS};
use keystead_testkit::require;

/// The archive, and whether its peers can run the app.
fn unpack() -> (Archive, bool) {
    let mut archive = Archive::unpack("83121e9-workers");
    let python = std::env::var("KEYSTEAD_TEST_WORKER_PYTHON").ok();
    let has_workers = require("workers", python.is_some());
    if let Some(python) = python {
        archive.options.extend(["--worker-python".to_owned(), python]);
    }
    (archive, has_workers)
}

#[tokio::test]
async fn a_directory_opens_with_its_apps_and_their_jobs_continue() {
    let (mut archive, has_workers) = unpack();
    for _ in 0..STARTS {
        archive.start("data").await;
        archive.assert_probes("before").await;
    }
    if has_workers {
        archive.assert_writes();
        archive.add_later_input();
        archive.assert_probes("after").await;
    }
}

#[tokio::test]
async fn a_backup_is_restored_with_its_apps_and_their_jobs_continue() {
    let (mut archive, has_workers) = unpack();
    if has_workers {
        archive.start_empty(3).await;
        archive.run(&["restore", "backup"]);
        archive.assert_probes("before").await;
        archive.assert_writes();
        archive.add_later_input();
        archive.assert_probes("after").await;
    }
}
