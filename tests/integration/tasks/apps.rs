//! Tasks of apps, in states of the metadata that real workers cannot bring about at will.

use crate::common::{TIMEOUT, addresses, free_ports};
use crate::tasks::grid::{Latch, start};
use keystead::Grid;
use keystead_meta::apps::{self, App};
use std::path::Path;

async fn start_one(dir: &Path) -> Grid {
    let grid = start(&addresses(&free_ports(1)), 0, dir, &Latch::default()).await;
    grid.wait_ready(TIMEOUT).await.unwrap();
    grid
}

/// Adds an app as if no peer had tasks of its own yet.
async fn register(grid: &Grid, task: &str) -> keystead::Result<()> {
    let mut app = App::default();
    app.tasks.insert(task.to_owned());
    let mut view = (*grid.node().directory.view()).clone();
    view.members.values_mut().for_each(|member| member.row.tasks.clear());
    grid.node().meta_store.write(apps::replace(&view, "bank", Some(app))?).await
}

#[tokio::test]
async fn a_peer_reports_that_its_own_task_hides_that_of_an_app() {
    let dir = tempfile::tempdir().unwrap();
    let grid = start_one(dir.path()).await;
    register(&grid, "look").await.unwrap();
    let workers = grid.client().await.unwrap().list_apps(None).await.unwrap().workers;
    assert_eq!(workers[0].problem, "the peer runs its own task \"look\" instead");
}

#[cfg(feature = "planted-bugs")]
#[tokio::test]
async fn a_leader_with_old_metadata_does_not_refuse_a_new_task() {
    use crate::tasks::grid::json;
    use keystead::error::Code;
    use keystead_base::planted::freeze_views;

    let dir = tempfile::tempdir().unwrap();
    let grid = start_one(dir.path()).await;
    let client = grid.client().await.unwrap();
    assert_eq!(client.task("debit", "k", json("1")).await.unwrap_err().code, Code::NoSuchTask);
    freeze_views(vec!["n1"]);
    // The write commits, and then times out waiting for the local copy.
    assert_eq!(register(&grid, "debit").await.unwrap_err().code, Code::NotReady);
    assert!(grid.node().directory.view().apps.get("bank").is_none());
    assert_ne!(client.task("debit", "k", json("1")).await.unwrap_err().code, Code::NoSuchTask);
}
