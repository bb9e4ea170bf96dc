//! SQL for Keystead: Apache Flink's streaming dialect, planned onto pipelines, and queries over the grid.
//!
//! Apache DataFusion resolves and optimises a statement. The planner turns the result into a [`plan::Plan`], which is
//! plain data that the grid stores. Every peer builds the same dataflow from it, so an upgrade never plans again.

mod aggregates;
pub mod batch;
pub mod catalog;
pub mod data;
pub mod dataflow;
pub mod expr;
pub mod functions;
mod operators;
pub mod plan;
pub mod planner;
pub mod postgres;
pub mod session;
pub mod syntax;
pub mod tables;
