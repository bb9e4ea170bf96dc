//! Task cancellation. The id is sent to every peer, because any of them may be running the task or about to receive it.
//! Executors check for a cancellation before they run a task and before they commit its writes.

use crate::cluster::directory::Directory;
use crate::cluster::wire;
use crate::cluster::wire::kind;
use crate::service::compute::CancelReport;
use keystead_base::clock;
use keystead_base::types::{GroupId, NodeId};
use keystead_net::peer::{Lane, PeerTransport};
use keystead_partition::Cancelled;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for notifying one peer.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(1);

/// Cancels tasks.
pub struct Canceller {
    pub(crate) directory: Arc<Directory>,
    pub(crate) transport: Arc<PeerTransport>,
    pub(crate) cancelled: Arc<Cancelled>,
}

impl Canceller {
    /// Records a cancellation locally and sends it to all other peers.
    pub async fn cancel(&self, id: u64) -> CancelReport {
        self.cancelled.insert(id);
        let (me, view) = (self.directory.me(), self.directory.view());
        let others: Vec<NodeId> = view.members.keys().copied().filter(|node| *node != me).collect();
        let Ok(payload) = wire::encode(&id) else { return CancelReport::default() };
        let calls = others.into_iter().map(|node| {
            self.transport.call(node, Lane::Request, GroupId::META, kind::CANCEL, payload.clone(), NOTIFY_TIMEOUT)
        });
        let told = futures::future::join_all(calls).await;
        let reached = told.iter().filter(|answer| answer.is_ok()).count() as u32;
        CancelReport { told: reached + 1, unreachable: told.len() as u32 - reached }
    }
}

/// Guard that cancels a task on drop, unless it was disarmed.
pub(crate) struct CancelOnDrop {
    canceller: Arc<Canceller>,
    id: u64,
}

impl CancelOnDrop {
    pub(crate) fn new(canceller: Arc<Canceller>, id: u64) -> Self {
        CancelOnDrop { canceller, id }
    }

    /// Disarms the guard: the task has completed.
    pub(crate) fn disarm(mut self) {
        self.id = 0;
    }
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        // Without a runtime the process is exiting.
        if self.id != 0 && tokio::runtime::Handle::try_current().is_ok() {
            let (canceller, id) = (self.canceller.clone(), self.id);
            drop(clock::spawn(async move { canceller.cancel(id).await }));
        }
    }
}
