//! Where a launched pipeline's parts are: the ids of its rows, and the shards that host its splits. Pure.
//!
//! Node by node, the ids are: timers | each state | outbox | progress.

use keystead_base::types::{PartitionId, SlotRange};
use keystead_meta::pipelines::PipelineRow;
use keystead_meta::{MetaView, ring};
use keystead_stream::engine::{DEAD_LETTERS, Graph, Role, Shards};
use std::ops::Range;
use std::time::Duration;

const LEAST_INTERVAL: Duration = Duration::from_millis(2);
/// Bounds of [`Layout::window`].
const LEAST_WINDOW: usize = 4 << 10;
const LARGEST_WINDOW: usize = 1 << 20;

#[derive(Clone)]
pub(super) struct Layout {
    pub name: String,
    pub launch: u64,
    pub graph: Graph,
    /// The count of `numbers`.
    pub shards: u32,
    pub numbers: Shards,
    /// Whether its map sink stores Redis hashes.
    pub writes_hashes: bool,
    /// The first id of each node, and the end of the last.
    ids: Vec<u32>,
}

impl Layout {
    pub fn new(row: &PipelineRow, view: &MetaView) -> Self {
        Layout::with_shards(row, view.shard_numbers(row))
    }

    /// For ids and maps, which do not depend on the shards.
    pub fn of_ids(row: &PipelineRow) -> Self {
        Layout::with_shards(row, Shards::new(&[], 1))
    }

    pub fn with_shards(row: &PipelineRow, numbers: Shards) -> Self {
        let (name, graph) = (row.name.clone(), row.graph.clone());
        Layout {
            name,
            launch: row.launch,
            writes_hashes: row.kind == crate::builtin::hashes::KIND,
            shards: numbers.count(),
            numbers,
            ids: boundaries(&graph, row.ids.start),
            graph,
        }
    }

    /// The slots of a shard.
    pub fn slots(&self, shard: u32) -> SlotRange {
        slots_of(&self.numbers, shard)
    }

    /// The number of ids that a graph needs.
    pub fn id_count(graph: &Graph) -> u32 {
        boundaries(graph, 0).pop().unwrap_or(0)
    }

    /// The id of a node's timers; its states follow.
    pub fn id(&self, node: usize) -> u32 {
        self.ids[node]
    }

    /// All of its ids.
    pub fn ids(&self) -> Range<u32> {
        self.ids[0]..self.ids[self.graph.nodes.len()]
    }

    /// The node that one of its ids belongs to.
    pub fn node_of(&self, id: u32) -> usize {
        self.ids.partition_point(|first| *first <= id).saturating_sub(1)
    }

    pub fn state(&self, node: usize, state: usize) -> u32 {
        self.id(node) + 1 + state as u32
    }

    /// The ids of a node's timers and states.
    pub fn state_ids(&self, node: usize) -> Range<u32> {
        self.id(node)..self.outbox(node)
    }

    /// For a stage, its output to other stages. For a sink or subscription, its input.
    pub fn outbox(&self, node: usize) -> u32 {
        self.ids[node + 1] - 2
    }

    pub fn progress(&self, node: usize) -> u32 {
        self.ids[node + 1] - 1
    }

    /// The shard whose leader records that the pipeline has finished.
    pub fn home(&self) -> u32 {
        (self.launch % u64::from(self.shards)) as u32
    }

    /// The shard in which one of a node's senders runs.
    pub fn host(&self, node: usize, sender: u32) -> u32 {
        let among = |shards: u32| (self.home() + node as u32 + sender % shards) % shards;
        match self.graph.nodes[node].role {
            Role::Source { .. } => among(self.shards),
            // Its rows stay where they are when shards split.
            Role::Push { .. } => among(self.numbers.at_launch()),
            _ => sender,
        }
    }

    /// The senders of a node that run in a shard: splits, or else the shard itself.
    pub fn senders(&self, node: usize, shard: u32) -> Vec<u32> {
        let splits = match self.graph.nodes[node].role {
            Role::Source { splits, .. } => splits,
            Role::Push { .. } => 1,
            _ => return vec![shard],
        };
        (0..splits).filter(|split| self.host(node, *split) == shard).collect()
    }

    /// The sender of a node that steps in a shard, and so has an outbox there.
    pub fn stage_in(&self, node: usize, shard: u32) -> Option<u32> {
        let steps = !self.is_external(node) && !matches!(self.graph.nodes[node].role, Role::Source { .. });
        steps.then(|| self.senders(node, shard).first().copied()).flatten()
    }

