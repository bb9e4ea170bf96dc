//! What Keystead's SQL adds to DataFusion's batch engine.
//!
//! A recursive query or a call of a graph function is a *stage*: it runs its own plans, and is a table to the query
//! around it. It takes three steps:
//! 1. [`mark`] rewrites the syntax tree, so that all names in it resolve as in any other query.
//! 2. [`Planner`] turns the marks into nodes whose inputs the later passes of the planner still reach.
//! 3. [`Stages::prepare`] optimises those inputs, and replaces each node with a scan of a [`Producer`].

#![allow(missing_docs, reason = "its public items serve only the crates above")]

pub mod budget;
pub mod corrections;
mod graphs;
mod pending;
mod planner;
mod producer;
mod recursion;
mod spool;
mod syntax;
pub mod visit;

pub use graphs::RunGraph;
pub use keystead_graph::job as graph_job;
pub use pending::Stages;
pub use planner::{Planner, Typing};
pub use producer::{Batches, Producer, batch_of, description, numbered_scan, table};
pub use spool::spooled;
pub use syntax::{is_graph_function, mark};

use datafusion::error::DataFusionError;
use keystead_stream::{Error, ErrorKind};

fn carry(error: Error) -> DataFusionError {
    DataFusionError::External(Box::new(crate::budget::Carried(error)))
}

fn refuse(cause: impl Into<String>, remedy: impl Into<String>) -> Error {
    Error::new(ErrorKind::Invalid, cause).with_remedy(remedy)
}

fn refused<T>(cause: impl Into<String>, remedy: impl Into<String>) -> datafusion::error::Result<T> {
    Err(carry(refuse(cause, remedy)))
}
