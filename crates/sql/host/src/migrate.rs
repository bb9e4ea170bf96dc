//! Has the engine plan each materialized view of 0.1.1 again, once, when its job turns up in the grid.

use keystead_base::clock;
use keystead_node::Node;
use keystead_runtime::is_restoring_backup;
use keystead_sql::migrate::jobs::awaits_review;
use keystead_sql::session::{Engine, job};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Starts a task that ends with the node. Every peer runs one; the first verdict on a job counts.
pub fn review_views(node: Arc<Node>, engine: Engine) {
    clock::spawn(async move { node.stop.run_until_cancelled(review_as_they_appear(&node, &engine)).await });
}

async fn review_as_they_appear(node: &Node, engine: &Engine) {
    let mut views = node.directory.watch_view();
    let mut reviewed = BTreeSet::new();
    loop {
        let view = views.borrow_and_update().clone();
        let mut has_failed = false;
        for row in view.pipelines.all().map(|each| &each.row) {
            let is_due = row.kind == job::KIND && awaits_review(&row.name, &row.arguments);
            // A restore that is repeated knows the pipelines that it has launched by their arguments.
            if !is_due || reviewed.contains(&row.launch) || is_restoring_backup(&view) {
                continue;
            }
            match engine.review_view(row.name.clone(), row.arguments.clone()).await {
                Ok(()) => {
                    reviewed.insert(row.launch);
                }
                Err(error) => {
                    tracing::debug!(pipeline = row.name, %error, "could not plan a view again; trying later");
                    has_failed = true;
                }
            }
        }
        tokio::select! {
            biased;
            changed = views.changed() => if changed.is_err() { return },
            () = clock::sleep(RETRY_AFTER), if has_failed => {}
        }
    }
}
