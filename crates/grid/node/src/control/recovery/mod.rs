//! `keystead recover`: force-recovers groups that have permanently lost their quorum from the surviving replicas.
//!
//! It builds a report from the survivors' replicas and from how long the other peers have been unreachable. If the
//! operator accepts data loss, the survivor with the most advanced meta group replica force-recovers that group, and
//! then writes the rows that make the partitions follow. Recovery is refused while a quorum exists or may return, and
//! never starts automatically.
//!
//! Recovered groups use new replica ids, so that no old replica ever votes in a new group, and no new replica in an old
//! one.

mod absence;
mod messages;
mod meta_group;
mod survey;

pub(crate) use absence::Absence;
pub use messages::{LostMember, LostPartition, RecoveryReport};

use super::meta_store::MetaStore;
use crate::access::Access;
use crate::cluster::bootstrap::Bootstrap;
use crate::cluster::directory::Directory;
use crate::cluster::wire::kind;
use crate::replicas::hosting::Hosting;
use bytes::Bytes;
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, NodeId, PartitionId, ReplicaId};
use keystead_meta::{self as meta, Loss};
use keystead_net::peer::{Lane, PeerTransport};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for one request to another peer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Backoff between attempts at a step that must complete.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);
/// Maximum number of partitions force-recovered by one metadata write.
const PARTITIONS_PER_WRITE: usize = 256;

/// Finds the groups that have lost their quorum and force-recovers them.
pub struct Recover {
    /// This node's view of the grid.
    pub(crate) directory: Arc<Directory>,
    /// What this node knows of the users.
    pub(crate) access: Arc<Access>,
    /// The node's replicas.
    pub(crate) hosting: Arc<Hosting>,
    /// The cluster metadata.
    pub(crate) meta_store: Arc<MetaStore>,
    /// Persists the identity and sends join requests.
    pub(crate) bootstrap: Arc<Bootstrap>,
    /// Connections to the other peers.
    pub(crate) transport: Arc<PeerTransport>,
    /// Tracks how long each member has been unreachable.
    pub(crate) absence: Absence,
    /// Ensures that this node coordinates one recovery at a time.
    pub(crate) one: tokio::sync::Mutex<()>,
    /// The error of the last attempt, if it failed.
    pub(crate) failed: Mutex<Option<Error>>,
}

/// The result of surveying the surviving peers.
struct Survey {
    survivors: BTreeSet<NodeId>,
    /// The highest replica id that any survivor has seen.
    highest: ReplicaId,
    meta: Option<Loss>,
    partitions: Vec<Loss>,
    report: RecoveryReport,
}

impl Recover {
    /// Reports what is lost. With `accept`, also starts the next possible recovery step, unless one is in progress.
    ///
    /// # Errors
    /// If a live peer does not respond; the error of the last attempt.
    pub async fn recover(self: &Arc<Self>, accept: bool) -> Result<RecoveryReport> {
        if accept && let Some(error) = self.failed.lock().take() {
            return Err(error);
        }
        let survey = self.survey_grid().await?;
        let report = survey.report.clone();
        if !accept || report.is_whole() || report.waits_for.is_some() {
            return Ok(report);
        }
        let recovery = self.clone();
        clock::spawn(async move {
            let Ok(_one) = recovery.one.try_lock() else { return };
            if let Err(error) = recovery.run_recovery_step(survey).await {
                tracing::warn!(%error, "could not force-recover the lost groups yet");
                *recovery.failed.lock() = Some(error);
            }
        });
        Ok(report)
    }

    /// Runs the next recovery step. The meta group goes first, because it stores the partitions' new placements.
    async fn run_recovery_step(&self, survey: Survey) -> Result<()> {
        let me = self.directory.me();
        match &survey.meta {
            Some(Loss { best: Some(best), .. }) if best.node == me => {
                self.force_recover_meta(best.replica, survey.highest, survey.survivors).await
            }
            Some(Loss { best: Some(best), .. }) => {
                let call = self.call(best.node, kind::RECOVER, Bytes::new());
                call.await.map(drop)
            }
            Some(_) => {
                Err(Error::new(Code::NoMajority, "no replica of the meta group survived: the grid cannot be recovered"))
            }
            None => self.force_recover_partitions(&survey).await,
        }
    }

    async fn force_recover_partitions(&self, survey: &Survey) -> Result<()> {
        for some in survey.partitions.chunks(PARTITIONS_PER_WRITE) {
            let plan =
                |view: &meta::MetaView| Ok(((), meta::force_recovered_partitions(view, some, &survey.survivors)?));
            self.meta_store.change(plan).await?;
        }
        Ok(())
    }

    async fn call(&self, node: NodeId, kind: u8, payload: Bytes) -> Result<Bytes> {
        self.transport.call(node, Lane::Control, GroupId::META, kind, payload, REQUEST_TIMEOUT).await
    }
}

fn partition_of(group: GroupId) -> PartitionId {
    group.partition().unwrap_or_default()
}
