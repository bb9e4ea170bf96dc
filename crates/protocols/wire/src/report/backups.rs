//! What callers say and learn about backups.

use keystead_base::error::Result;
use serde::Serialize;

/// A backup in a store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct BackupInfo {
    /// Its folder, without the options that are secret.
    pub url: String,
    /// When it was completed, in Unix milliseconds.
    pub created_ms: u64,
    /// The size of the files that hold the maps.
    pub bytes: u64,
    /// The names of its maps.
    pub maps: Vec<String>,
    /// The names of its SQL tables and views.
    pub tables: Vec<String>,
    /// The names of its pipelines.
    pub pipelines: Vec<String>,
}

/// What a client asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[doc(hidden)]
pub enum BackupAction {
    Create,
    CreateFromSnapshot,
    Verify,
    Restore,
}

/// How work on a backup stands.
#[doc(hidden)]
pub struct BackupStatus {
    /// What is being done, for people.
    pub activity: String,
    /// `None` while the work goes on.
    pub outcome: Option<Result<BackupInfo>>,
}
