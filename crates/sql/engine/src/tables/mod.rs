//! The connectors of this build, and the checks of tables that need them.

mod connectors;
#[cfg(test)]
mod tests;

pub(crate) use connectors::CONNECTORS;

use keystead_connectors::sql::{Capabilities, Table};
use keystead_sql_streaming::plan::Plan;
use keystead_sql_streaming::tables::{self as streaming, secrets};
use keystead_stream::Result;

/// Checks a table's connector, options and metadata columns, without I/O.
pub(crate) fn check(table: &Table) -> Result<()> {
    streaming::check(table, CONNECTORS)
}

/// What can be done with a table.
pub(crate) fn capabilities(table: &Table) -> Result<Capabilities> {
    streaming::capabilities(table, CONNECTORS)
}

/// Contacts every table of a plan from this machine. Blocks.
pub(crate) fn probe(plan: &Plan, resolver: &secrets::Resolver) -> Result<()> {
    streaming::probe(plan, resolver, CONNECTORS)
}
