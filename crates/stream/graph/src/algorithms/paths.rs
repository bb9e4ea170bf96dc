//! Shortest paths from one vertex, after Bellman and Ford.

use crate::graph::{Edge, Graph};
use crate::total::Limit;
use crate::vertex::{Runner, Vertex, VertexProgram};
use keystead_stream::{Data, Error, Key, Result, Stream};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The end of a shortest path to a vertex.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Route<K> {
    /// The sum of its weights.
    pub distance: f64,
    /// The vertex before; `None` at the start.
    pub previous: Option<K>,
}

impl<K: Key + Data + Ord, V: Data> Graph<K, f64, V> {
    /// Each vertex that can be reached from `start`, with its route. The edges' values are their weights, and must be
    /// finite and not negative. The pipeline fails if `start` is no vertex. It takes as many supersteps as the longest
    /// of the shortest paths has edges, and two more.
    pub fn shortest_paths(&self, uid: &str, start: K, limit: Limit) -> Stream<(K, Route<K>)> {
        let graph = self.try_map_edges(checked_weight);
        let (missing, shape) = (no_start(&start), graph.shape());
        let mut runner = Runner::<K, f64, V, _>::new(Relax { start }, shape, limit);
        runner.if_empty = Some(missing);
        let routes = graph.add_stage::<(K, Option<Route<K>>)>((uid, "shortest paths"), shape, Arc::new(runner));
        routes.flat_map(|(vertex, route)| Some((vertex, route?))).try_map(|(vertex, route)| match route.distance {
            f64::INFINITY => {
                Err(Error::failed("a path is too long for a floating-point number").with_remedy("scale the weights"))
            }
            _ => Ok((vertex, route)),
        })
    }
}

fn checked_weight<K: Serialize>(edge: &Edge<K, f64>) -> Result<f64> {
    if edge.value >= 0.0 && edge.value.is_finite() {
        // Minus zero would count as the greatest of parallel edges.
        return Ok(edge.value.abs());
    }
    let [source, target] = [&edge.source, &edge.target].map(|id| serde_json::to_string(id).unwrap_or_default());
    Err(Error::failed(format!("the edge from {source} to {target} has the weight {}", edge.value))
        .with_remedy("use finite weights that are not negative"))
}

struct Relax<K> {
    start: K,
}

impl<K: Key + Data + Ord, V> VertexProgram<K, f64, V> for Relax<K> {
    type Value = Option<Route<K>>;
    /// A distance, and the sender.
    type Message = (f64, K);
    /// Whether the start is a vertex.
    type Total = bool;

    fn init(&self, _: &K, _: Option<V>) -> Option<Route<K>> {
        None
    }

    fn compute(
        &self,
        route: &mut Option<Route<K>>,
        offers: &[(f64, K)],
        vertex: &mut Vertex<'_, '_, K, f64, (f64, K), bool>,
    ) -> Result<()> {
        let offer = match vertex.superstep() {
            0 => {
                vertex.add(*vertex.id() == self.start);
                vertex.stay_active();
                (*vertex.id() == self.start).then_some(Route { distance: 0.0, previous: None })
            }
            1 if !vertex.total() => return Err(no_start(&self.start)),
            _ => offers.first().map(|(distance, sender)| Route { distance: *distance, previous: Some(sender.clone()) }),
        };
        if let Some(offer) = offer.filter(|offer| route.as_ref().is_none_or(|known| offer.distance < known.distance)) {
            vertex.send_to_neighbours((offer.distance, vertex.id().clone()));
            *route = Some(offer);
        }
        Ok(())
    }

    #[inline]
    fn along(&self, (distance, sender): &(f64, K), weight: &f64) -> Option<(f64, K)> {
        Some((distance + weight, sender.clone()))
    }

    #[inline]
    fn combine(&self, into: &mut (f64, K), other: (f64, K)) -> Option<(f64, K)> {
        if other < *into {
            *into = other;
        }
        None
    }
}

fn no_start<K: Serialize>(start: &K) -> Error {
    Error::failed(format!("the start {} is no vertex of the graph", serde_json::to_string(start).unwrap_or_default()))
        .at("the shortest paths")
        .with_remedy("start at an end of one of its edges")
}
