//! Tables: their definitions, and the connectors that read and write them.

mod connectors;
#[cfg(test)]
mod tests;

pub(crate) use connectors::CONNECTORS;
pub use keystead_sql_streaming::tables::secrets;
#[cfg(test)]
use keystead_sql_streaming::tables::values;
pub use keystead_sql_streaming::tables::{Capabilities, MapFormat, Table};
pub(crate) use keystead_sql_streaming::tables::{changelog, holds_secret, managed, writers};

use crate::plan::Plan;
use keystead_sql_streaming::tables as streaming;
use keystead_stream::Result;

/// Checks a table's connector, options and metadata columns, without I/O.
pub fn check(table: &Table) -> Result<()> {
    streaming::check(table, CONNECTORS)
}

/// What can be done with a table.
pub fn capabilities(table: &Table) -> Result<Capabilities> {
    streaming::capabilities(table, CONNECTORS)
}

/// Contacts every table of a plan from this machine. Blocks.
pub(crate) fn probe(plan: &Plan, resolver: &secrets::Resolver) -> Result<()> {
    streaming::probe(plan, resolver, CONNECTORS)
}
