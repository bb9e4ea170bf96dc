//! Tables: their definitions, and the connectors that read and write them.

#[cfg(test)]
mod tests;

#[cfg(test)]
use keystead_sql_exec::tables::values;
pub use keystead_sql_exec::tables::{Capabilities, MapFormat, Table, capabilities, check, probe, read_json};
pub(crate) use keystead_sql_exec::tables::{DISTRIBUTION, changelog, holds_secret, managed, upgrades, writers};
#[doc(hidden)]
pub use keystead_sql_exec::tables::{derived, probe_with, secrets};
