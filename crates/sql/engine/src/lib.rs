//! SQL for Keystead: Apache Flink's streaming dialect, planned onto pipelines, and queries over the grid.
//!
//! Apache DataFusion resolves and optimises a statement. The planner turns the result into a [`plan::Plan`], which is
//! plain data that the grid stores. Every peer builds the same dataflow from it, and a job that
//! continues unchanged is never planned again.
//!
//! The release profile does not optimise this crate. Work that is done for each row belongs in `keystead-sql-streaming`,
//! behind a function that is not generic.

#![allow(missing_docs, reason = "most public items serve only the crates above")]

mod aggregates;
pub mod batch;
mod budget;
pub mod catalog;
pub mod data;
pub mod dataflow;
pub mod expr;
pub mod functions;
pub mod migrate;
pub mod planner;
pub mod postgres;
pub mod session;
pub mod syntax;
pub mod tables;

#[doc(inline)]
pub use keystead_sql_streaming::plan;

use keystead_sql_streaming::{operators, results};
