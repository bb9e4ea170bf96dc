//! Force-recovery: checkpoints a surviving replica's frozen state under a new replica id, from which the group
//! restarts.
//!
//! The revision jumps ahead, because lost writes may have used the next revisions and clients that saw them must not
//! confuse them with later writes.

use super::checkpoint::{FuzzyScan, encode_meta, index_of};
use super::disk::TreeBuilder;
use super::replica::ReplicaState;
use crate::rows;
use crate::rows::PartitionRow;
use keystead_base::error::Result;
use keystead_raft::StoredMembership;
use keystead_storage::backend::{ReplicaKey, Rows};

/// The size of the revision jump.
const REVISION_JUMP: u64 = 1 << 32;

impl ReplicaState {
    /// Checkpoints the state as replica `other`, in a group of these members. Blocks.
    ///
    /// # Errors
    /// Disk errors.
    pub fn write_as(&self, other: ReplicaKey, members: StoredMembership) -> Result<()> {
        let mut position = self.read().position.clone();
        position.membership = members;
        // There are no later log entries to wait for.
        position.serve_from = index_of(&position.applied);
        let revision = rows::partition_row(PartitionRow::Revision);
        let mut all = FuzzyScan::of(self).map(|found| {
            let (row, value) = found?;
            let leapt = rows::decode_number(&value).filter(|_| row == revision).map(|at| at + REVISION_JUMP);
            Ok((row, leapt.map_or(value, rows::encode_number)))
        });
        if self.is_on_disk() {
            let mut builder = TreeBuilder::new(self, other)?;
            all.try_for_each(|found: Result<_>| found.and_then(|(row, value)| builder.add(&row, &value)))?;
            return builder.commit(position).map(drop);
        }
        let end = index_of(&position.applied);
        self.backend.checkpoint(other, Rows::All(&mut all), &mut || encode_meta(&position, end))
    }
}
