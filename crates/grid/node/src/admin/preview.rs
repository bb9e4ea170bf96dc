//! Previews the moves that a membership change would cause. The planner runs on this peer's copy of the cluster
//! metadata, so any peer can serve a preview. Nothing is written.

use crate::lifecycle::node::Node;
use keystead_base::error::Result;
use keystead_base::types::{GroupId, NodeId};
use keystead_meta::{self as meta, Liveness, MoveLimits, Preview, WhatIf};
use std::collections::{BTreeMap, BTreeSet};

/// Plans the hypothetical change. Members that are currently unreachable are treated as dead: the grid waits before it
/// re-creates their replicas, but the caller wants to see the eventual result.
pub(crate) async fn preview(node: &Node, what_if: &WhatIf) -> Result<Preview> {
    // The local metadata may not list a member that has just joined.
    node.meta_store.refresh().await;
    let (partitions, members) = tokio::join!(node.status.partitions(), node.status.members());
    let partitions = partitions?;
    let known = partitions.iter().filter(|partition| partition.leader.is_some());
    let sizes: BTreeMap<GroupId, u64> = known.map(|partition| (partition.id.group(), partition.bytes)).collect();
    let view = node.directory.view();
    let is_alive = |member: &NodeId| node.directory.is_alive(*member);
    let (alive, gone): (BTreeSet<NodeId>, BTreeSet<NodeId>) = view.members.keys().copied().partition(is_alive);
    let config = &node.movement.config;
    let limits = MoveLimits { per_grid: config.moves_per_grid, per_node: config.moves_per_node };
    let mut preview = meta::preview(&view, &Liveness { alive, gone, ..Liveness::default() }, &limits, what_if, &sizes)?;
    // The placement names the preferred leaders, which after a failover are not the actual ones.
    for member in &mut preview.members {
        member.leaders.0 = members.iter().find(|now| now.id == member.node).map_or(0, |now| now.leaders as usize);
    }
    Ok(preview)
}
