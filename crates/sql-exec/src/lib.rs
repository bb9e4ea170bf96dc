//! The part of Keystead's SQL that runs for each row: values, expressions, functions, operators and connectors.
//!
//! It builds a dataflow from a stored [`plan::Plan`], and depends on neither DataFusion nor a SQL parser. That lets a
//! build optimise it without optimising the planner. Programs use it through `keystead-sql`, which re-exports its API.

#[doc(hidden)]
pub mod aggregates;
pub mod batch;
#[doc(hidden)]
pub mod budget;
pub mod data;
pub mod dataflow;
#[doc(hidden)]
pub mod evolution;
pub mod expr;
pub mod functions;
#[doc(hidden)]
pub mod operators;
pub mod plan;
#[doc(hidden)]
pub mod results;
pub mod tables;
#[cfg(test)]
mod window_cases;
