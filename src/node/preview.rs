//! What would move if members came or went. In: what is to be imagined. Out: the planner's answer from this
//! peer's copy of the grid's facts, so that any peer can give it. It writes nothing.

use super::grid_node::Node;
use crate::error::Result;
use crate::meta::{self, MoveLimits, Preview, Standing, WhatIf};
use crate::types::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// Works out what would happen. Members that are away now are taken for gone: the grid waits before it
/// creates their replicas elsewhere, and who asks wants to know what then happens.
pub(super) async fn preview(node: &Node, what_if: &WhatIf) -> Result<Preview> {
    // A member that joined a moment ago may be known to the others alone.
    node.facts.refresh().await;
    let (partitions, members) = tokio::join!(node.status.partitions(), node.status.members());
    let partitions = partitions?;
    let known = partitions.iter().filter(|partition| partition.leader.is_some());
    let sizes: BTreeMap<GroupId, u64> = known.map(|partition| (partition.id.group(), partition.bytes)).collect();
    let view = node.directory.view();
    let is_alive = |member: &NodeId| node.directory.is_alive(*member);
    let (alive, gone): (BTreeSet<NodeId>, BTreeSet<NodeId>) = view.members.keys().copied().partition(is_alive);
    let config = &node.movement.config;
    let limits = MoveLimits { per_grid: config.moves_per_grid, per_node: config.moves_per_node };
    let mut preview = meta::preview(&view, &Standing { alive, gone, ..Standing::default() }, &limits, what_if, &sizes)?;
    // The placement names the preferred leaders, which after a failover are not the actual ones.
    for member in &mut preview.members {
        member.leaders.0 = members.iter().find(|now| now.id == member.node).map_or(0, |now| now.leaders as usize);
    }
    Ok(preview)
}
