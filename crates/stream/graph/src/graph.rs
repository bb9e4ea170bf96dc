//! A graph in a pipeline's definition, and the operations that make one graph of another.

use crate::blocks::{self, DEFAULT_BLOCKS, Program};
use crate::join::join;
use crate::topology::{self, Shape};
use keystead_stream::{Data, Key, Result, Stream};
use serde::{Deserialize, Serialize};
use std::any::TypeId;
use std::sync::Arc;

/// An edge, with a value such as a weight.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edge<K, E = ()> {
    /// The vertex that it leaves.
    pub source: K,
    /// The vertex that it leads to.
    pub target: K,
    /// Its value.
    pub value: E,
}

impl<K> Edge<K> {
    /// An edge without a value.
    pub fn new(source: K, target: K) -> Self {
        Edge { source, target, value: () }
    }
}

impl<K, E> Edge<K, E> {
    /// This edge with another value.
    pub fn with<F>(self, value: F) -> Edge<K, F> {
        Edge { source: self.source, target: self.target, value }
    }

    /// This edge in the other direction.
    #[must_use]
    pub fn reversed(self) -> Self {
        Edge { source: self.target, target: self.source, value: self.value }
    }
}

/// An edge with the data of its ends, where they have some.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Triplet<K, E, V> {
    /// The edge.
    pub edge: Edge<K, E>,
    /// The data of its source.
    pub source: Option<V>,
    /// The data of its target.
    pub target: Option<V>,
}

/// A bounded stream of edges with the values `E`, and perhaps one of vertices with the data `V`.
///
/// Its vertices are the ends of its edges, and those with data. It is directed, and may have loops and parallel edges.
/// Like a stream it is a cheap handle. Each method with a `uid` adds a stage, which begins when its input has ended.
#[derive(Clone)]
pub struct Graph<K, E = (), V = ()> {
    edges: Stream<Edge<K, E>>,
    vertices: Option<Stream<(K, V)>>,
    is_undirected: bool,
    is_distinct: bool,
    blocks: u32,
}

impl<K: Key + Data, E: Data> Graph<K, E> {
    /// The graph of these edges.
    pub fn new(edges: &Stream<Edge<K, E>>) -> Self {
        Graph { edges: edges.clone(), vertices: None, is_undirected: false, is_distinct: false, blocks: DEFAULT_BLOCKS }
    }
}

impl<K: Key + Data, E: Data, V: Data> Graph<K, E, V> {
    fn with<F, W>(&self, edges: Stream<Edge<K, F>>, vertices: Option<Stream<(K, W)>>) -> Graph<K, F, W> {
        Graph { edges, vertices, is_undirected: self.is_undirected, is_distinct: self.is_distinct, blocks: self.blocks }
    }

    /// The edges as they were given, whether or not the graph is undirected or distinct.
    pub fn edges(&self) -> &Stream<Edge<K, E>> {
        &self.edges
    }

    /// This graph with data for its vertices, at most once for each. A vertex with data needs no edge.
    pub fn with_vertices<W: Data>(&self, vertices: &Stream<(K, W)>) -> Graph<K, E, W> {
        self.with(self.edges.clone(), Some(vertices.clone()))
    }

    /// Lets programs follow each edge in both directions, and a loop once.
    #[must_use]
    pub fn undirected(&self) -> Self {
        Graph { is_undirected: true, ..self.clone() }
    }

    /// Lets programs see one of any parallel edges: that with the least encoded value, which for numbers that are not
    /// negative is the least.
    #[must_use]
    pub fn distinct(&self) -> Self {
        Graph { is_distinct: true, ..self.clone() }
    }

    /// Divides the vertices into 1 to 384 blocks instead of 24. A block runs on one thread, and is in memory meanwhile.
    #[must_use]
    pub fn blocks(&self, blocks: u32) -> Self {
        Graph { blocks, ..self.clone() }
    }

    /// Turns every edge around.
    #[must_use]
    pub fn reversed(&self) -> Self {
        self.with(self.edges.map(Edge::reversed), self.vertices.clone())
    }

    /// Gives each edge another value.
    pub fn map_edges<F: Data>(&self, value: impl Fn(&Edge<K, E>) -> F + Send + Sync + 'static) -> Graph<K, F, V> {
        self.try_map_edges(move |edge| Ok(value(edge)))
    }

    /// As [`Graph::map_edges`], for a function that can fail. The pipeline's error policy applies to its errors.
    pub fn try_map_edges<F: Data>(
        &self,
        value: impl Fn(&Edge<K, E>) -> Result<F> + Send + Sync + 'static,
    ) -> Graph<K, F, V> {
        self.with(self.edges.try_map(move |edge| value(&edge).map(|value| edge.with(value))), self.vertices.clone())
    }

    /// The subgraph of some edges, with their ends and all vertices that have data.
    #[must_use]
    pub fn filter_edges(&self, keep: impl Fn(&Edge<K, E>) -> bool + Send + Sync + 'static) -> Self {
        self.with(self.edges.filter(keep), self.vertices.clone())
    }

    /// The subgraph of the vertices whose data passes a test, with the edges between them.
    #[must_use]
    pub fn filter_vertices(&self, uid: &str, keep: impl Fn(&K, &V) -> bool + Send + Sync + 'static) -> Self {
        let vertices = self.data().filter(move |(key, data)| keep(key, data));
        let triplets = self.with_vertices(&vertices.map(|(key, _)| (key, true))).triplets(uid);
        self.with(triplets.flat_map(|it| it.source.and(it.target).map(|_| it.edge)), Some(vertices))
    }

    /// Joins each edge with the data of its ends.
    pub fn triplets(&self, uid: &str) -> Stream<Triplet<K, E, V>> {
        let by_source = self.edges.map(|edge| (edge.source, (edge.target, edge.value)));
        let joined = self.join_vertices(&format!("{uid:.50}:sources"), &by_source);
        let by_target = joined.map(|(source, (target, value), data)| (target, (source, value, data.map(|it| [it]))));
        self.join_vertices(uid, &by_target).map(|(target, (source, value, first), second)| Triplet {
            edge: Edge { source, target, value },
            source: first.map(|[data]| data),
            target: second,
        })
    }

    /// Joins a bounded stream, such as an algorithm's result, with the data of the vertices that its keys name.
    pub fn join_vertices<T: Data>(&self, uid: &str, events: &Stream<(K, T)>) -> Stream<(K, T, Option<V>)> {
        // An array tells data that is `()` or `None` from none.
        let joined = join((uid, self.blocks), events, &self.data().map(|(key, data)| (key, [data])));
        joined.map(|(key, event, data)| (key, event, data.map(|[data]| data)))
    }

    fn data(&self) -> Stream<(K, V)> {
        self.vertices.clone().unwrap_or_else(|| self.edges.flat_map(|_| None))
    }

    pub(crate) fn shape(&self) -> Shape {
        Shape {
            has_values: TypeId::of::<E>() != TypeId::of::<()>(),
            is_undirected: self.is_undirected,
            is_distinct: self.is_distinct,
            ..Shape::default()
        }
    }

    /// Adds a stage whose program begins with [`topology::load`].
    pub(crate) fn add_stage<Out: Data>(
        &self,
        name: (&str, &str),
        shape: Shape,
        program: Arc<dyn Program>,
    ) -> Stream<Out> {
        let (inputs, output) = blocks::add(self.edges.pipeline(), name, self.blocks, program);
        topology::add_inputs(&inputs, shape, &self.edges, self.vertices.as_ref());
        output
    }
}
