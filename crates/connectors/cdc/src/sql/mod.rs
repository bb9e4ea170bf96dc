//! What the SQL connectors of change capture have in common: metadata, and what a table asks of its database.

pub mod cells;

use keystead_connectors::change::{Capture, Identity};
use keystead_connectors::sql::{Capabilities, Metadata, Table, options};
use keystead_sql_types::data::SqlType;
use keystead_stream::Result;
use std::time::Duration;

/// The starts of the options in which the tables of one source may differ.
const OF_ONE_TABLE: [&str; 8] = [
    "schema-name",
    "table-name",
    "changelog-mode",
    "server-id",
    "scan.incremental.snapshot.chunk.key-column",
    "scan.watermark.",
    "scan.changelog.",
    "scan.include-",
];
pub const COMMIT_TIME: &str = "op_ts";

pub fn metadata() -> Vec<Metadata> {
    let name = |key| Metadata { key, ty: ("STRING", |ty| *ty == SqlType::String), is_writable: false };
    let is_time: fn(&SqlType) -> bool = |ty| matches!(ty, SqlType::Timestamp(3..));
    let time = Metadata { key: COMMIT_TIME, ty: ("TIMESTAMP_LTZ(3)", is_time), is_writable: false };
    vec![name("database_name"), name("schema_name"), name("table_name"), time]
}

fn is_mysql(table: &Table) -> bool {
    table.connector() == "mysql-cdc"
}

pub fn capabilities(table: &Table) -> Result<Capabilities> {
    capture(table, &[])?;
    if table.primary_key.is_empty() && table.metadata.iter().any(|(key, _)| key == COMMIT_TIME) {
        let cause = "without a key, the 'op_ts' of a deleted row is not known";
        return Err(table.invalid(cause).with_remedy("declare a PRIMARY KEY, or remove that column"));
    }
    Ok(Capabilities { scan: true, updating: true, ..Capabilities::default() })
}

/// What a scan of these columns needs from the database.
pub fn capture(table: &Table, read: &[usize]) -> Result<Capture> {
    let names = |columns: &[usize]| {
        Vec::from_iter(columns.iter().filter_map(|at| table.physical().get(*at)).map(|column| column.name.clone()))
    };
    let types = Vec::from_iter(read.iter().map(|at| (&table.columns[*at].ty, table.metadata_key(*at))));
    Ok(Capture {
        schema: table
            .option(if is_mysql(table) { "database-name" } else { "schema-name" })
            .unwrap_or("public")
            .to_owned(),
        table: table.required("table-name")?.to_owned(),
        columns: Some(names(read)),
        identity: if table.primary_key.is_empty() { Identity::Row } else { Identity::Key(names(&table.primary_key)) },
        // A scan under another name may start without state.
        signature: serde_json::to_string(&(&table.name, types))?,
    })
}

pub fn idle_timeout(table: &Table) -> Result<Option<Duration>> {
    Ok(table.duration(options::IDLE_TIMEOUT)?.filter(|idle| !idle.is_zero()))
}

/// Whether the scans of two tables can share a source.
pub fn can_share_source(a: &Table, b: &Table) -> bool {
    fn shared(table: &Table) -> impl Iterator<Item = (&String, &String)> {
        table.options.iter().filter(|(name, _)| !OF_ONE_TABLE.iter().any(|start| name.starts_with(start)))
    }
    shared(a).eq(shared(b))
}

/// Whether two tables name one replication slot, which only one source can read.
pub fn has_same_slot(a: &Table, b: &Table) -> bool {
    a.option("slot.name").is_some() && ["hostname", "port", "slot.name"].iter().all(|it| a.option(it) == b.option(it))
}
