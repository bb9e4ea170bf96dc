//! Change data capture: the rows of a database's tables, and then every change to them, exactly once.
//!
//! [`FromCdc`] is the source for a pipeline. The crate of each database has the type that says where and how to capture.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

#[cfg(feature = "sql")]
#[allow(missing_docs, reason = "it serves only other crates of Keystead")]
pub mod sql;
#[allow(missing_docs, reason = "it serves only other crates of Keystead")]
pub mod text;
mod typed;

pub use typed::{Change, FromCdc};
