//! Makes the source of a scan, from the reading side of its connector.

use super::Connectors;
use super::secrets::{self, Resolver};
use crate::functions::Functions;
use crate::plan::Scan;
use keystead_connectors::sql::options;
use keystead_connectors::sql::source::Source;
use keystead_stream::Result;

/// The source of a scan. It does no I/O.
pub(crate) fn source(scan: &Scan, functions: &Functions, connectors: Connectors) -> Result<Source> {
    let idle = scan.table.duration(options::IDLE_TIMEOUT)?.filter(|idle| !idle.is_zero());
    let connector = connectors.find(&scan.table)?;
    let mut source = connector.source(&Resolver::placeholders(&scan.table), &scan.read)?;
    if secrets::has_any(&scan.table) {
        source.open = secrets::open(connector, &scan.table, scan.read.clone(), functions)?;
    }
    Ok(Source { idle_after_ms: idle.map(|idle| idle.as_millis() as u64), ..source })
}
