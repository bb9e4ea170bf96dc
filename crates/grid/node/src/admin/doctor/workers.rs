//! Reports on the peers' workers, which a crate above this one runs.

use super::{Doctor, REQUEST_TIMEOUT};
use crate::admin::metrics::Reading;
use crate::cluster::wire::{self, kind};
use keystead_base::error::Result;
use keystead_base::types::{GroupId, NodeId};
use keystead_net::peer::Lane;
use keystead_wire::report::WorkerInfo;

/// Describes each app on this peer, with the output of the named one.
pub type WorkerSource = Box<dyn Fn(&str) -> Vec<WorkerInfo> + Send + Sync>;

impl Doctor {
    pub(crate) fn local_workers(&self, log_of: &str) -> Vec<WorkerInfo> {
        self.workers.get().map_or_else(Vec::new, |source| source(log_of))
    }

    /// The apps on a member.
    pub async fn workers_of(&self, node: NodeId, log_of: &str) -> Result<Vec<WorkerInfo>> {
        if node == self.directory.me() {
            return Ok(self.local_workers(log_of));
        }
        let payload = wire::encode(&log_of)?;
        let call = self.transport.call(node, Lane::Request, GroupId::META, kind::WORKERS, payload, REQUEST_TIMEOUT);
        wire::decode(&call.await?)
    }

    /// Each app whose wanted version does not run here, with the reason.
    pub(super) fn unserved_apps(&self) -> Vec<(String, String)> {
        self.local_workers("").into_iter().filter(|it| !it.problem.is_empty()).map(|it| (it.app, it.problem)).collect()
    }

    pub(crate) fn worker_readings(&self) -> [Reading; 5] {
        let workers = self.local_workers("");
        let sum = |figure: fn(&WorkerInfo) -> u64| workers.iter().map(figure).sum();
        let unserved = sum(|it| u64::from(!it.problem.is_empty()));
        [
            ("worker_calls", "Calls sent to workers", sum(|it| it.calls), true),
            ("worker_failures", "Calls to workers that ended with an error", sum(|it| it.failures), true),
            ("worker_call_us", "Time of the calls to workers, in microseconds", sum(|it| it.call_micros), true),
            ("worker_restarts", "Deployed workers that ended or failed to start", sum(|it| it.restarts), true),
            ("apps_unserved", "Apps whose wanted version has no worker on this peer", unserved, false),
        ]
    }
}
