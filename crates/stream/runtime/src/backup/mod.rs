//! Backups of the whole grid in an object store. `docs/BACKUPS.md` is the guide.
//!
//! The peer that a client asks coordinates. Each partition's leader writes or reads its own rows, so no entry passes
//! between peers.

mod create;
mod format;
mod hold;
mod partition;
mod polled;
mod restore;

pub use keystead_wire::report::{BackupAction, BackupInfo, BackupStatus};
pub(super) use partition::MESSAGE_TAG;

use super::runtime::Runtime;
use super::savepoint::{Folder, RETRY_FOR, RETRY_PAUSE, may_pass};
use format::Manifest;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use parking_lot::Mutex;
use polled::Polled;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The partitions that are saved or loaded at a time, for each member.
const PARTITIONS_PER_MEMBER: usize = 2;

#[derive(Default)]
struct Activity(Mutex<String>);

impl Activity {
    fn set(&self, text: String) {
        *self.0.lock() = text;
    }
}

/// The work on backups that runs on this peer.
#[derive(Default)]
pub(super) struct Backups {
    /// By the client's id, action and URL.
    coordinated: Polled<(String, BackupAction, String), BackupInfo>,
    /// By the coordinator's number for the job.
    partitions: Polled<u64, partition::Done>,
    /// Held while a partition is loaded.
    loading: Mutex<BTreeMap<u32, Arc<tokio::sync::Mutex<()>>>>,
}

impl Backups {
    pub(super) fn abort_all(&self) {
        self.coordinated.abort_all();
        self.partitions.abort_all();
    }
}

impl Runtime {
    /// Begins the work unless it has begun here, and waits a while for its end.
    pub(super) async fn operate_backup(
        &self,
        id: &str,
        action: BackupAction,
        url: &str,
        wait: Duration,
    ) -> Result<BackupStatus> {
        if !(1..=32).contains(&id.len()) || !id.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Err(Error::new(Code::InvalidRequest, "the request's id is not valid")
                .remedy("give each request a new id of 1 to 32 letters and digits"));
        }
        let (runtime, folder) = (self.strong()?, Folder::open(&self.env, url)?);
        let key = (id.to_owned(), action, url.to_owned());
        let (id, url) = (id.to_owned(), url.to_owned());
        let work = move |activity: Arc<Activity>| async move {
            let manifest = runtime.coordinate(&id, action, &url, &activity).await?;
            Ok(info_of(&folder, &manifest))
        };
        match self.backups.coordinated.poll(key, wait, work).await? {
            // The client then repeats its request on another peer.
            (_, Some(Err(error))) if error.code == Code::ShuttingDown => Err(error),
            (activity, outcome) => Ok(BackupStatus { activity, outcome }),
        }
    }

    /// Does the work, and begins it again after an outage of the grid or the store.
    async fn coordinate(&self, id: &str, action: BackupAction, url: &str, activity: &Activity) -> Result<Manifest> {
        let mut until = None;
        loop {
            let outcome = match action {
                BackupAction::Create => Box::pin(self.create_backup(id, url, false, activity)).await,
                BackupAction::CreateFromSnapshot => Box::pin(self.create_backup(id, url, true, activity)).await,
                BackupAction::Verify => Box::pin(self.verify_backup(url, activity)).await,
                BackupAction::Restore => Box::pin(self.restore_backup(url, activity)).await,
            };
            let until = *until.get_or_insert_with(|| Instant::now() + RETRY_FOR);
            match outcome {
                Err(error) if may_pass(&error) && Instant::now() < until => {
                    activity.set(format!("trying again: {}", error.brief()));
                    clock::sleep(RETRY_PAUSE).await;
                }
                outcome => return outcome,
            }
        }
    }

    fn strong(&self) -> Result<Arc<Runtime>> {
        self.myself.upgrade().ok_or_else(polled::stopping)
    }

    fn links(&self) -> Result<Arc<dyn keystead_transactions::Links>> {
        self.env.cluster.maps().links().ok_or_else(|| Error::new(Code::NotReady, "this peer is still starting"))
    }

    fn parallel_partitions(&self) -> usize {
        PARTITIONS_PER_MEMBER * self.env.cluster.view().members.len().max(1)
    }
}

/// The URL of a folder inside another, with the same options.
fn below(url: &str, name: &str) -> String {
    match url.split_once('?').filter(|_| keystead_connectors::store::is_url(url)) {
        Some((path, options)) => format!("{}/{name}?{options}", path.trim_end_matches('/')),
        None => format!("{}/{name}", url.trim_end_matches('/')),
    }
}

fn info_of(folder: &Folder, manifest: &Manifest) -> BackupInfo {
    let mut info = BackupInfo::default();
    info.url = folder.url();
    info.created_ms = manifest.created_ms;
    info.bytes = manifest.files.iter().map(|file| file.bytes).sum();
    info.maps = manifest.maps.iter().map(|map| map.name.clone()).collect();
    info.tables = manifest.catalog.keys().cloned().collect();
    info.pipelines = manifest.pipelines.iter().map(|pipeline| pipeline.name.clone()).collect();
    info
}
