//! Tables: their definitions, and the connectors that read and write them.
//!
//! A connector is one file in `connectors/` that implements `Connector`, and one line in that folder's registry.

#[doc(hidden)]
pub mod changelog;
mod connectors;
#[doc(hidden)]
pub mod derived;
mod formats;
mod lookup;
#[doc(hidden)]
pub mod managed;
mod normalize;
mod options;
#[doc(hidden)]
pub mod secrets;
mod sink;
mod source;
mod upserts;
#[doc(hidden)]
pub mod writers;

pub(crate) use connectors::cdc;
#[doc(hidden)]
pub use connectors::feed;
#[doc(hidden)]
pub use connectors::filesystem::{commits_by_watermark, rolls_files};
pub use connectors::keystead::MapFormat;
#[cfg(any(test, feature = "test-util"))]
#[doc(hidden)]
pub use connectors::values::values;
pub use formats::json::read_json;
pub(crate) use lookup::lookup;
pub(crate) use normalize::normalize;
#[doc(hidden)]
pub use {formats::scalar::parse as parse_scalar, sink::Encode as RowEncoder};
#[allow(unused_imports, reason = "callers need not name every type")]
pub(crate) use {
    lookup::KeyWriter,
    sink::{Sink, Writing, destination, sink},
    source::{Batch, BatchReader, Source, source},
};

use crate::data::Column;
use crate::functions::Functions;
use crate::plan::{Op, Plan};
use connectors::Access;
use keystead_stream::Result;
use secrets::Resolver;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The option that holds `DISTRIBUTED`. No connector has buckets, so such a table can only be read.
#[doc(hidden)]
pub const DISTRIBUTION: &str = "distribution";

/// Whether an option has a secret that listings must not show.
#[doc(hidden)]
pub fn holds_secret(name: &str, value: &str) -> bool {
    options::redact(name, value) != value
}

/// What a connector knows of a table. Computed columns and watermarks are the planner's concern.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Table {
    /// Its name.
    pub name: String,
    /// Its physical columns, then its metadata columns.
    pub columns: Vec<Column>,
    /// The metadata key of each metadata column, and whether the column is virtual (read-only).
    pub metadata: Vec<(String, bool)>,
    /// The columns of its primary key.
    pub primary_key: Vec<usize>,
    /// The options in `WITH`. They may hold secrets.
    pub options: BTreeMap<String, String>,
}

/// What a table's connector can do, given its options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Capabilities {
    /// Whether a streaming query can read it.
    pub scan: bool,
    /// Whether a lookup join can read it.
    pub lookup: bool,
    /// Whether it can be written.
    pub insert: bool,
    /// Whether a scan ends.
    pub bounded: bool,
    /// Whether a scan has retractions.
    pub updating: bool,
    /// Whether a scan gives upserts and deletes by primary key, which [`Op::Normalize`] must turn into retractions.
    pub upserts: bool,
    /// Whether what is written may have retractions.
    pub accepts_updates: bool,
}

impl Table {
    /// The name of its connector.
    pub fn connector(&self) -> &str {
        self.option("connector").unwrap_or_default()
    }

    /// Its columns without the metadata columns.
    pub fn physical(&self) -> &[Column] {
        &self.columns[..self.columns.len().saturating_sub(self.metadata.len())]
    }

    /// The columns that an `INSERT` supplies: the physical ones, then the metadata columns that are not virtual.
    pub fn written(&self) -> Vec<usize> {
        let physical = self.physical().len();
        (0..self.columns.len()).filter(|at| *at < physical || !self.metadata[at - physical].1).collect()
    }

    /// A copy without secrets, for listings and plans.
    #[must_use]
    pub fn redacted(&self) -> Table {
        let mut table = self.clone();
        let literals = table.options.iter_mut().filter(|(name, _)| !name.starts_with(secrets::PREFIX));
        literals.for_each(|(name, value)| *value = options::redact(name, value));
        table
    }

    /// Sets an option, in place of its literal or its reference to a secret.
    #[doc(hidden)]
    pub fn set_option(&mut self, key: &str, value: &str) {
        self.options.retain(|old, _| secrets::option_of(old) != secrets::option_of(key));
        self.options.insert(key.to_owned(), value.to_owned());
    }

    /// The metadata key of a column; `None` for a physical one.
    fn metadata_key(&self, column: usize) -> Option<&str> {
        self.metadata.get(column.checked_sub(self.physical().len())?).map(|(key, _)| key.as_str())
    }
}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table")
            .field("name", &self.name)
            .field("columns", &self.columns)
            .field("metadata", &self.metadata)
            .field("primary_key", &self.primary_key)
            .field("options", &self.redacted().options)
            .finish()
    }
}

/// Checks a table's connector, options and metadata columns, without I/O.
pub fn check(table: &Table) -> Result<()> {
    secrets::check(table)?;
    let table = &Resolver::placeholders(table);
    let connector = connectors::find(table)?;
    let mut known = connector.options(table)?;
    known.push(DISTRIBUTION.to_owned());
    known.extend(options::COMMON.map(str::to_owned));
    let mut named = table.clone();
    crate::plan::zones::take_columns(&mut named);
    named.check_option_names(&known)?;
    table.duration(options::IDLE_TIMEOUT)?;
    table.alignment()?;
    table.choice(options::EMIT_STRATEGY, &["on-event", "on-periodic"])?;
    connectors::check_metadata(
        table,
        connector.metadata().into_iter().chain(formats::metadata::known(table)).collect(),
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
pub fn capabilities(table: &Table) -> Result<Capabilities> {
    connectors::find(table)?.capabilities(&Resolver::placeholders(table))
}

/// Contacts every table of a plan from this machine, to report a missing file, topic or table or a wrong password
/// before a launch. Blocks.
pub fn probe(plan: &Plan) -> Result<()> {
    probe_with(plan, &Resolver::of(&Functions::new()))
}

/// As [`probe`], with a grid's secrets.
#[doc(hidden)]
pub fn probe_with(plan: &Plan, resolver: &Resolver) -> Result<()> {
    plan.nodes.iter().try_for_each(|node| {
        let Some(table) = table_of(&node.op) else { return Ok(()) };
        let access = if matches!(node.op, Op::Insert(_)) { Access::Write } else { Access::Read };
        resolver.once(table, |table| connectors::find(table)?.probe(table, access))
    })
}
