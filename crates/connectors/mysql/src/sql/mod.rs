//! The SQL connectors of MySQL and MariaDB.

mod cdc;
mod jdbc;

pub use cdc::MySqlCdc;
pub use jdbc::MySqlJdbc;
