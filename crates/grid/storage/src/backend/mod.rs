//! State backends: store a replica's checkpoints, which trail the Raft log.
//!
//! The state itself lives in RAM, in the partition. Periodically the partition gives a backend its rows (all, or only
//! changed ones) and an opaque `meta`: the applied index and the data that decides whether later entries apply. At
//! startup it loads them and replays the log from there. All calls block and run on `Backend` threads, one at a time
//! per replica.
//!
//! A backend never interprets rows or meta, never reads the log, and never serves data with a wrong checksum.
//! Corruption is an error that names the file or tree, and is never reported as "no checkpoint".

pub mod conformance;
mod durable;
#[cfg(feature = "fjall")]
mod fjall_backend;
#[cfg(test)]
mod fuzz;
mod memory;
mod packed;
mod reopening;
mod row_value;
mod sled_backend;
mod staging;

pub use durable::DurableBackend;
#[cfg(feature = "fjall")]
pub use fjall_backend::{FjallBackend, FjallConfig};
pub use memory::MemoryBackend;
pub use packed::{PackedRows, ROW_HEAD, put_row};
pub use reopening::ReopeningBackend;
pub use sled_backend::RUNS;
pub use sled_backend::open_durable_sled;
pub use sled_backend::{SledBackend, SledConfig};
pub use staging::{STAGING_DIR, StagingBackend};

use crate::disk::is_full;
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, ReplicaId};
use std::fmt;
use std::io;
use std::path::Path;

/// Key of a replica's checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaKey {
    /// The Raft group.
    pub group: GroupId,
    /// The replica within it.
    pub replica: ReplicaId,
}

impl fmt::Display for ReplicaKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.group, self.replica)
    }
}

/// The rows of a checkpoint. A row that is an error ends the attempt with that error.
pub enum Rows<'a> {
    /// Every row, in key order (a fuzzy scan). Whatever an earlier checkpoint held is replaced.
    All(&'a mut dyn Iterator<Item = Result<(Bytes, Bytes)>>),
    /// The rows changed since the last successful checkpoint, in key order; `None` is a deleted row. After a failed
    /// checkpoint, its changes must be supplied again.
    Changed(&'a mut dyn Iterator<Item = Result<(Bytes, Option<Bytes>)>>),
}

/// Every row of a received snapshot, in key order, in the chunks received. An error aborts the attempt.
pub type Received<'a> = &'a mut dyn Iterator<Item = Result<PackedRows>>;

/// Keeps checkpoints of replicas' states.
pub trait StateBackend: Send + Sync + 'static {
    /// Its name in the configuration and in messages.
    fn name(&self) -> &'static str;

    /// Whether incremental checkpoints are supported; otherwise each must contain all rows.
    fn takes_changes(&self) -> bool;

    /// Whether single rows can be read back while the replica runs, so that their values need not
    /// be in RAM.
    fn serves_rows(&self) -> bool {
        false
    }

    /// The verified values of rows, each from the newest checkpoint that wrote it; `None` for a missing row. May be
    /// called while a checkpoint is being written, whose rows may or may not count yet.
    ///
    /// # Errors
    /// As [`StateBackend::load`]; `Internal` from a backend that does not serve rows.
    fn get_many(&self, key: ReplicaKey, rows: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        let _ = rows;
        Err(Error::internal(format!("the {} backend does not support single-row reads", self.name()))
            .at(key.to_string()))
    }

    /// The value of one row; see [`StateBackend::get_many`].
    ///
    /// # Errors
    /// As [`StateBackend::get_many`].
    fn get(&self, key: ReplicaKey, row: &Bytes) -> Result<Option<Bytes>> {
        Ok(self.get_many(key, std::slice::from_ref(row))?.pop().flatten())
    }

    /// Feeds every row to `visit`, in key order, and returns the meta bytes; `None` if there is no
    /// checkpoint. Each row was verified before it is visited; after an error the rows visited so
    /// far must be thrown away, since later ones are missing.
    ///
    /// # Errors
    /// `CorruptLog` for damage, `UnknownFormat`, `DiskFailed`.
    fn load(&self, key: ReplicaKey, visit: &mut dyn FnMut(Bytes, Bytes)) -> Result<Option<Bytes>>;

    /// The meta of an incremental checkpoint that was interrupted by a crash; `None` after a complete checkpoint. Some
    /// rows from [`StateBackend::load`] may be as new as this meta. They are consistent only once the log has been
    /// replayed past its end of scan, and nothing may be served before that.
    ///
    /// # Errors
    /// As [`StateBackend::load`].
    fn ahead(&self, _key: ReplicaKey) -> Result<Option<Bytes>> {
        Ok(None)
    }

    /// Writes a checkpoint, durable on return. A crash or an error leaves the old or the new checkpoint, except as
    /// described at [`StateBackend::ahead`]. `meta` is called after rows have been consumed, so that it can record the
    /// end of the scan: at least once after the last row, and possibly earlier for the rows consumed so far.
    ///
    /// # Errors
    /// `DiskFull` when there is no disk space; `DiskFailed`; `Internal` when changes are given to a backend that takes
    /// only all rows.
    fn checkpoint(&self, key: ReplicaKey, rows: Rows<'_>, meta: &mut dyn FnMut() -> Bytes) -> Result<()>;

    /// Whether a replica's next checkpoint must be a full one although the backend supports incremental ones.
    fn wants_all(&self, _key: ReplicaKey) -> bool {
        false
    }

    /// Replaces the state with a received snapshot. Equivalent to a full checkpoint, but a backend may have a faster
    /// path.
    ///
    /// # Errors
    /// As [`StateBackend::checkpoint`].
    fn install(&self, key: ReplicaKey, rows: Received<'_>, meta: &mut dyn FnMut() -> Bytes) -> Result<()> {
        self.checkpoint(key, Rows::All(&mut packed::unpacked(rows)), meta)
    }

    /// Deletes a replica's checkpoint durably. Idempotent.
    ///
    /// # Errors
    /// `DiskFailed`.
    fn remove(&self, key: ReplicaKey) -> Result<()>;

    /// The replicas that have a checkpoint, sorted.
    ///
    /// # Errors
    /// `DiskFailed`.
    fn replicas(&self) -> Result<Vec<ReplicaKey>>;
}

/// The error for an I/O failure at a path.
pub(crate) fn io_error(what: &str, path: &Path, error: &io::Error) -> Error {
    let code = if is_full(error) { Code::DiskFull } else { Code::DiskFailed };
    Error::new(code, format!("{what}: {error}")).at(path.display().to_string())
}

#[cfg(test)]
pub(crate) mod test_disk;
