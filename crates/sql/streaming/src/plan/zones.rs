//! What a plan keeps of its session's time zone.
//!
//! Expressions name the zone in their conversions. Event times and watermarks are never converted: a scan whose event
//! time is a `TIMESTAMP_LTZ` names the zone in an option, and the windows behind it have their bounds in local time.

use super::{LookupJoin, Op, Plan, Scan};
use crate::data::{Column, instants};
use crate::tables::Table;
use arrow::datatypes::DataType;
use keystead_stream::engine::windows::Zone;
use keystead_stream::{Error, ErrorKind, Result};

/// Only the planner sets it.
const WINDOW_ZONE: &str = "scan.watermark.time-zone";

/// Says that a scan's event time is an instant whose windows follow a zone, or that it is not.
pub fn set(scan: &mut Scan, zone: Option<Zone>) {
    scan.table.options.remove(WINDOW_ZONE);
    scan.table.options.extend(zone.map(|zone| (WINDOW_ZONE.to_owned(), zone.to_string())));
}

/// The type that a column of a table has in a session's zone.
pub fn column_type(table: &Table, column: &Column, zone: Option<Zone>) -> DataType {
    let declared = zone.and_then(|_| table.column(&column.name));
    instants::masked(&column.ty.to_arrow(), declared.map_or("", |it| &it.details.instants), zone)
}

/// The type that the connector reads or writes. A time in its metadata is an instant, however it is declared.
pub fn connector_type(table: &Table, at: usize, zone: Option<Zone>) -> DataType {
    match &table.columns[at] {
        column if at < table.physical().len() => column_type(table, column, zone),
        column => instants::masked(&column.ty.to_arrow(), "1", zone),
    }
}

/// Forgets which columns are `TIMESTAMP_LTZ` where only the planner needs to know. Connectors hash their columns.
pub fn forget_instants(table: &mut Table) {
    // Iceberg has a type of its own for them.
    if !table.is_managed && table.connector() != "iceberg" {
        table.columns.iter_mut().for_each(|column| column.details.instants.clear());
    }
}

/// Removes what a finished plan does not need.
pub fn tidy(op: &mut Op) {
    if let Op::Scan(scan @ Scan { watermark: None, .. }) = op {
        set(scan, None);
    }
    match op {
        // These formats write an instant with its zone.
        Op::Insert(table)
            if table.connector() == "filesystem" && matches!(table.option("format"), Some("csv" | "json")) => {}
        Op::Scan(Scan { table, .. }) | Op::LookupJoin(LookupJoin { table, .. }) | Op::Insert(table) => {
            forget_instants(table);
        }
        _ => {}
    }
}

/// The zone of the event time that reaches a node.
pub(crate) fn of_time(plan: &Plan, node: usize) -> Result<Zone> {
    let refuse = |cause: &str, remedy| Error::new(ErrorKind::Invalid, cause).with_remedy(remedy);
    let (mut open, mut found) = (std::collections::BTreeSet::from([node]), None);
    while let Some((at, node)) = open.pop_last().and_then(|at| Some((at, plan.nodes.get(at)?))) {
        open.extend(node.inputs.iter().filter(|input| **input < at));
        let Op::Scan(Scan { table, watermark: Some(_), .. }) = &node.op else { continue };
        let zone = table.options.get(WINDOW_ZONE).map_or(Some(Zone::UTC), |name| Zone::named(name));
        let zone = zone.ok_or_else(|| refuse("the time zone of the plan is unknown", "upgrade this peer"))?;
        if *found.get_or_insert(zone) != zone {
            let cause = "one input's event time is a TIMESTAMP, and another's is a TIMESTAMP_LTZ";
            return Err(refuse(cause, "give them one type, with a computed column that has the watermark"));
        }
    }
    Ok(found.unwrap_or(Zone::UTC))
}
