//! The pipeline kind `graph-algorithm`, which runs one algorithm for the command line and for SQL.

mod arguments;
mod id;
mod input;

pub use arguments::{Algorithm, Arguments, Field, Input, Options};
pub use id::Id;
pub use input::SKIPPED;

use crate::{Graph, Limit, PageRank};
use arguments::invalid;
use keystead_stream::{MapCodec, Pipeline, Result, Stream, Subscription, ToMap};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

/// The name of the kind.
pub const KIND: &str = "graph-algorithm";
/// The uid of its source.
pub const EDGES: &str = "edges";
/// The uid of the algorithm's stage.
pub const STAGE: &str = "algorithm";
/// The uid of its sink. A row is a JSON object with the algorithm's columns.
pub const RESULTS: &str = "results";

/// A source, a target and a weight.
pub type PushedEdge = (Option<Id>, Option<Id>, Option<f64>);

const MAX_ITERATIONS: u32 = 10_000;
const LABEL_ITERATIONS: u32 = 10;

/// A row of the result. It never leaves its stage except as JSON.
#[derive(Clone)]
struct Row(Algorithm, Vec<Value>);

impl Serialize for Row {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_map(Some(self.1.len()))?;
        self.0.columns().iter().zip(&self.1).try_for_each(|((name, _), value)| object.serialize_entry(name, value))?;
        object.end()
    }
}

impl<'de> Deserialize<'de> for Row {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Row, D::Error> {
        Err(serde::de::Error::custom("a row of a graph's result is only written"))
    }
}

impl Row {
    /// Its vertex, or a triangle's corners as a JSON array.
    fn key(&self) -> String {
        match (self.0, &self.1[0]) {
            (Algorithm::Triangles, _) => Value::from(self.1.to_vec()).to_string(),
            (_, Value::String(text)) => text.clone(),
            (_, number) => number.to_string(),
        }
    }
}

/// Defines the pipeline of a job.
pub fn define(p: &Pipeline, arguments: Arguments) {
    match (rows(p, &arguments), arguments.into) {
        (Ok(rows), Some(map)) => rows.map(|row| (row.key(), row)).sink(RESULTS, ToMap::new(map).codec(MapCodec::Json)),
        (Ok(rows), None) => rows.sink(RESULTS, Subscription::new()),
        (Err(error), _) => p.refuse(error),
    }
}

fn rows(p: &Pipeline, arguments: &Arguments) -> Result<Stream<Row>> {
    arguments.check()?;
    let (algorithm, options, integers) = (arguments.algorithm, &arguments.options, arguments.integers);
    let mut graph = Graph::new(&input::edges(p, arguments));
    graph = if options.undirected { graph.undirected() } else { graph };
    graph = if options.distinct_edges { graph.distinct() } else { graph };
    graph = options.blocks.map_or(graph.clone(), |blocks| graph.blocks(blocks));
    let limit = Limit::FailAfter(options.max_iterations.unwrap_or(MAX_ITERATIONS));
    let id = move |id: Id| match id {
        Id::Integer(number) if integers => Value::from(number),
        other => Value::from(other.to_string()),
    };
    let values: Stream<Vec<Value>> = match algorithm {
        Algorithm::Pagerank => {
            graph.page_rank(STAGE, page_rank(options)).map(move |(at, rank)| vec![id(at), rank.into()])
        }
        Algorithm::ConnectedComponents => {
            graph.connected_components(STAGE, limit).map(move |(at, least)| vec![id(at), id(least)])
        }
        Algorithm::LabelPropagation => {
            let labels = graph.label_propagation(STAGE, options.iterations.unwrap_or(LABEL_ITERATIONS));
            labels.map(move |(at, label)| vec![id(at), id(label)])
        }
        Algorithm::ShortestPaths => {
            let start = options.start.clone().ok_or_else(|| invalid("shortest paths need a start", "name a vertex"))?;
            let routes = graph.shortest_paths(STAGE, start, limit);
            routes.map(move |(at, route)| vec![id(at), route.distance.into(), route.previous.map(id).into()])
        }
        Algorithm::TriangleCount => {
            graph.triangle_counts(STAGE).map(move |(at, found)| vec![id(at), found.count.into()])
        }
        Algorithm::Triangles => graph.triangles(STAGE).map(move |corners| corners.map(id).into()),
        Algorithm::ClusteringCoefficient => {
            graph.clustering_coefficients(STAGE).map(move |(at, coefficient)| vec![id(at), coefficient.into()])
        }
        Algorithm::Degrees => {
            graph.degrees(STAGE).map(move |(at, edges)| vec![id(at), edges.outgoing.into(), edges.incoming.into()])
        }
    };
    Ok(values.map(move |values| Row(algorithm, values)))
}

fn page_rank(options: &Options) -> PageRank {
    let settings = options.damping.into_iter().fold(PageRank::default(), PageRank::damping);
    let settings = options.tolerance.into_iter().fold(settings, PageRank::tolerance);
    options.iterations.into_iter().fold(settings, PageRank::iterations)
}
