//! A graph together with the code of its nodes: what a peer needs to run a pipeline.

use super::graph::{DEAD_LETTERS, Edge, ErrorPolicy, Graph, MapCodec, Node, Role, Routing};
use super::operator::{Operator, Publisher, Reader};
use super::output::Port;
use super::savepoint::{Mapper, Schemas};
use crate::error::{Error, ErrorKind, Result};
use crate::key::KeyFormat;
use crate::time::Timestamp;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Builds the dataflow of one kind of pipeline from its arguments. It runs on every peer and must not do I/O.
pub type Factory = Arc<dyn Fn(&serde_json::Value) -> Result<Dataflow> + Send + Sync>;

/// Presents one key's state to a query. It gets the key's rows as (sub-key, value) in order and the processing time,
/// and returns MessagePack with field names, or `None` if the state is empty or has expired.
pub type StateView = Arc<dyn Fn(&[(Bytes, Bytes)], Timestamp) -> Result<Option<Vec<u8>>> + Send + Sync>;

/// Converts a stage's keys for queries, if they are stored in an encoding that people cannot read or type.
pub trait JsonKeys: Send + Sync {
    /// The stored form of a key that is given as JSON.
    fn to_stored(&self, key: &str) -> Result<Vec<u8>>;

    /// A stored key as compact JSON.
    fn to_json(&self, stored: &[u8]) -> Result<Vec<u8>>;
}

type OpenReader = dyn Fn(u32, Option<&[u8]>) -> Result<Box<dyn Reader>> + Send + Sync;

/// The code of one node.
#[derive(Clone)]
#[non_exhaustive]
pub enum Code {
    /// For [`Role::Source`]: opens a split at its start or at a checkpoint.
    Source(Arc<OpenReader>),
    /// For [`Role::Operator`], [`Role::Push`] and [`Role::Follow`].
    Operator {
        /// Makes an operator with empty caches. It is called in each partition, and again after an undo.
        create: Arc<dyn Fn() -> Box<dyn Operator> + Send + Sync>,
        /// One view for each of the node's states.
        views: Vec<StateView>,
    },
    /// For [`Role::Sink`].
    Sink(Arc<dyn Publisher>),
    /// For [`Role::MapSink`] and [`Role::Subscription`], which the grid implements.
    BuiltIn,
}

/// A checked graph and the code of its nodes.
#[derive(Clone)]
pub struct Dataflow {
    graph: Graph,
    code: Vec<Code>,
    json_keys: BTreeMap<usize, Arc<dyn JsonKeys>>,
    pub(crate) schemas: Schemas,
    pub(super) mapper: Option<Mapper>,
    /// By source: its group, and how far its watermark may be ahead of the group's.
    #[doc(hidden)]
    pub alignments: BTreeMap<usize, (String, std::time::Duration)>,
    /// By source.
    #[doc(hidden)]
    pub resources: BTreeMap<usize, Arc<dyn super::ExternalResource>>,
    /// The sources that peers without data may read.
    #[doc(hidden)]
    pub portable: BTreeSet<usize>,
    /// Why this code must not process events. A pipeline with it fails, and keeps its state for a savepoint.
    pub refusal: Option<Error>,
}

impl Dataflow {
    /// Checks a graph against its code. With [`ErrorPolicy::DeadLetter`] it adds a map sink with an empty map name,
    /// which stands for `<pipeline>.dead-letters`, and an edge to it as the last port of every source and stage.
    pub fn new(mut graph: Graph, mut code: Vec<Code>) -> Result<Self> {
        if graph.on_error == ErrorPolicy::DeadLetter {
            add_dead_letters(&mut graph);
            code.push(Code::BuiltIn);
        }
        graph.check()?;
        let fits = |(node, code): (&Node, &Code)| match (&node.role, code) {
            (Role::Operator | Role::Push { .. } | Role::Follow(_), Code::Operator { views, .. }) => {
                views.len() == node.states.len()
            }
            (Role::Source { .. }, Code::Source(_)) | (Role::Sink { .. }, Code::Sink(_)) => true,
            (Role::MapSink { .. } | Role::Subscription, Code::BuiltIn) => true,
            _ => false,
        };
        if graph.nodes.len() != code.len() || !graph.nodes.iter().zip(&code).all(fits) {
            return Err(Error::new(ErrorKind::Invalid, "the code does not match the nodes of the graph"));
        }
        Ok(Dataflow {
            graph,
            code,
            json_keys: BTreeMap::new(),
            schemas: Schemas::default(),
            mapper: None,
            alignments: BTreeMap::new(),
            resources: BTreeMap::new(),
            portable: BTreeSet::new(),
            refusal: None,
        })
    }

    /// Replaces the matching of savepoints by uid.
    #[doc(hidden)]
    pub fn set_mapper(&mut self, mapper: Mapper) {
        self.mapper = Some(mapper);
    }

    /// Makes a source pass a check each time before it is opened.
    #[doc(hidden)]
    pub fn guard_source(&mut self, node: usize, check: impl Fn() -> Result<()> + Send + Sync + 'static) {
        if let Code::Source(open) = self.code[node].clone() {
            let guarded = move |split: u32, checkpoint: Option<&[u8]>| check().and_then(|()| open(split, checkpoint));
            self.code[node] = Code::Source(Arc::new(guarded));
        }
    }

    /// Makes queries of a node's states take and return keys as JSON.
    pub fn set_json_keys(&mut self, node: usize, keys: Arc<dyn JsonKeys>) {
        self.json_keys.insert(node, keys);
    }

    /// What [`Dataflow::set_json_keys`] has set for a node.
    pub fn json_keys(&self, node: usize) -> Option<&Arc<dyn JsonKeys>> {
        self.json_keys.get(&node)
    }

    /// The graph. Its `Display` is the plan.
    pub fn graph(&self) -> &Graph {
        &self.graph
    }

    /// By `uid/name`: the versions of the states that have migrations.
    pub fn state_versions(&self) -> BTreeMap<String, u32> {
        self.schemas.versions()
    }

    /// The code of each node.
    pub fn code(&self) -> &[Code] {
        &self.code
    }

    /// A node's outgoing edges, for its `Output`.
    pub fn ports(&self, node: usize) -> Vec<Port> {
        let graph = &self.graph;
        let port = |edge: Edge| Port {
            routing: edge.routing,
            fixed_slot: None,
            dead_letters: graph.on_error == ErrorPolicy::DeadLetter && edge.to + 1 == graph.nodes.len(),
        };
        graph.outputs(node).map(|edge| port(graph.edges[edge])).collect()
    }
}

fn add_dead_letters(graph: &mut Graph) {
    let to = graph.nodes.len();
    for (from, node) in graph.nodes.iter().enumerate() {
        // A push source refuses bad events to its client instead.
        if matches!(node.role, Role::Source { .. } | Role::Operator | Role::Follow(_)) {
            graph.edges.push(Edge { from, to, routing: Routing::Keyed });
        }
    }
    let role = Role::MapSink { map: String::new(), key: KeyFormat::Utf8, codec: MapCodec::Json };
    graph.nodes.push(Node { uid: DEAD_LETTERS.to_owned(), label: "dead letters".to_owned(), role, states: Vec::new() });
}