    /// Whether a stage's only input is one split. Its records then arrive in order, each with the split's watermark.
    pub fn follows_one_split(&self, node: usize) -> bool {
        let inputs: Vec<usize> = self.graph.inputs(node).collect();
        let sender = |edge: usize| &self.graph.nodes[self.graph.edges[edge].from].role;
        matches!(inputs[..], [edge] if matches!(sender(edge), Role::Source { splits: 1, .. } | Role::Push { .. }))
    }

    /// Whether a node's input stays in the sender's shard until a sink or subscriber takes it.
    pub fn is_external(&self, node: usize) -> bool {
        matches!(self.graph.nodes[node].role, Role::Sink { .. } | Role::Subscription)
    }

    pub fn follows_maps(&self) -> bool {
        self.graph.nodes.iter().any(follows_map)
    }

    /// Whether steps begin as soon as there is input. It then comes from clients, which wait to see their writes.
    pub fn is_eager(&self) -> bool {
        self.follows_maps()
            && !self.graph.nodes.iter().any(|node| matches!(node.role, Role::Source { .. }) && !is_constant(node))
    }

    /// The map that a map sink writes.
    pub fn map_name(&self, node: usize) -> Option<String> {
        let Role::MapSink { map, .. } = &self.graph.nodes[node].role else { return None };
        Some(if map.is_empty() { format!("{}.{DEAD_LETTERS}", self.name) } else { map.clone() })
    }

    /// The unacknowledged output that a stage or sink may have in one shard. Outboxes stay in memory, so together
    /// they get a sixteenth of a memory limit.
    pub fn window(&self, memory_limit: Option<u64>) -> usize {
        let outboxes = self.shards as usize * self.graph.nodes.len();
        memory_limit
            .map_or(LARGEST_WINDOW, |limit| (limit as usize / 16 / outboxes).clamp(LEAST_WINDOW, LARGEST_WINDOW))
    }

    /// Whether a node's input is new to the grid. Other input is in outboxes, so processing it frees memory.
    pub fn admits_events(&self, node: usize) -> bool {
        let role = |edge: usize| &self.graph.nodes[self.graph.edges[edge].from].role;
        matches!(self.graph.nodes[node].role, Role::Push { .. })
            || self.graph.inputs(node).any(|edge| matches!(role(edge), Role::Source { .. }))
    }

    /// The number of senders on an edge.
    pub fn sender_count(&self, edge: usize) -> u32 {
        match self.graph.nodes[self.graph.edges[edge].from].role {
            Role::Source { splits, .. } => splits,
            Role::Push { .. } => 1,
            _ => self.shards,
        }
    }

    /// Stands for the sender of the records that a restore has left for a stage.
    pub fn inherited_sender(&self, edge: usize) -> u32 {
        self.sender_count(edge)
    }

    pub fn commit_interval(&self) -> Duration {
        Duration::from_millis(self.graph.commit_interval_ms)
    }

    /// An interval above the default asks for few, large commits.
    pub fn prefers_throughput(&self) -> bool {
        self.graph.commit_interval_ms > Graph::default().commit_interval_ms
    }

    /// The shortest time between two steps or polls.
    pub fn least_interval(&self) -> Duration {
        if self.prefers_throughput() { self.commit_interval() } else { self.commit_interval().min(LEAST_INTERVAL) }
    }
}

pub(super) fn slots_of(shards: &Shards, shard: u32) -> SlotRange {
    ring::slot_range(PartitionId(shards.range_of(shard)), shards.count()).into()
}

/// Whether a node is a source that keeps a journal of a map's changes.
pub(super) fn follows_map(node: &keystead_stream::engine::Node) -> bool {
    matches!(&node.role, Role::Follow(follow) if !follow.is_bounded)
}

/// Whether a node is a source of SQL's constant rows, which ends at once.
pub(super) fn is_constant(node: &keystead_stream::engine::Node) -> bool {
    matches!(node.role, Role::Source { splits: 1, .. }) && node.uid.starts_with("values") && node.label == "values"
}

fn boundaries(graph: &Graph, first: u32) -> Vec<u32> {
    let mut ids = vec![first];
    for node in &graph.nodes {
        ids.push(ids[ids.len() - 1] + 3 + node.states.len() as u32);
    }
    ids
}
