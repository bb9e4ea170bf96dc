//! The SQL connectors of PostgreSQL.

mod cdc;
mod jdbc;

pub use cdc::PostgresCdc;
pub use jdbc::Jdbc;
