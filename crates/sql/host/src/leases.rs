//! Cancels the pipelines of queries whose client or serving peer has gone.
//!
//! Such a pipeline names its peer in its arguments. That peer cancels it as soon as it holds no lease for it, which
//! covers a restart too. Any other peer cancels it once the owner has been unreachable for a while.

use keystead_base::clock::{self, Instant};
use keystead_base::types::NodeId;
use keystead_node::Node;
use keystead_runtime::PipelineService;
use keystead_sql::session::job;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

const OWNER_GRACE: Duration = Duration::from_secs(10);
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The temporary pipelines whose results this peer is serving.
#[derive(Default)]
pub(super) struct Leases {
    held: Mutex<BTreeSet<String>>,
    released: Notify,
}

pub(super) struct Held(Arc<Leases>, String);

impl Drop for Held {
    fn drop(&mut self) {
        self.0.held.lock().remove(&self.1);
        self.0.released.notify_one();
    }
}

impl Leases {
    pub(super) fn holds(&self, name: &str) -> bool {
        self.held.lock().contains(name)
    }

    pub(super) fn hold(self: &Arc<Self>, name: &str) -> Held {
        self.held.lock().insert(name.to_owned());
        Held(self.clone(), name.to_owned())
    }

    /// Runs until it is dropped.
    pub(super) async fn cancel_orphans(&self, node: &Node) {
        let mut views = node.directory.watch_view();
        let mut absent_since = BTreeMap::<NodeId, Instant>::new();
        loop {
            let view = views.borrow_and_update().clone();
            let jobs = view.pipelines.all().map(|each| &each.row);
            let jobs = jobs.filter(|row| [job::KIND, keystead_graph::job::KIND].contains(&row.kind.as_str()));
            let owned: Vec<(&str, NodeId)> =
                jobs.filter_map(|row| Some((row.name.as_str(), job::owner(&row.arguments)?.parse().ok()?))).collect();
            absent_since.retain(|absent, _| {
                !node.directory.is_alive(*absent) && owned.iter().any(|(_, owner)| owner == absent)
            });
            for (name, owner) in &owned {
                let is_orphan = match *owner == node.id() {
                    true => !self.holds(name),
                    false if node.directory.is_alive(*owner) => false,
                    false => Instant::now() >= *absent_since.entry(*owner).or_insert_with(Instant::now) + OWNER_GRACE,
                };
                if is_orphan && let Err(error) = node.pipelines.cancel(name).await {
                    tracing::debug!(pipeline = name, %error, "could not cancel an abandoned query; trying again");
                }
            }
            tokio::select! {
                biased;
                changed = views.changed() => if changed.is_err() { return },
                () = self.released.notified() => {}
                () = clock::sleep(CHECK_EVERY), if !owned.is_empty() => {}
            }
        }
    }
}
