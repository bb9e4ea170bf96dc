//! Algorithms in which vertices adopt the labels of their neighbours.

use crate::graph::Graph;
use crate::topology::Shape;
use crate::total::Limit;
use crate::vertex::{Vertex, VertexProgram};
use keystead_stream::{Data, Key, Result, Stream};

impl<K: Key + Data + Ord, E: Data, V: Data> Graph<K, E, V> {
    /// Each vertex with the least vertex of its weakly connected component. It takes as many supersteps as the longest
    /// way from that vertex has edges, and two more.
    pub fn connected_components(&self, uid: &str, limit: Limit) -> Stream<(K, K)> {
        let graph = self.without_values().undirected().distinct();
        graph.run_as((uid, "connected components"), Shape { drops_loops: true, ..graph.shape() }, limit, LeastLabel)
    }

    /// Each vertex with the label of its community, by the rule of LDBC Graphalytics. A vertex starts with its own id.
    /// In each iteration all vertices adopt the most frequent label among their neighbours, and the least of equally
    /// frequent ones. In a directed graph, incoming and outgoing edges both count.
    pub fn label_propagation(&self, uid: &str, iterations: u32) -> Stream<(K, K)> {
        let (graph, limit) = (self.without_values(), Limit::StopAfter(iterations.saturating_add(1)));
        let shape = Shape { has_reverse: true, ..graph.shape() };
        graph.run_as((uid, "label propagation"), shape, limit, CommonLabel { iterations })
    }
}

struct LeastLabel;

impl<K: Key + Data + Ord, V> VertexProgram<K, (), V> for LeastLabel {
    type Value = K;
    type Message = K;
    type Total = ();

    fn init(&self, id: &K, _: Option<V>) -> K {
        id.clone()
    }

    fn compute(&self, label: &mut K, labels: &[K], vertex: &mut Vertex<'_, '_, K, (), K, ()>) -> Result<()> {
        let lower = labels.iter().min().filter(|least| *least < label);
        if lower.is_some() || vertex.superstep() == 0 {
            lower.into_iter().for_each(|least| label.clone_from(least));
            vertex.send_to_neighbours(label.clone());
        }
        Ok(())
    }

    #[inline]
    fn combine(&self, into: &mut K, other: K) -> Option<K> {
        if other < *into {
            *into = other;
        }
        None
    }
}

struct CommonLabel {
    iterations: u32,
}

impl<K: Key + Data + Ord, V> VertexProgram<K, (), V> for CommonLabel {
    type Value = K;
    type Message = K;
    /// Whether a label has changed.
    type Total = bool;

    fn init(&self, id: &K, _: Option<V>) -> K {
        id.clone()
    }

    fn compute(&self, label: &mut K, labels: &[K], vertex: &mut Vertex<'_, '_, K, (), K, bool>) -> Result<()> {
        let mut sorted = Vec::from_iter(labels);
        sorted.sort_unstable();
        // Of equal maxima the last is taken.
        let common = sorted.chunk_by(|a, b| a == b).rev().max_by_key(|same| same.len()).map(|same| same[0]);
        vertex.add(common != Some(label) && (common.is_some() || vertex.superstep() == 0));
        common.into_iter().for_each(|common| label.clone_from(common));
        if vertex.superstep() < self.iterations {
            vertex.send_to_neighbours(label.clone());
        }
        Ok(())
    }

    fn has_converged(&self, has_changed: &bool) -> bool {
        !has_changed
    }
}
