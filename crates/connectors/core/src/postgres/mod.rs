//! PostgreSQL as a bounded source, a lookup table and an exactly-once sink.
//!
//! Rows travel as JSON in both directions, so the server converts the types, and every value is a bound parameter.
//! [`FromPostgres`] and [`ToPostgres`] are for pipelines. They build on [`PostgresTable`], which SQL uses too.

mod changes;
pub(crate) mod connection;
mod parameters;
mod positions;
mod scan;
mod statement;
mod table;
mod tls;
mod typed;
mod write;

pub use changes::PostgresChanges;
pub use connection::Postgres;
pub use scan::PostgresScan;
pub use table::PostgresTable;
pub use typed::{FromPostgres, ToPostgres};
