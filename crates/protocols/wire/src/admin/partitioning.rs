//! Converts the state of the partition count to and from protobuf.

use crate::report::{PartitionChange, Partitioning};
use grid_proto::keystead::v1;
use keystead_base::types::NodeId;

/// Converts the state of the partition count to protobuf.
pub fn partitioning_to_wire(state: Partitioning) -> v1::PartitioningReply {
    let Partitioning { count, wanted, automatic, reason, left, obstacle, failure, changes, members_without_data } =
        state;
    let change = |PartitionChange { parents, children, bytes_copied, bytes }| v1::PartitionChange {
        parents,
        children,
        bytes_copied,
        bytes,
    };
    let changes = changes.into_iter().map(change).collect();
    let members_without_data = members_without_data.into_iter().map(|node| node.0).collect();
    v1::PartitioningReply { count, wanted, automatic, reason, left, obstacle, failure, changes, members_without_data }
}

/// Converts the state of the partition count from protobuf.
pub fn partitioning_from_wire(reply: v1::PartitioningReply) -> Partitioning {
    let v1::PartitioningReply {
        count,
        wanted,
        automatic,
        reason,
        left,
        obstacle,
        failure,
        changes,
        members_without_data,
    } = reply;
    let change = |v1::PartitionChange { parents, children, bytes_copied, bytes }| PartitionChange {
        parents,
        children,
        bytes_copied,
        bytes,
    };
    let changes = changes.into_iter().map(change).collect();
    let members_without_data = members_without_data.into_iter().map(NodeId).collect();
    Partitioning { count, wanted, automatic, reason, left, obstacle, failure, changes, members_without_data }
}
