//! Tables that are captured from a database's log. The scans of one database in a plan share a source.

pub(super) mod mysql;
pub(super) mod postgres;
pub(super) mod rows;

pub(crate) use rows::Decoder;

use super::Metadata;
use crate::data::SqlType;
use crate::plan::{Op, Plan, Scan};
use crate::tables::{Capabilities, Table, managed, options};
use keystead_cdc::change::{Capture, ChangeLog, Identity};
use keystead_stream::Result;
use std::time::Duration;

/// The starts of the options in which the tables of one source may differ.
const OF_ONE_TABLE: [&str; 9] = [
    "schema-name",
    "table-name",
    "changelog-mode",
    "server-id",
    "scan.incremental.snapshot.chunk.key-column",
    "scan.watermark.",
    "scan.changelog.",
    "scan.include-",
    managed::ZONED,
];
const COMMIT_TIME: &str = "op_ts";

fn metadata() -> Vec<Metadata> {
    let name = |key| Metadata { key, ty: ("STRING", |ty| *ty == SqlType::String), is_writable: false };
    let is_time: fn(&SqlType) -> bool = |ty| matches!(ty, SqlType::Timestamp(3..));
    let time = Metadata { key: COMMIT_TIME, ty: ("TIMESTAMP_LTZ(3)", is_time), is_writable: false };
    vec![name("database_name"), name("schema_name"), name("table_name"), time]
}

/// The database of a table whose secrets are resolved. It does no I/O.
pub(crate) fn log(table: &Table) -> Result<Box<dyn ChangeLog>> {
    Ok(if is_mysql(table) { Box::new(mysql::settings(table)?) } else { Box::new(postgres::settings(table)?) })
}

fn is_mysql(table: &Table) -> bool {
    table.connector() == "mysql-cdc"
}

fn capabilities(table: &Table) -> Result<Capabilities> {
    log(table)?;
    capture(table, &[])?;
    if table.primary_key.is_empty() && table.metadata.iter().any(|(key, _)| key == COMMIT_TIME) {
        let cause = "without a key, the 'op_ts' of a deleted row is not known";
        return Err(table.invalid(cause).with_remedy("declare a PRIMARY KEY, or remove that column"));
    }
    Ok(Capabilities { scan: true, updating: true, ..Capabilities::default() })
}

/// What a scan of these columns needs from the database.
pub(crate) fn capture(table: &Table, read: &[usize]) -> Result<Capture> {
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

pub(crate) fn idle_timeout(table: &Table) -> Result<Option<Duration>> {
    Ok(table.duration(options::IDLE_TIMEOUT)?.filter(|idle| !idle.is_zero()))
}

/// The scans that share a source with those of this table, each with its node.
pub(crate) fn sharing<'a>(plan: &'a Plan, table: &Table) -> Result<Vec<(usize, &'a Scan)>> {
    fn shared(table: &Table) -> impl Iterator<Item = (&String, &String)> {
        table.options.iter().filter(|(name, _)| !OF_ONE_TABLE.iter().any(|start| name.starts_with(start)))
    }
    let mut scans = Vec::new();
    for (at, node) in plan.nodes.iter().enumerate() {
        let Op::Scan(scan) = &node.op else { continue };
        if shared(&scan.table).eq(shared(table)) {
            scans.push((at, scan));
        } else if postgres::has_same_slot(table, &scan.table) {
            let cause = format!("it has the slot of {}, but other options", options::printable(&scan.table.name));
            return Err(table.invalid(cause).with_remedy("give both the same options, or each its own 'slot.name'"));
        }
    }
    Ok(scans)
}
