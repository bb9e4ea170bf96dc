//! Computes the target placement: consistent hashing with bounded loads, zone separation and evenly spread leaders.
//! Existing replicas stay where the bounds allow.

use super::balance::{Moves, Wanted, balance};
use super::inputs::PlacementInputs;
use super::leaders::leaders;
use super::loads::NodeLoads;
use keystead_base::types::NodeId;

/// A node that may hold data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RingNode {
    /// The node.
    pub node: NodeId,
    /// Its share relative to the others'; 0 holds nothing.
    pub weight: u32,
    /// Its failure domain; a node without one is its own zone.
    pub zone: Option<String>,
    /// Whether it may lead. If none of a partition's nodes may, one is chosen anyway.
    pub leads: bool,
}

/// The target nodes of each partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// Per partition the nodes, the preferred leader first.
    pub replicas: Vec<Vec<NodeId>>,
    /// Partitions that are under-replicated because there are too few nodes.
    pub under_replicated: usize,
}

/// The target placement. `present` is the placement as it is, per partition, the leader first; partitions
/// that it does not name are new. With fewer nodes than replicas, each partition gets as many as there are.
///
/// Where zones and the bound on load contradict each other (a zone too small for its part), zones win:
/// losing two copies at once is worse than a busy node.
pub fn place(nodes: &[RingNode], partitions: u32, replicas: usize, present: &[Vec<NodeId>]) -> Placement {
    let field = PlacementInputs::new(nodes, partitions, replicas);
    let mut table = Table::kept(&field, present);
    table.fill();
    table.ensure_eligible_leader();
    balance(&mut table);
    let loads: Vec<usize> = (0..field.ids.len()).map(|node| table.scale.load(node)).collect();
    let leaders = leaders(&field, &table.held, &loads, present);
    let under_replicated = if field.copies < replicas { partitions as usize } else { 0 };
    let row = |partition: usize| {
        let mut held = table.held[partition].clone();
        held.sort_by_key(|node| (Some(*node) != leaders[partition], field.rank(partition, *node), *node));
        held.into_iter().map(|node| field.ids[node]).collect()
    };
    Placement { replicas: (0..partitions as usize).map(row).collect(), under_replicated }
}

/// The replica assignment being computed.
struct Table<'a> {
    field: &'a PlacementInputs,
    /// Per partition the nodes that hold it.
    held: Vec<Vec<usize>>,
    /// Per node the partitions that it holds.
    holds: Vec<Vec<usize>>,
    /// Per partition, whether an existing replica is kept.
    settled: Vec<bool>,
    scale: NodeLoads,
}

impl<'a> Table<'a> {
    /// Starts from the existing replicas that may stay, ignoring load.
    fn kept(field: &'a PlacementInputs, present: &[Vec<NodeId>]) -> Self {
        let partitions = field.near.len();
        let mut table = Table {
            field,
            held: vec![Vec::new(); partitions],
            holds: vec![Vec::new(); field.ids.len()],
            settled: vec![false; partitions],
            scale: NodeLoads::new(field.bounds.clone()),
        };
        for (partition, nodes) in present.iter().take(partitions).enumerate() {
            for node in nodes.iter().filter_map(|id| field.index(*id)) {
                if table.held[partition].len() < field.copies && table.may_join(partition, node, None) {
                    table.add(partition, node);
                    table.settled[partition] = true;
                }
            }
        }
        table
    }

    fn add(&mut self, partition: usize, node: usize) {
        self.held[partition].push(node);
        self.holds[node].push(partition);
        self.scale.change(node, 1);
    }

    /// Whether a node may take a replica, with `leaving` gone: it holds none yet and its zone has room.
    fn may_join(&self, partition: usize, node: usize, leaving: Option<usize>) -> bool {
        let staying = || self.held[partition].iter().filter(|other| Some(**other) != leaving);
        let in_zone = staying().filter(|other| self.field.zones[**other] == self.field.zones[node]).count();
        !self.held[partition].contains(&node) && in_zone < self.field.zone_limit
    }

    /// Adds each partition's missing replicas. A new partition's replica goes to the ring's next node below its bound.
    /// A lost replica goes to an underloaded node first, since balancing would otherwise move others there.
    fn fill(&mut self) {
        for partition in 0..self.held.len() {
            while self.held[partition].len() < self.field.copies {
                let allowed = |node: &usize| self.may_join(partition, *node, None);
                let under = || self.scale.lightest().take_while(|node| self.scale.is_under(*node)).find(allowed);
                let near = || self.field.near[partition].iter().copied().filter(|node| self.scale.has_room(*node));
                let for_lost = if self.settled[partition] { under() } else { None };
                let proposed = for_lost.or_else(|| near().find(allowed));
                let Some(node) = proposed.or_else(|| self.scale.lightest().find(allowed)) else { break };
                self.add(partition, node);
            }
        }
    }

    /// Gives each partition a node that may lead, if one exists and zones allow it, in place of its most loaded node.
    /// This overrides the load bounds, because a partition without an eligible leader cannot run its tasks.
    fn ensure_eligible_leader(&mut self) {
        let field = self.field;
        for partition in 0..self.held.len() {
            if self.held[partition].iter().any(|node| field.leads[*node]) {
                continue;
            }
            let mut leaving = self.scale.heaviest().filter(|node| self.held[partition].contains(node));
            let coming = |from| {
                let may = |to: &usize| field.leads[*to] && self.may_join(partition, *to, Some(from));
                self.scale.lightest().find(may).map(|to| (from, to))
            };
            let swap = leaving.find_map(coming);
            drop(leaving);
            if let Some((from, to)) = swap {
                self.apply(partition, from, to);
            }
        }
    }

    /// Whether a replica may move between two nodes: the target can take it, and the partition does not lose its last
    /// eligible leader.
    fn may_move(&self, partition: usize, from: usize, to: usize) -> bool {
        let leads = &self.field.leads;
        let others = || self.held[partition].iter().any(|node| *node != from && leads[*node]);
        let strands = leads[from] && !leads[to] && !others();
        self.may_join(partition, to, Some(from)) && !strands
    }
}

impl Moves for Table<'_> {
    fn scale(&self) -> &NodeLoads {
        &self.scale
    }

    fn first(&self, from: usize, wanted: &Wanted) -> Option<usize> {
        wanted.order.iter().copied().find(|to| self.holds[from].iter().any(|piece| self.may_move(*piece, from, *to)))
    }

    fn takers(&self, from: usize, open: &dyn Fn(usize) -> bool) -> Vec<usize> {
        let can = |to: &usize| open(*to) && self.holds[from].iter().any(|piece| self.may_move(*piece, from, *to));
        (0..self.holds.len()).filter(can).collect()
    }

    /// The partition whose ring order ranks the new node highest and the old node lowest.
    fn best(&self, from: usize, to: usize, used: &[usize]) -> Option<usize> {
        let may = |partition: &usize| !used.contains(partition) && self.may_move(*partition, from, to);
        let rank = |partition: usize, node: usize| self.field.rank(partition, node);
        let liking = |partition: &usize| (rank(*partition, to), usize::MAX - rank(*partition, from), *partition);
        self.holds[from].iter().copied().filter(may).min_by_key(liking)
    }

    fn apply(&mut self, partition: usize, from: usize, to: usize) {
        self.held[partition].retain(|node| *node != from);
        self.holds[from].retain(|other| *other != partition);
        self.scale.change(from, -1);
        self.add(partition, to);
    }
}
