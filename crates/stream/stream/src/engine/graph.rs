//! The shape of a pipeline as plain data. The grid stores it, and every peer checks its own code against it.

use super::Follow;
use crate::error::{Error, ErrorKind, Result};
use crate::key::KeyFormat;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// The uid of the map sink that [`ErrorPolicy::DeadLetter`] adds.
pub const DEAD_LETTERS: &str = "dead-letters";

const MAX_NODES: usize = 64;
const MAX_EDGES: usize = 256;
const MAX_STATES: usize = 64;
const MAX_SPLITS: u32 = 1_024;
const MAX_NAME_BYTES: usize = 64;

/// What happens to an event that cannot be read or processed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ErrorPolicy {
    /// The pipeline stops in front of the event, and can be resumed.
    #[default]
    Stop,
    /// The event is written to the map `<pipeline>.dead-letters`, and the pipeline continues.
    DeadLetter,
}

/// How an edge picks the partition that receives a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Routing {
    /// The partition of the record's key.
    Keyed,
    /// The sender's own partition.
    Forward,
    /// Evenly, by the record's position.
    Spread,
    /// Every partition.
    Broadcast,
}

/// The codec of the values that a map sink writes or a lookup reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum MapCodec {
    /// Raw bytes.
    Bytes,
    /// UTF-8 text.
    Utf8,
    /// JSON text.
    Json,
    /// MessagePack with field names, as typed maps use.
    Msgpack,
    /// Eight bytes, little-endian.
    I64,
}

/// What a node does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "role", rename_all = "snake_case")]
#[non_exhaustive]
pub enum Role {
    /// A replayable source; its code is a `Reader` per split.
    Source {
        /// The number of splits.
        splits: u32,
        /// A split without events for this long stops holding the watermark back.
        idle_after_ms: Option<u64>,
    },
    /// Events that clients push. Its code is an `Operator` that runs in one partition, gets each event as a record
    /// with a JSON payload and the arrival time, and advances the watermark of its output.
    Push {
        /// As for [`Role::Source`].
        idle_after_ms: Option<u64>,
        /// Whether the watermark follows the clock while no events arrive.
        ingestion_time: bool,
    },
    /// A stage; its code is an `Operator` in every partition.
    Operator,
    /// Writes records to a map: the key and payload are the entry, and `Kind::Delete` removes it. Inputs are keyed.
    MapSink {
        /// The map, created at the launch if it is missing.
        map: String,
        /// The format of its keys.
        key: KeyFormat,
        /// The codec of its values.
        codec: MapCodec,
    },
    /// Writes to another system; its code is a `Publisher`. It has one input, forwarded from an operator.
    Sink {
        /// How long output is gathered into a batch.
        linger_ms: u64,
    },
    /// Keeps JSON payloads until a subscriber acknowledges them. It has one input, forwarded from an operator.
    Subscription,
    /// A map's entries and then its changes. Its code is an `Operator` without state or timers in every partition. That
    /// gets each as an `EntryChange` with the processing time, and advances the watermark of its output.
    Follow(Follow),
}

/// A named state of a stage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateSpec {
    /// Its name, unique within the stage.
    pub name: String,
    /// Its kind and format, such as `value` or `rolling/1`. Code with another one cannot take the state over.
    pub kind: String,
    /// The format of its keys; `None` for operator state.
    pub key: Option<KeyFormat>,
}

/// A source, stage or sink.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Its stable name, unique within the pipeline.
    pub uid: String,
    /// A description for the printed plan; it is not part of the pipeline's shape.
    pub label: String,
    /// What it does.
    #[serde(flatten)]
    pub role: Role,
    /// Its states. A `StateId` is an index into this list.
    pub states: Vec<StateSpec>,
}

/// A stream of records between two nodes. Edges are numbered in the graph's order: as ports at the sender, and as
/// inputs at the receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edge {
    /// The index of the sending node.
    pub from: usize,
    /// The index of the receiving node; greater than `from`, or the same for a stage that [loops](Graph::loops).
    pub to: usize,
    /// How records find their partition.
    pub routing: Routing,
}

/// The shape of a pipeline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Graph {
    /// The nodes, senders before receivers.
    pub nodes: Vec<Node>,
    /// The edges.
    pub edges: Vec<Edge>,
    /// What happens to events that cannot be processed.
    pub on_error: ErrorPolicy,
    /// A partition commits at most once in this time, unless a large batch is waiting.
    pub commit_interval_ms: u64,
}

impl Default for Graph {
    fn default() -> Self {
        Graph { nodes: Vec::new(), edges: Vec::new(), on_error: ErrorPolicy::Stop, commit_interval_ms: 50 }
    }
}

impl Graph {
    /// The indexes of a node's incoming edges, in the order of its inputs.
    pub fn inputs(&self, node: usize) -> impl Iterator<Item = usize> {
        (0..self.edges.len()).filter(move |edge| self.edges[*edge].to == node)
    }

    /// The indexes of a node's outgoing edges, in the order of its ports.
    pub fn outputs(&self, node: usize) -> impl Iterator<Item = usize> {
        (0..self.edges.len()).filter(move |edge| self.edges[*edge].from == node)
    }

