//! PageRank by power iteration. A vertex without outgoing edges shares its rank among all vertices.

use crate::graph::Graph;
use crate::total::Limit;
use crate::vertex::{Vertex, VertexProgram};
use keystead_stream::{Data, Error, Key, Result, Stream};

/// The settings of [`Graph::page_rank`].
#[derive(Clone, Copy, Debug)]
pub struct PageRank {
    damping: f64,
    tolerance: f64,
    iterations: Option<u32>,
}

/// With the default damping, 200 iterations reach any tolerance that floating-point numbers can.
const MAX_ITERATIONS: u32 = 10_000;

impl Default for PageRank {
    /// A damping of 0.85 and a tolerance of 10⁻⁶.
    fn default() -> Self {
        PageRank { damping: 0.85, tolerance: 1e-6, iterations: None }
    }
}

impl PageRank {
    /// The probability of following an edge instead of jumping: at least 0, and below 1.
    #[must_use]
    pub fn damping(self, damping: f64) -> Self {
        PageRank { damping, ..self }
    }

    /// Ends when the changes of all ranks in one iteration add up to less than this, which is at least 10⁻¹⁴. The
    /// pipeline fails if that takes more than 10,000 iterations.
    #[must_use]
    pub fn tolerance(self, tolerance: f64) -> Self {
        PageRank { tolerance, iterations: None, ..self }
    }

    /// Runs exactly this many iterations instead, as LDBC Graphalytics does.
    #[must_use]
    pub fn iterations(self, iterations: u32) -> Self {
        PageRank { iterations: Some(iterations), ..self }
    }
}

impl<K: Key + Data, E: Data, V: Data> Graph<K, E, V> {
    /// Each vertex with its rank. The ranks add up to 1. Values of edges are ignored, and parallel edges count each.
    pub fn page_rank(&self, uid: &str, settings: PageRank) -> Stream<(K, f64)> {
        if !(0.0..1.0).contains(&settings.damping) || !(1e-14..).contains(&settings.tolerance) {
            let error = Error::failed("the damping or the tolerance is out of range").at(format!("stage {uid}"));
            let remedy = "use a damping from 0 to below 1, and a tolerance of at least 1e-14";
            self.edges().pipeline().refuse(error.with_remedy(remedy));
        }
        // The first superstep only sends the first ranks.
        let limit =
            settings.iterations.map_or(Limit::FailAfter(MAX_ITERATIONS), |it| Limit::StopAfter(it.saturating_add(1)));
        let graph = self.without_values();
        graph.run_as((uid, "PageRank"), graph.shape(), limit, Ranks(settings))
    }
}

struct Ranks(PageRank);

impl<K: Key, V> VertexProgram<K, (), V> for Ranks {
    type Value = f64;
    type Message = f64;
    /// The rank of the vertices without outgoing edges, and the change of all ranks.
    type Total = (f64, f64);

    fn init(&self, _: &K, _: Option<V>) -> f64 {
        0.0
    }

    #[inline]
    fn compute(
        &self,
        rank: &mut f64,
        shares: &[f64],
        vertex: &mut Vertex<'_, '_, K, (), f64, (f64, f64)>,
    ) -> Result<()> {
        let (PageRank { damping, iterations, .. }, vertices) = (self.0, vertex.vertex_count() as f64);
        let new = match vertex.superstep() {
            0 => 1.0 / vertices,
            _ => (1.0 - damping) / vertices + damping * (shares.iter().sum::<f64>() + vertex.total().0 / vertices),
        };
        let change = if vertex.superstep() == 0 { f64::INFINITY } else { (new - *rank).abs() };
        vertex.add((if vertex.out_degree() == 0 { new } else { 0.0 }, change));
        if vertex.out_degree() > 0 && iterations != Some(vertex.superstep()) {
            vertex.send_to_neighbours(new / vertex.out_degree() as f64);
        }
        vertex.stay_active();
        *rank = new;
        Ok(())
    }

    #[inline]
    fn combine(&self, into: &mut f64, other: f64) -> Option<f64> {
        *into += other;
        None
    }

    fn has_converged(&self, (_, change): &(f64, f64)) -> bool {
        self.0.iterations.is_none() && *change < self.0.tolerance
    }
}
