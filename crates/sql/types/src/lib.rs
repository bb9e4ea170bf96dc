//! The values, expressions and functions of Keystead's SQL.
//!
//! Programs use it through `keystead`, which re-exports the types that their functions work on.

#![allow(missing_docs, reason = "most public items serve only the crates above")]

pub mod aggregates;
pub mod budget;
pub mod data;
pub mod expr;
pub mod functions;