    /// Whether a stage sends to itself. Its event time then counts supersteps: its watermark is 0 once its other input
    /// has ended, and `n + 1` once its timers at `n` have fired everywhere and their records have been processed. A
    /// partition that has no timer left has ended its part. The stages behind it get no watermark until all have.
    pub fn loops(&self, node: usize) -> bool {
        self.edges.iter().any(|edge| edge.from == node && edge.to == node)
    }

    /// The index of the node with this uid.
    pub fn find(&self, uid: &str) -> Option<usize> {
        self.nodes.iter().position(|node| node.uid == uid)
    }

    /// Whether code that builds `other` can take over a pipeline that was launched with this graph.
    pub fn has_shape_of(&self, other: &Graph) -> bool {
        let same = |(a, b): (&Node, &Node)| (&a.uid, &a.role, &a.states) == (&b.uid, &b.role, &b.states);
        (&self.edges, self.nodes.len()) == (&other.edges, other.nodes.len())
            && self.nodes.iter().zip(&other.nodes).all(same)
    }

    /// Checks names, limits and connections.
    pub fn check(&self) -> Result<()> {
        if self.nodes.len() > MAX_NODES || self.edges.len() > MAX_EDGES {
            return Err(invalid(format!("a pipeline has at most {MAX_NODES} stages and {MAX_EDGES} edges")));
        }
        if !self.nodes.iter().any(|node| matches!(node.role, Role::Source { .. } | Role::Push { .. } | Role::Follow(_)))
        {
            return Err(invalid("the pipeline has no source".to_owned()));
        }
        if !(1..=60_000).contains(&self.commit_interval_ms) {
            return Err(invalid("the commit interval must be between 1 ms and 60 s".to_owned()));
        }
        if self.edges.iter().any(|edge| edge.from > edge.to || edge.to >= self.nodes.len()) {
            return Err(invalid("an edge does not lead from an earlier node to a later one".to_owned()));
        }
        check_names("uid", self.nodes.iter().map(|node| node.uid.as_str()))?;
        (0..self.nodes.len())
            .try_for_each(|at| self.check_node(at).map_err(|error| error.at(format!("stage {}", self.nodes[at].uid))))
    }

    fn check_node(&self, at: usize) -> Result<()> {
        let node = &self.nodes[at];
        if node.states.len() > MAX_STATES {
            return Err(invalid(format!("a stage has at most {MAX_STATES} states")));
        }
        check_names("state name", node.states.iter().map(|state| state.name.as_str()))?;
        let inputs: Vec<&Edge> = self.inputs(at).map(|edge| &self.edges[edge]).collect();
        let is_last = self.outputs(at).next().is_none();
        let is_logged = |edge: &Edge| edge.routing == Routing::Forward && self.nodes[edge.from].role == Role::Operator;
        let (holds, rule) = match node.role {
            Role::Source { splits, .. } => {
                (inputs.is_empty() && (1..=MAX_SPLITS).contains(&splits), "a source has no input and 1 to 1,024 splits")
            }
            Role::Push { .. } => (inputs.is_empty(), "a push source has no input"),
            Role::Follow(ref follow) => (
                inputs.is_empty() && node.states == [follow.state()],
                "a source that follows a map has no input and one state",
            ),
            Role::Operator if self.loops(at) => (
                inputs.iter().any(|edge| edge.from != at) && inputs.iter().all(|edge| edge.routing == Routing::Keyed),
                "a stage that loops has keyed inputs, and one of them from another node",
            ),
            Role::Operator => (!inputs.is_empty(), "a stage needs an input"),
            Role::MapSink { .. } => (
                is_last && !inputs.is_empty() && inputs.iter().all(|edge| edge.routing == Routing::Keyed),
                "a map sink has keyed inputs and no output",
            ),
            Role::Sink { .. } | Role::Subscription => (
                is_last && matches!(inputs[..], [edge] if is_logged(edge)),
                "a sink has one input, forwarded from a stage, and no output",
            ),
        };
        if holds { Ok(()) } else { Err(invalid(rule.to_owned())) }
    }
}

fn invalid(cause: String) -> Error {
    Error::new(ErrorKind::Invalid, cause).with_remedy("correct the pipeline's definition")
}

fn check_names<'a>(what: &str, names: impl Iterator<Item = &'a str>) -> Result<()> {
    let mut seen = BTreeSet::new();
    for name in names {
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.:".contains(&byte));
        if !is_plain || !(1..=MAX_NAME_BYTES).contains(&name.len()) {
            let remedy = format!("use 1 to {MAX_NAME_BYTES} letters, digits, '-', '_', '.' or ':'");
            return Err(invalid(format!("{name:?} is not a valid {what}")).with_remedy(remedy));
        }
        if !seen.insert(name) {
            return Err(invalid(format!("the {what} {name:?} is used twice")).with_remedy("rename one of the two"));
        }
    }
    Ok(())
}

/// The plan: one line per node, followed by its inputs and states.
impl fmt::Display for Graph {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, node) in self.nodes.iter().enumerate() {
            writeln!(f, "{}: {}", node.uid, node.label)?;
            for edge in self.inputs(at).map(|edge| self.edges[edge]) {
                let routing = format!("{:?}", edge.routing).to_lowercase();
                writeln!(f, "  from {} ({routing})", self.nodes.get(edge.from).map_or("?", |node| &node.uid))?;
            }
            for state in &node.states {
                writeln!(f, "  state {} ({})", state.name, state.kind)?;
            }
        }
        Ok(())
    }
}
