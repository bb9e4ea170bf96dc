//! What a source keeps in another system, such as a replication slot.

use crate::error::{Error, Result};

/// Something that a source with one split has created in another system. Each method gets the split's committed
/// checkpoint, may be called on any peer, and may block.
pub trait ExternalResource: Send + Sync {
    /// Removes it, because the pipeline is cancelled. A stop with a savepoint keeps it.
    fn release(&self, checkpoint: &[u8]) -> Result<()>;

    /// What `doctor` should say about it.
    fn warning(&self, checkpoint: &[u8]) -> Result<Option<Error>>;
}
