//! PostgreSQL as a bounded source, a lookup table and an exactly-once sink.
//!
//! Rows travel as JSON in both directions, so the server converts the types, and every value is a bound parameter.
//! [`FromPostgres`] and [`ToPostgres`] are for pipelines. They build on [`PostgresTable`], which SQL uses too.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

#[cfg(feature = "cdc")]
mod capture;
mod changes;
mod connection;
mod parameters;
mod positions;
mod scan;
#[cfg(feature = "sql")]
#[doc(hidden)]
pub mod sql;
mod statement;
mod table;
#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "the servers are real")]
mod tests;
mod tls;
mod typed;
mod write;

#[cfg(feature = "cdc")]
pub use capture::PostgresCdc;
pub use changes::PostgresChanges;
pub use connection::Postgres;
pub use scan::PostgresScan;
pub use table::PostgresTable;
pub use typed::{FromPostgres, ToPostgres};
