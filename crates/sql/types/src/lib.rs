//! The values, expressions and functions of Keystead's SQL.
//!
//! Programs use it through `keystead-sql`, which re-exports its API.

#![allow(missing_docs, reason = "most public items serve only the crates above")]

pub mod aggregates;
pub mod budget;
pub mod data;
pub mod expr;
pub mod functions;
