//! Counts each vertex's neighbours, and theirs, over a sliding window of edges.
//!
//! The first stage keeps each vertex's edges and a [sketch](sketch) of its neighbours, and sends the sketch and its
//! changes to those neighbours. The second merges what a vertex gets. A path expires with its first edge to expire,
//! and each hash carries that time, so nothing has to be retracted.

mod counts;
mod edges;
mod sketch;

use crate::graph::Edge;
use keystead_stream::{Data, Error, Key, Stream, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const MAX_STEPS: u128 = 256;
const MAX_BOUND: usize = 1_024;

/// What a [`LiveGraph`] knows of a vertex.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Neighbours {
    /// Its distinct neighbours. This is always exact.
    pub first: u64,
    /// The other vertices that have a neighbour in common with it.
    pub second: u64,
    /// Whether `second` is exact. Otherwise it is an estimate, and the true number is above the bound.
    pub is_exact: bool,
}

/// Counts first- and second-degree neighbours as edges arrive and age out. Edges have no direction, and loops are ignored.
#[derive(Clone, Copy, Debug)]
pub struct LiveGraph {
    span: Duration,
    step: Duration,
    bound: usize,
}

/// From the first stage to the second, for one vertex.
#[derive(Clone, Serialize, Deserialize)]
enum Update {
    /// So many of its edges no longer expire at one time, and now do at another.
    Edges { count: u64, from: Option<Timestamp>, to: Option<Timestamp> },
    /// Neighbours of one of its neighbours.
    Paths(Vec<sketch::Element>),
}

impl LiveGraph {
    /// A window of `span` that moves in steps, of which it has 1 to 256. An edge counts until the watermark is `span`
    /// past the start of the step that has its last occurrence.
    pub fn over(span: Duration, step: Duration) -> Self {
        LiveGraph { span, step, bound: 256 }
    }

    /// Counts up to this many second-degree neighbours exactly: 16 to 1,024, by default 256. Beyond it, the standard
    /// error is 1/√bound. A vertex's state and an edge's work grow with it.
    #[must_use]
    pub fn exact_up_to(self, bound: usize) -> Self {
        LiveGraph { bound, ..self }
    }

    /// Adds its stages, and emits each change of a vertex's counts, with `None` when its last edge has aged out. The
    /// state `UID/counts` has the same by key. Bounded input ends with the counts at its latest event time.
    pub fn count<K: Key + Data, E: Data>(
        &self,
        uid: &str,
        edges: &Stream<Edge<K, E>>,
    ) -> Stream<(K, Option<Neighbours>)> {
        let (span, step, live) = (self.span.as_millis(), self.step.as_millis(), *self);
        let steps = span.checked_div(step).filter(|steps| steps * step == span && span < 1 << 53);
        if steps.is_none_or(|steps| !(1..=MAX_STEPS).contains(&steps)) || !(16..=MAX_BOUND).contains(&self.bound) {
            let remedy = format!("use a span of 1 to {MAX_STEPS} whole steps, and a bound of 16 to {MAX_BOUND}");
            let error = Error::failed("the live graph's window or bound is out of range");
            edges.pipeline().refuse(error.at(format!("stage {uid}")).with_remedy(remedy));
        }
        edges.require_event_time(uid, "a live graph");
        let ends = edges
            .filter(|edge| edge.source.to_bytes() != edge.target.to_bytes())
            .flat_map(|Edge { source, target, .. }| [(source.clone(), target.clone()), (target, source)]);
        let by_vertex = ends.key_by(|(vertex, _)| vertex.clone());
        let updates = by_vertex.process(&format!("{uid:.58}:edges"), move |state| edges::Edges::new(live, state));
        let clock = updates.side_output::<Timestamp>(edges::CLOCK).broadcast();
        let by_vertex = updates.key_by(|(vertex, _)| vertex.clone());
        by_vertex.connect(&clock).process(uid, move |state| counts::Counts::new(live, state)).into()
    }

    /// The start of the step that has a time.
    fn step_of(&self, time: Timestamp) -> Timestamp {
        Timestamp(time.0.saturating_sub(time.0.rem_euclid(self.step.as_millis() as i64)))
    }
}
