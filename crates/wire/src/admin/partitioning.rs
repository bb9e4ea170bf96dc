//! Converts the state of the partition count to and from protobuf.

use crate::report::{PartitionChange, Partitioning};
use grid_proto::keystead::v1;

/// Converts the state of the partition count to protobuf.
pub fn partitioning_to_wire(state: Partitioning) -> v1::PartitioningReply {
    let Partitioning { count, wanted, automatic, reason, left, obstacle, failure, changes } = state;
    let change = |PartitionChange { parents, children, bytes_copied, bytes }| v1::PartitionChange {
        parents,
        children,
        bytes_copied,
        bytes,
    };
    let changes = changes.into_iter().map(change).collect();
    v1::PartitioningReply { count, wanted, automatic, reason, left, obstacle, failure, changes }
}

/// Converts the state of the partition count from protobuf.
pub fn partitioning_from_wire(reply: v1::PartitioningReply) -> Partitioning {
    let v1::PartitioningReply { count, wanted, automatic, reason, left, obstacle, failure, changes } = reply;
    let change = |v1::PartitionChange { parents, children, bytes_copied, bytes }| PartitionChange {
        parents,
        children,
        bytes_copied,
        bytes,
    };
    let changes = changes.into_iter().map(change).collect();
    Partitioning { count, wanted, automatic, reason, left, obstacle, failure, changes }
}
