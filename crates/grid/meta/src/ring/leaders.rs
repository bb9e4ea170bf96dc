//! Chooses each partition's preferred leader among its replicas. This moves no data.

use super::balance::{Moves, Wanted, balance};
use super::bounds::{Bounds, fair_shares};
use super::inputs::PlacementInputs;
use super::loads::NodeLoads;
use keystead_base::types::NodeId;

/// The leader assignment being computed.
struct Leaders<'a> {
    field: &'a PlacementInputs,
    held: &'a [Vec<usize>],
    leader: Vec<Option<usize>>,
    /// Per node the partitions that it leads.
    led: Vec<Vec<usize>>,
    scale: NodeLoads,
}

/// Chooses a leader for each partition from `held`. The current leader stays if loads allow; otherwise the first node
/// on the ring that leads less than its share is chosen.
pub(super) fn leaders(
    field: &PlacementInputs,
    held: &[Vec<usize>],
    loads: &[usize],
    present: &[Vec<NodeId>],
) -> Vec<Option<usize>> {
    let weights = field.weights.iter().zip(&field.leads).map(|(weight, leads)| if *leads { *weight } else { 0 });
    let items: Vec<(u64, usize)> = weights.zip(loads.iter().copied()).collect();
    let shares = fair_shares(held.iter().filter(|nodes| !nodes.is_empty()).count(), &items);
    // With as many partitions as peers, the tolerance alone would let one peer lead two and another none.
    let bounds = shares.iter().zip(loads).map(|(share, load)| Bounds::of(*share, *load).with_one()).collect();
    let nodes = field.ids.len();
    let (leader, led) = (vec![None; held.len()], vec![Vec::new(); nodes]);
    let mut leaders = Leaders { field, held, leader, led, scale: NodeLoads::new(bounds) };
    for (partition, holders) in held.iter().enumerate() {
        let first = present.get(partition).and_then(|row| field.index(*row.first()?));
        if let Some(node) = first.filter(|node| field.leads[*node] && holders.contains(node)) {
            leaders.appoint(partition, node);
        }
    }
    for partition in 0..held.len() {
        if leaders.leader[partition].is_none()
            && let Some(node) = leaders.proposed(partition)
        {
            leaders.appoint(partition, node);
        }
    }
    balance(&mut leaders);
    leaders.leader
}

impl Leaders<'_> {
    fn appoint(&mut self, partition: usize, node: usize) {
        self.leader[partition] = Some(node);
        self.led[node].push(partition);
        self.scale.change(node, 1);
    }

    /// The first on the ring that leads less than its share, of those that may lead.
    fn proposed(&self, partition: usize) -> Option<usize> {
        let mut ranked = self.held[partition].clone();
        ranked.sort_by_key(|node| (!self.field.leads[*node], self.field.rank(partition, *node), *node));
        let is_below = |node: &&usize| self.scale.load(**node) < self.scale.bounds(**node).fair();
        let below = ranked.iter().filter(|node| self.field.leads[**node]).find(is_below);
        below.or(ranked.first()).copied()
    }

    /// Nodes that could take over a leadership from `from`, possibly with duplicates.
    fn others(&self, from: usize) -> impl Iterator<Item = usize> {
        let held = self.led[from].iter().flat_map(|partition| &self.held[*partition]).copied();
        held.filter(move |node| *node != from && self.field.leads[*node])
    }
}

impl Moves for Leaders<'_> {
    fn scale(&self) -> &NodeLoads {
        &self.scale
    }

    fn first(&self, from: usize, wanted: &Wanted) -> Option<usize> {
        self.others(from).filter(|node| wanted.place[*node].is_some()).min_by_key(|node| wanted.place[*node])
    }

    fn takers(&self, from: usize, open: &dyn Fn(usize) -> bool) -> Vec<usize> {
        let mut takers: Vec<usize> = self.others(from).filter(|node| open(*node)).collect();
        takers.sort_unstable();
        takers.dedup();
        takers
    }

    fn best(&self, from: usize, to: usize, used: &[usize]) -> Option<usize> {
        let may = |partition: &usize| self.held[*partition].contains(&to) && !used.contains(partition);
        let led = self.led[from].iter().copied().filter(may);
        led.min_by_key(|partition| (self.field.rank(*partition, to), *partition))
    }

    fn apply(&mut self, partition: usize, from: usize, to: usize) {
        self.led[from].retain(|other| *other != partition);
        self.scale.change(from, -1);
        self.appoint(partition, to);
    }
}
