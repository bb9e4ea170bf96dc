//! Builds the pipeline that runs a plan.
//!
//! Sources and stateful operators become nodes of the graph. The stateless operators behind such a node run inside it,
//! as a tree of steps whose leaves are its outgoing edges.

#[cfg(test)]
mod bench;
mod capture;
mod collect;
mod contenders;
mod feed;
mod follow;
mod graph;
mod keys;
pub(crate) mod replay;
mod source;
mod stage;
mod steps;
#[cfg(any(test, feature = "test-util"))]
pub mod testing;
mod vectorized;
mod volatile;
mod windows;

pub use collect::{RESULT, decode_change};
pub use graph::build;
pub(crate) use graph::{Layout, Route, lay_out};
pub(crate) use volatile::is_stateless;
