//! Test oracle for the planner: the fewest new replicas that bring a placement within its bounds, computed exactly (and
//! slowly) as a minimum-cost flow.
//!
//! Flow runs from each partition through the zones to the nodes. An existing replica costs nothing, a new one costs 1,
//! and a node below its lower bound costs more than all moves together.

use super::inputs::PlacementInputs;
use super::place::RingNode;
use keystead_base::types::NodeId;

/// More than any number of moves.
const UNMET: i64 = 1_000_000;

struct Edge {
    to: usize,
    room: i64,
    cost: i64,
}

#[derive(Default)]
struct Network {
    edges: Vec<Edge>,
    /// Per vertex the edges that leave it; edge `e` runs back as `e ^ 1`.
    leaving: Vec<Vec<usize>>,
}

impl Network {
    fn vertex(&mut self) -> usize {
        self.leaving.push(Vec::new());
        self.leaving.len() - 1
    }

    fn edge(&mut self, from: usize, to: usize, room: usize, cost: i64) {
        for (from, edge) in
            [(from, Edge { to, room: room as i64, cost }), (to, Edge { to: from, room: 0, cost: -cost })]
        {
            self.leaving[from].push(self.edges.len());
            self.edges.push(edge);
        }
    }

    /// Sends one unit along the cheapest path (Bellman-Ford) and returns its cost.
    fn send(&mut self, source: usize, sink: usize) -> Option<i64> {
        let mut best: Vec<Option<(i64, usize)>> = vec![None; self.leaving.len()];
        best[source] = Some((0, usize::MAX));
        let mut changed = vec![source];
        while let Some(at) = changed.pop() {
            let cost = best[at].map_or(0, |(cost, _)| cost);
            for &number in &self.leaving[at] {
                let edge = &self.edges[number];
                if edge.room > 0 && best[edge.to].is_none_or(|(known, _)| cost + edge.cost < known) {
                    best[edge.to] = Some((cost + edge.cost, number));
                    changed.insert(0, edge.to);
                }
            }
        }
        let total = best[sink]?.0;
        let mut at = sink;
        while at != source {
            let (_, number) = best[at]?;
            self.edges[number].room -= 1;
            self.edges[number ^ 1].room += 1;
            at = self.edges[number ^ 1].to;
        }
        Some(total)
    }
}

/// The fewest new replicas, and how far the lower bounds are missed at best. `None` when the upper bounds
/// cannot be kept.
pub(super) fn optimum(nodes: &[RingNode], replicas: usize, present: &[Vec<NodeId>]) -> Option<(usize, usize)> {
    let field = PlacementInputs::new(nodes, present.len() as u32, replicas);
    let mut network = Network::default();
    let (source, sink) = (network.vertex(), network.vertex());
    let holders: Vec<usize> = field.ids.iter().map(|_| network.vertex()).collect();
    for (holder, bounds) in holders.iter().zip(&field.bounds) {
        network.edge(*holder, sink, bounds.least, -UNMET);
        network.edge(*holder, sink, bounds.most - bounds.least, 0);
    }
    for row in present {
        let partition = network.vertex();
        network.edge(source, partition, field.copies, 0);
        let zones: Vec<usize> =
            (0..=field.zones.iter().copied().max().unwrap_or(0)).map(|_| network.vertex()).collect();
        zones.iter().for_each(|zone| network.edge(partition, *zone, field.zone_limit, 0));
        for (node, id) in field.ids.iter().enumerate() {
            network.edge(zones[field.zones[node]], holders[node], 1, i64::from(!row.contains(id)));
        }
    }
    let units = present.len() * field.copies;
    let total: i64 = (0..units).map(|_| network.send(source, sink)).sum::<Option<i64>>()?;
    let wanted: i64 = field.bounds.iter().map(|bounds| bounds.least as i64).sum();
    let cost = total + wanted * UNMET;
    Some(((cost % UNMET) as usize, (cost / UNMET) as usize))
}
