//! The part of Keystead's SQL that runs for each row: operators, and the sources and sinks of tables.
//!
//! It builds a dataflow from a stored [`plan::Plan`], and depends on neither DataFusion nor a SQL parser. That lets a
//! build optimise it without optimising the planner.

#![allow(missing_docs, reason = "most public items serve only the crates above")]

pub mod batch;
pub mod dataflow;
pub mod evolution;
pub mod migrate;
pub mod operators;
pub mod plan;
pub mod results;
pub mod tables;
#[cfg(test)]
mod window_cases;

pub use keystead_sql_types::{aggregates, budget};
pub use keystead_sql_types::{data, expr, functions};
