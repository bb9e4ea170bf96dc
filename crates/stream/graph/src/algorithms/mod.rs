//! The graph algorithms, as methods of [`Graph`].

mod labels;
mod pagerank;
mod paths;
mod triangles;

pub use pagerank::PageRank;
pub use paths::Route;
pub use triangles::Triangles;

use crate::graph::Graph;
use crate::total::Limit;
use crate::vertex::{Vertex, VertexProgram};
use keystead_stream::{Data, Key, Result, Stream};
use serde::{Deserialize, Serialize};

/// The numbers of a vertex's edges. In an undirected graph they are equal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Degrees {
    /// Those that leave it.
    pub outgoing: u64,
    /// Those that lead to it.
    pub incoming: u64,
}

impl<K: Key + Data, E: Data, V: Data> Graph<K, E, V> {
    /// Each vertex with its degrees.
    pub fn degrees(&self, uid: &str) -> Stream<(K, Degrees)> {
        let graph = self.without_values();
        graph.run_as((uid, "degrees"), graph.shape(), Limit::StopAfter(1), CountEdges)
    }

    fn without_values(&self) -> Graph<K, (), V> {
        self.map_edges(|_| ())
    }
}

struct CountEdges;

impl<K: Key, V> VertexProgram<K, (), V> for CountEdges {
    type Value = Degrees;
    type Message = ();
    type Total = ();

    fn init(&self, _: &K, _: Option<V>) -> Degrees {
        Degrees::default()
    }

    fn compute(&self, degrees: &mut Degrees, _: &[()], vertex: &mut Vertex<'_, '_, K, (), (), ()>) -> Result<()> {
        *degrees = Degrees { outgoing: vertex.out_degree(), incoming: vertex.in_degree() };
        Ok(())
    }
}
