//! Human-readable explanations of a partition's placement.

use super::inputs::PlacementInputs;
use super::place::RingNode;
use keystead_base::types::{NodeId, PartitionId};

/// Explains the placement of `partition` in `table` (the whole placement, leaders first). `name` returns a node's
/// display name.
pub fn why(
    nodes: &[RingNode],
    replicas: usize,
    table: &[Vec<NodeId>],
    partition: PartitionId,
    name: impl Fn(NodeId) -> String,
) -> Vec<String> {
    let at = partition.0 as usize;
    let Some(row) = table.get(at) else { return Vec::new() };
    let field = PlacementInputs::new(nodes, table.len() as u32, replicas);
    let mut said = Vec::new();
    let walk = field.whole_walk(partition);
    let proposed: Vec<String> = walk.iter().take(field.copies).map(|node| name(field.ids[*node])).collect();
    said.push(format!("the ring proposes {} for partition {partition}", proposed.join(", ")));
    for id in row {
        match field.index(*id) {
            None => said.push(format!("{} is not on the ring: its replica will move", name(*id))),
            Some(node) if !walk[..field.copies].contains(&node) => {
                said.push(instead(&field, table, (at, &walk), node, &name));
            }
            Some(_) => {}
        }
    }
    if let Some(leader) = row.first() {
        said.push(format!("{} is the preferred leader: leaders are spread evenly over the nodes", name(*leader)));
    }
    if row.len() < replicas {
        said.push(format!("{} of {replicas} replicas: there are not enough nodes", row.len()));
    }
    said
}

/// Explains why a node outside the ring's first choices holds the partition. `at` is the partition, and `walk` its ring
/// order.
fn instead(
    field: &PlacementInputs,
    table: &[Vec<NodeId>],
    (at, walk): (usize, &[usize]),
    node: usize,
    name: &impl Fn(NodeId) -> String,
) -> String {
    let before: Vec<usize> = walk.iter().copied().take_while(|other| *other != node).collect();
    let place = format!("{} is number {} on the ring", name(field.ids[node]), before.len() + 1);
    let row: Vec<usize> = table[at].iter().filter_map(|id| field.index(*id)).collect();
    let passed_over = before.into_iter().find(|other| !row.contains(other));
    let Some(other) = passed_over else { return format!("{place} and next in turn") };
    let other_name = name(field.ids[other]);
    let in_zone = row.iter().filter(|held| **held != node && field.zones[**held] == field.zones[other]).count();
    if in_zone >= field.zone_limit {
        return format!("{place}: {other_name} comes before it, but its zone holds a replica already");
    }
    let load = table.iter().filter(|row| row.contains(&field.ids[other])).count();
    if load >= field.bounds[other].fair() {
        return format!("{place}: {other_name} comes before it, but holds its share of {load} replicas already");
    }
    format!("{place}: {other_name} comes before it, but existing replicas are not moved unnecessarily")
}
