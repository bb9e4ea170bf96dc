//! Checks tables, and makes the sources, lookups and sinks of a plan from their connectors.
//!
//! The connectors to other systems are crates of their own, which the caller passes in as [`Connectors`].

pub(crate) mod cdc;
pub mod changelog;
mod connectors;
pub mod derived;
mod lookup;
pub mod managed;
mod normalize;
pub mod secrets;
mod sink;
mod source;
mod upserts;
pub mod writers;

pub use connectors::Connectors;
pub use connectors::feed;
pub use connectors::keystead::MapFormat;
#[cfg(any(test, feature = "test-util"))]
pub use connectors::values::values;
pub use keystead_connectors::sql::{Capabilities, Table};
pub(crate) use lookup::lookup;
pub(crate) use normalize::normalize;
pub(crate) use sink::{Sink, Writing, destination, sink};
pub(crate) use source::source;

use crate::plan::{Op, Plan};
use keystead_connectors::sql::{Access, options};
use keystead_stream::Result;
use secrets::Resolver;

/// Whether an option has a secret that listings must not show.
pub fn holds_secret(name: &str, value: &str) -> bool {
    options::redact(name, value) != value
}

/// Checks a table's connector, options and metadata columns, without I/O.
pub fn check(table: &Table, connectors: Connectors) -> Result<()> {
    secrets::check(table)?;
    let table = &Resolver::placeholders(table);
    let connector = connectors.find(table)?;
    let mut known = connector.options(table)?;
    known.extend(options::COMMON.map(str::to_owned));
    managed::check(table)?;
    table.check_option_names(&known)?;
    table.duration(options::IDLE_TIMEOUT)?;
    table.alignment()?;
    table.choice(options::EMIT_STRATEGY, &["on-event", "on-periodic"])?;
    connectors::check_metadata(
        table,
        connector.metadata().into_iter().chain(keystead_formats::sql::metadata::known(table)).collect(),
    )?;
    connector.capabilities(table).map(drop)
}

/// The table that a node reads or writes.
fn table_of(op: &Op) -> Option<&Table> {
    match op {
        Op::Scan(scan) => Some(&scan.table),
        Op::LookupJoin(join) => Some(&join.table),
        Op::Insert(table) => Some(table),
        _ => None,
    }
}

/// What can be done with a table.
pub fn capabilities(table: &Table, connectors: Connectors) -> Result<Capabilities> {
    connectors.find(table)?.capabilities(&Resolver::placeholders(table))
}

/// Contacts every table of a plan from this machine, to report a missing file, topic or table or a wrong password
/// before a launch. Blocks.
pub fn probe(plan: &Plan, resolver: &Resolver, connectors: Connectors) -> Result<()> {
    plan.nodes.iter().try_for_each(|node| {
        let Some(table) = table_of(&node.op) else { return Ok(()) };
        let access = if matches!(node.op, Op::Insert(_)) { Access::Write } else { Access::Read };
        resolver.once(table, |table| connectors.find(table)?.probe(table, access))
    })
}
