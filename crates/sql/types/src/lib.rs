//! The values, expressions and functions of Keystead's SQL.
//!
//! Programs use it through `keystead-sql`, which re-exports its API.

#[doc(hidden)]
pub mod aggregates;
#[doc(hidden)]
pub mod budget;
pub mod data;
pub mod expr;
pub mod functions;
