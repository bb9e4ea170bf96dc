//! Iteration and graphs, as stages of a pipeline. `docs/GRAPHS.md` is the guide.
//!
//! ```
//! use keystead_graph::{Edge, Graph, Limit};
//! use keystead_stream::testing::Harness;
//! use keystead_stream::{Generator, Result, ToMap};
//!
//! # fn main() -> Result<()> {
//! let mut harness = Harness::new(|p| {
//!     let edges = p.source("edges", Generator::new(Some(4), |at| Edge::new(at, at + 2)));
//!     let components = Graph::new(&edges).connected_components("components", Limit::FailAfter(100));
//!     components.sink("out", ToMap::new("components"));
//! })?;
//! harness.run_to_end()?;
//! assert_eq!(harness.map::<u64, u64>("components")?, [(0, 0), (1, 1), (2, 0), (3, 1), (4, 0), (5, 1)].into());
//! # Ok(())
//! # }
//! ```

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

mod algorithms;
mod blocks;
mod codec;
mod graph;
mod iterate;
#[doc(hidden)]
pub mod job;
mod join;
mod live;
mod mail;
mod topology;
mod total;
mod vertex;

pub use algorithms::{Degrees, PageRank, Route, Triangles};
pub use graph::{Edge, Graph, Triplet};
pub use iterate::{Iterate, Iteration, Rounds, Superstep};
pub use live::{LiveGraph, Neighbours};
pub use total::{Greatest, Least, Limit, Total};
pub use vertex::{Vertex, VertexProgram};
