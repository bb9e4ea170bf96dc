//! What Postgres clients expect of a server: the protocol, Postgres' types and their encodings, its settings, the statements that
//! manage a connection, and `pg_catalog` and `information_schema`.
//!
//! Drivers query the catalogue with features that Keystead's dialect lacks: `regclass`, functions that return sets,
//! recursion, and subqueries in any place. This crate has a small interpreter for them. It never sees a table's rows.
//!
//! Its API serves `keystead-sql`, and may change in any release.

pub mod catalog;
pub mod codec;
mod error;
mod functions;
pub mod query;
pub mod server;
pub mod settings;
pub mod syntax;
mod types;

pub use error::{Error, Result};
pub use types::Type;

use keystead_sql_streaming::data::Value;
