//! What a return to an earlier release may have left of a replica.

use super::checkpoint::{Position, decode_meta, index_of};
use keystead_base::error::Result;
use keystead_storage::backend::{ReplicaKey, StateBackend};

/// Whether the backend's checkpoint is newer than the replica's tree on disk. Releases before 0.1.2 do not see the
/// tree, so they rebuild the replica from its log and write a checkpoint. Blocks.
pub(super) fn has_newer_checkpoint(key: ReplicaKey, backend: &dyn StateBackend, tree: &Position) -> Result<bool> {
    let Ok(Some(meta)) = backend.load(key, &mut |_, _| {}) else { return Ok(false) };
    Ok(index_of(&decode_meta(&meta)?.applied) > index_of(&tree.applied))
}
