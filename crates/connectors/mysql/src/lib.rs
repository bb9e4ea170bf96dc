//! MySQL and MariaDB: [`MySqlCdc`] captures changes, [`ToMySql`] writes rows, and [`MySqlTable`] looks them up.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

mod binlog;
mod capture;
mod catalog;
mod database;
mod errors;
mod key;
mod literal;
mod session;
mod sink;
#[cfg(feature = "sql")]
#[doc(hidden)]
pub mod sql;
mod table;
#[cfg(test)]
mod tests;
mod tokens;
mod write;

pub use capture::MySqlCdc;
pub use database::MySql;
pub use sink::ToMySql;
pub use table::MySqlTable;
