//! Snapshot data in transit: chunks of rows from a fuzzy scan, then a trailer with information that is known only when
//! the scan ends.

use super::spool::SnapshotChunks;
use bytes::Bytes;
use keystead_base::error::Result;
use std::sync::Arc;

/// One step of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// Encoded rows, in the source's own format.
    pub rows: Bytes,
    /// Where the next chunk starts; `None` after the last.
    pub next: Option<Bytes>,
}

/// Rows to send. The scan may run while entries are applied: batches hold absolute values, so
/// that the state at the start plus the entries after it is right (ZooKeeper's fuzzy snapshot).
pub trait SnapshotSource: Send + Sync + 'static {
    /// The rows from `cursor` (`None`: from the first) on, about `max_bytes` of them.
    ///
    /// # Errors
    /// When rows cannot be read from the backend: this transfer ends.
    fn chunk(&self, cursor: Option<&[u8]>, max_bytes: usize) -> Result<Chunk>;

    /// Approximate size of the rows in bytes, for progress reporting.
    fn bytes(&self) -> u64 {
        0
    }

    /// Called after the last chunk. Returns the state that determines entry verdicts, exactly as of the snapshot's log
    /// id, and the applied index at the end of the scan.
    fn trailer(&self) -> Bytes;

    /// The same state as files, if it is on disk and has this many rows. Their chunks follow the first of this source.
    ///
    /// # Errors
    /// Disk errors; the scan continues instead.
    fn files(self: Arc<Self>, _least_rows: u64) -> Result<Option<Arc<dyn SnapshotSource>>> {
        Ok(None)
    }
}

/// The data of a snapshot.
pub enum SnapshotData {
    /// Local and not yet scanned.
    Source(Arc<dyn SnapshotSource>),
    /// Received from another replica, complete.
    Received {
        /// The chunks' rows, in order.
        pieces: SnapshotChunks,
        /// The source's trailer.
        trailer: Bytes,
    },
}

impl std::fmt::Debug for SnapshotData {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            SnapshotData::Source(_) => f.write_str("SnapshotData::Source"),
            SnapshotData::Received { pieces, .. } => write!(f, "SnapshotData::Received({} chunks)", pieces.len()),
        }
    }
}
