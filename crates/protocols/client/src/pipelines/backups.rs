//! Backups of the whole grid, as a client sees them. The peers read and write the store.

use super::Pipelines;
use crate::Client;
use futures::TryFutureExt;
use grid_proto::keystead::v1::snapshots_client::SnapshotsClient;
use grid_proto::keystead::v1::{self, BackupAction};
use keystead_base::error::Result;
use keystead_wire::error_from_wire;
use keystead_wire::report::BackupInfo;
use keystead_wire::savepoints::backup_from_wire;
use std::fmt;
use std::sync::Arc;

type OnProgress = Arc<dyn Fn(&str) + Send + Sync>;

/// Takes, verifies and restores backups. A URL names a store's folder, or a path that all peers share.
///
/// Each call waits until the work is done, also through failovers. Dropping the call abandons the work.
#[derive(Clone)]
pub struct Backups {
    pipelines: Pipelines,
    on_progress: Option<OnProgress>,
}

impl fmt::Debug for Backups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Backups").finish_non_exhaustive()
    }
}

impl Client {
    /// Backups of this grid.
    pub fn backups(&self) -> Backups {
        Backups { pipelines: self.pipelines(), on_progress: None }
    }
}

impl Backups {
    /// A handle that calls `report` with a line for people, about twice a second.
    #[must_use]
    pub fn on_progress(self, report: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Backups { on_progress: Some(Arc::new(report)), ..self }
    }

    /// Saves the maps, the SQL catalogue and the pipelines while the grid runs.
    ///
    /// # Errors
    /// `ConditionFailed` if the folder has a backup or the store refuses, `NotReady` if the store is not available.
    pub async fn create(&self, url: &str) -> Result<BackupInfo> {
        self.until_done(BackupAction::Create, url).await
    }

    /// As [`Backups::create`], but saves all maps as they were at one moment, so that no transaction is split.
    ///
    /// # Errors
    /// As [`Backups::create`]; `NotReady` if the snapshot is lost again and again.
    pub async fn create_from_snapshot(&self, url: &str) -> Result<BackupInfo> {
        let request = &v1::SnapshotBackupRequest { id: self.new_id(), url: url.to_owned() };
        let send = |mut stub: SnapshotsClient<_>| async move { stub.backup(request.clone()).await };
        self.poll(|| self.pipelines.call_snapshots(send).map_ok(|(_, status)| status)).await
    }

    /// Reads every file of a backup and checks it.
    ///
    /// # Errors
    /// `NoSuchJob` if it is missing or incomplete, `CorruptRow` if it is damaged.
    pub async fn verify(&self, url: &str) -> Result<BackupInfo> {
        self.until_done(BackupAction::Verify, url).await
    }

    /// Verifies a backup and loads it into this grid. After a failure, the same call completes the restore.
    ///
    /// # Errors
    /// As [`Backups::verify`]; `ConditionFailed` if the grid is not empty. Nothing is changed then.
    pub async fn restore(&self, url: &str) -> Result<BackupInfo> {
        self.until_done(BackupAction::Restore, url).await
    }

    fn new_id(&self) -> String {
        format!("{:016x}", self.pipelines.client.shared.random.next_u64())
    }

    async fn until_done(&self, action: BackupAction, url: &str) -> Result<BackupInfo> {
        let request = v1::BackupRequest { id: self.new_id(), action: action.into(), url: url.to_owned() };
        self.poll(|| {
            self.pipelines.call(request.clone(), |mut stub, it, _| Box::pin(async move { stub.backup(it).await }))
        })
        .await
    }

    async fn poll<F: Future<Output = Result<v1::BackupStatus>>>(&self, ask: impl Fn() -> F) -> Result<BackupInfo> {
        loop {
            match ask().await? {
                v1::BackupStatus { backup: Some(backup), .. } => return Ok(backup_from_wire(backup)),
                v1::BackupStatus { error: Some(error), .. } => return Err(error_from_wire(error)),
                status => self.on_progress.iter().for_each(|report| report(&status.activity)),
            }
        }
    }
}
