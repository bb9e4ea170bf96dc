//! Indexed inputs of a placement: nodes, zones, shares and the ring's preference order.

use super::bounds::{Bounds, fair_shares, share_millionths};
use super::circle::Circle;
use super::place::RingNode;
use keystead_base::types::{NodeId, PartitionId};
use std::collections::BTreeMap;

/// Length of a partition's preference list. Nodes later on its walk are chosen by load alone, which keeps the table
/// small in a grid of a thousand nodes.
pub(super) const REACH: usize = 32;

/// The indexed inputs: nodes with non-zero weight, sorted by id.
pub(super) struct PlacementInputs {
    pub(super) ids: Vec<NodeId>,
    pub(super) weights: Vec<u64>,
    /// Per node whether it may lead.
    pub(super) leads: Vec<bool>,
    /// Per node the index of its zone.
    pub(super) zones: Vec<usize>,
    /// Replicas that a partition gets: as wanted, or as many as there are nodes.
    pub(super) copies: usize,
    /// Replicas of one partition that a zone may hold: 1 where there are enough zones.
    pub(super) zone_limit: usize,
    /// Per node the bounds on its replicas.
    pub(super) bounds: Vec<Bounds>,
    /// Per partition the first nodes of the ring's walk.
    pub(super) near: Vec<Vec<usize>>,
    circle: Circle,
}

impl PlacementInputs {
    pub(super) fn new(nodes: &[RingNode], partitions: u32, replicas: usize) -> Self {
        let by_id: BTreeMap<NodeId, &RingNode> =
            nodes.iter().filter(|node| node.weight > 0).map(|node| (node.node, node)).collect();
        let weighted: Vec<(NodeId, u32)> = by_id.values().map(|node| (node.node, node.weight)).collect();
        let zones = zone_indices(by_id.values().copied());
        let copies = replicas.min(weighted.len());
        let zone_limit = zone_limit(&zones, copies);
        let circle = Circle::new(&weighted);
        let weights: Vec<u64> = weighted.iter().map(|(_, weight)| u64::from(*weight)).collect();
        PlacementInputs {
            bounds: replica_bounds(&weights, &zones, zone_limit, partitions as usize, copies),
            ids: weighted.into_iter().map(|(id, _)| id).collect(),
            leads: by_id.values().map(|node| node.leads).collect(),
            near: (0..partitions).map(|partition| circle.walk(PartitionId(partition), REACH)).collect(),
            weights,
            zones,
            copies,
            zone_limit,
            circle,
        }
    }

    pub(super) fn index(&self, id: NodeId) -> Option<usize> {
        self.ids.binary_search(&id).ok()
    }

    /// A node's position in the ring's walk for a partition; equal for all nodes beyond [`REACH`].
    pub(super) fn rank(&self, partition: usize, node: usize) -> usize {
        let near = &self.near[partition];
        near.iter().position(|other| *other == node).unwrap_or(near.len())
    }

    /// All nodes in the order of the ring's walk.
    pub(super) fn whole_walk(&self, partition: PartitionId) -> Vec<usize> {
        self.circle.walk(partition, usize::MAX)
    }
}

/// Numbers the zones in the order of their first node; a node without a zone gets a number of its own.
fn zone_indices<'a>(nodes: impl Iterator<Item = &'a RingNode>) -> Vec<usize> {
    let mut known: BTreeMap<&str, usize> = BTreeMap::new();
    let mut next = 0;
    let mut fresh = || {
        next += 1;
        next - 1
    };
    nodes
        .map(|node| match &node.zone {
            Some(zone) => *known.entry(zone.as_str()).or_insert_with(&mut fresh),
            None => fresh(),
        })
        .collect()
}

/// The lowest per-zone limit with which all replicas can be placed.
fn zone_limit(zones: &[usize], copies: usize) -> usize {
    let sizes = zone_sizes(zones);
    (1..=copies).find(|limit| sizes.iter().map(|size| size.min(limit)).sum::<usize>() >= copies).unwrap_or(1)
}

fn zone_sizes(zones: &[usize]) -> Vec<usize> {
    let mut sizes = vec![0; zones.iter().max().map_or(0, |last| last + 1)];
    zones.iter().for_each(|zone| sizes[*zone] += 1);
    sizes
}

/// Divides all replicas among the zones, then each zone's among its nodes; both by weight, and never
/// more than one replica of a partition to a node or `zone_limit` to a zone. Where zones give a node more
/// than its part of the whole, it is held to that part's bound as long as this can be done.
fn replica_bounds(
    weights: &[u64],
    zones: &[usize],
    zone_limit: usize,
    partitions: usize,
    copies: usize,
) -> Vec<Bounds> {
    let sizes = zone_sizes(zones);
    let members = |zone: usize| (0..zones.len()).filter(move |node| zones[*node] == zone);
    let of_zone =
        |zone: usize| (members(zone).map(|node| weights[node]).sum(), partitions * sizes[zone].min(zone_limit));
    let zone_items: Vec<(u64, usize)> = (0..sizes.len()).map(of_zone).collect();
    let nodes: Vec<(u64, usize)> = weights.iter().map(|weight| (*weight, partitions)).collect();
    let without_zones = fair_shares(partitions * copies, &nodes);
    let mut bounds: Vec<Bounds> = without_zones.into_iter().map(|share| Bounds::of(share, partitions)).collect();
    for (zone, share) in fair_shares(partitions * copies, &zone_items).into_iter().enumerate() {
        let nodes: Vec<usize> = members(zone).collect();
        let items: Vec<(u64, usize)> = nodes.iter().map(|node| (weights[*node], partitions)).collect();
        for (node, share) in nodes.into_iter().zip(share_millionths(share, &items)) {
            bounds[node] = Bounds::of(share, partitions).held_to(&bounds[node]);
        }
    }
    bounds
}
