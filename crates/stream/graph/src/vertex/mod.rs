//! Vertex-centric programs: what the user writes, and what a vertex can do.

mod adjacency;
mod runner;

pub(crate) use runner::Runner;

use crate::graph::Graph;
use crate::mail::{self, Messages, Outbox};
use crate::topology::{Entry, Shape};
use crate::total::{Limit, Total};
use adjacency::Adjacency;
use keystead_stream::{Data, Key, Result, Stream};
use std::sync::Arc;

/// A program that runs for the vertices of a [`Graph`], in supersteps.
///
/// Every vertex runs in the first superstep. Later it runs if it has messages, or has asked to
/// [stay active](Vertex::stay_active). The program has converged when none would run.
pub trait VertexProgram<K, E = (), V = ()>: Sized + Send + Sync + 'static {
    /// What a vertex keeps from one superstep to the next, and has in the result.
    type Value: Data;
    /// What vertices send each other.
    type Message: Data;
    /// The aggregator; `()` for none.
    type Total: Total;

    /// The first value of a vertex. `data` is from [`Graph::with_vertices`].
    fn init(&self, id: &K, data: Option<V>) -> Self::Value;

    /// Runs for one vertex, with the messages that were sent to it in the previous superstep.
    fn compute(
        &self,
        value: &mut Self::Value,
        messages: &[Self::Message],
        vertex: &mut Vertex<'_, '_, K, E, Self::Message, Self::Total>,
    ) -> Result<()>;

    /// What a message of [`Vertex::send_to_neighbours`] becomes along an edge with this value.
    fn along(&self, message: &Self::Message, edge: &E) -> Option<Self::Message> {
        let _ = edge;
        Some(message.clone())
    }

    /// The combiner: merges a message into another one for the same vertex, or returns it to keep both.
    fn combine(&self, into: &mut Self::Message, other: Self::Message) -> Option<Self::Message> {
        let _ = into;
        Some(other)
    }

    /// The convergence test, after each superstep. It must depend on nothing but that superstep's total.
    fn has_converged(&self, total: &Self::Total) -> bool {
        let _ = total;
        false
    }
}

/// What the vertices of a block share during a superstep.
struct Shared<'a, K, E, M, T> {
    superstep: u32,
    vertices: u64,
    previous: T,
    added: T,
    /// By index: what each vertex sends along its edges.
    spread: Vec<Messages<M>>,
    outbox: Outbox<'a, M>,
    adjacency: Adjacency<'a, K, E>,
}

/// The vertex that [`VertexProgram::compute`] runs for.
pub struct Vertex<'a, 'b, K, E, M, T> {
    id: K,
    index: usize,
    entry: Entry<'a>,
    stays_active: bool,
    shared: &'a mut Shared<'b, K, E, M, T>,
}

impl<K: Key, E: Data, M: Data, T: Total> Vertex<'_, '_, K, E, M, T> {
    /// Its id.
    pub fn id(&self) -> &K {
        &self.id
    }

    /// Counts the supersteps from 0.
    pub fn superstep(&self) -> u32 {
        self.shared.superstep
    }

    /// The number of vertices in the graph.
    pub fn vertex_count(&self) -> u64 {
        self.shared.vertices
    }

    /// The number of edges that leave it.
    pub fn out_degree(&self) -> u64 {
        self.entry.outgoing
    }

    /// The number of edges that lead to it.
    pub fn in_degree(&self) -> u64 {
        self.entry.incoming
    }

    /// The target and value of each edge that leaves it.
    pub fn edges(&mut self) -> Result<Vec<(K, E)>> {
        self.shared.adjacency.of(self.index)
    }

    /// Sends a message along each edge that leaves it, by way of [`VertexProgram::along`]. This is much faster than
    /// [`Vertex::send_to`] for each of [`Vertex::edges`].
    pub fn send_to_neighbours(&mut self, message: M) {
        mail::add(&mut self.shared.spread[self.index], message, |_, other| Some(other));
    }

    /// Sends a message to any vertex. The pipeline fails if the graph does not have it.
    pub fn send_to(&mut self, id: &K, message: M) {
        self.shared.outbox.send(id, message);
    }

    /// Lets it run in the next superstep even without messages.
    pub fn stay_active(&mut self) {
        self.stays_active = true;
    }

    /// Adds to this superstep's total.
    pub fn add(&mut self, part: T) {
        self.shared.added.merge(part);
    }

    /// The total of the previous superstep; the default value in the first.
    pub fn total(&self) -> &T {
        &self.shared.previous
    }
}

impl<K: Key + Data, E: Data, V: Data> Graph<K, E, V> {
    /// Runs a vertex-centric program, and emits each vertex with its last value.
    pub fn run<P: VertexProgram<K, E, V>>(&self, uid: &str, limit: Limit, program: P) -> Stream<(K, P::Value)> {
        self.run_as((uid, "vertex program"), Shape { keeps_targets: true, ..self.shape() }, limit, program)
    }

    pub(crate) fn run_as<P: VertexProgram<K, E, V>>(
        &self,
        name: (&str, &str),
        shape: Shape,
        limit: Limit,
        program: P,
    ) -> Stream<(K, P::Value)> {
        self.add_stage(name, shape, Arc::new(Runner::new(program, shape, limit)))
    }
}
