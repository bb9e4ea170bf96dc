//! Savepoints and checkpoints: consistent cuts of a pipeline in an object store, and launches from them.
//!
//! `docs/SAVEPOINTS.md` is the guide, and `docs/STREAMING.md` explains the cut. The formats and the redistribution of
//! state are in `keystead_stream::engine::savepoint`.

mod catalog;
mod checkpoints;
mod create;
mod folder;
mod gate;
mod launch;
mod operations;
mod part;

pub(super) use checkpoints::take_periodically;
pub(super) use folder::Folder;
pub(super) use gate::{Gate, Gates};
pub use keystead_wire::report::{Checkpoints, Restore, SavepointInfo, SavepointProgress};
pub(super) use operations::Operations;
pub(crate) use operations::Status;
pub use operations::Work;
pub(super) use part::{Order, Saving};

use keystead_base::error::{Code, Error, Result, Retry};
use keystead_connectors::store::{Stores, SystemStores};
use std::sync::Arc;
use std::time::Duration;

/// Work that meets an outage of the grid or the store is repeated for this long.
pub(super) const RETRY_FOR: Duration = Duration::from_secs(60);
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Whether trying again on this peer may help.
pub(super) fn may_pass(error: &Error) -> bool {
    error.code.retry() != Retry::Never && error.code != Code::ShuttingDown
}

/// Where a peer keeps savepoints.
#[derive(Clone)]
pub struct SavepointSettings {
    pub stores: Arc<dyn Stores>,
    /// For requests that name no directory.
    pub directory: Option<String>,
}

impl Default for SavepointSettings {
    fn default() -> Self {
        SavepointSettings { stores: Arc::new(SystemStores), directory: None }
    }
}

impl SavepointSettings {
    /// Refuses a default directory that can never work. The store is not asked.
    pub fn check(&self) -> Result<()> {
        let Some(directory) = &self.directory else { return Ok(()) };
        let opened = folder::check_absolute(directory)
            .and_then(|()| self.stores.open(directory).map_err(|it| folder::store_error(&it)));
        opened.map(drop).map_err(|error| Error { code: Code::InvalidConfig, ..error }.at("option savepoint_dir"))
    }
}
