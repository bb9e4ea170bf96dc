//! Tables that are captured from a database's log. The scans of one database in a plan share a source.

mod rows;

pub(crate) use rows::Decoder;

use super::Table;
use crate::plan::{Op, Plan, Scan};
use keystead_cdc::sql::{can_share_source, has_same_slot};
use keystead_connectors::sql::options::printable;
use keystead_stream::Result;

/// The scans that share a source with those of this table, each with its node.
pub(crate) fn sharing<'a>(plan: &'a Plan, table: &Table) -> Result<Vec<(usize, &'a Scan)>> {
    let mut scans = Vec::new();
    for (at, node) in plan.nodes.iter().enumerate() {
        let Op::Scan(scan) = &node.op else { continue };
        if can_share_source(&scan.table, table) {
            scans.push((at, scan));
        } else if has_same_slot(table, &scan.table) {
            let cause = format!("it has the slot of {}, but other options", printable(&scan.table.name));
            return Err(table.invalid(cause).with_remedy("give both the same options, or each its own 'slot.name'"));
        }
    }
    Ok(scans)
}
