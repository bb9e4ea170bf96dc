//! Tables: their definitions, and the connectors that read and write them.

#[cfg(test)]
mod tests;

#[cfg(test)]
use keystead_sql_streaming::tables::values;
pub use keystead_sql_streaming::tables::{Capabilities, MapFormat, Table, capabilities, check, probe, read_json};
pub(crate) use keystead_sql_streaming::tables::{DISTRIBUTION, changelog, holds_secret, managed, writers};
#[doc(hidden)]
pub use keystead_sql_streaming::tables::{derived, probe_with, secrets};
