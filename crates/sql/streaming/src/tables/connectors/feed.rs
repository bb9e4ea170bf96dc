//! The connector of the rows that a batch query pushes to the pipeline of its `INSERT`. No statement can name it.

use crate::tables::{Capabilities, Table};
use keystead_connectors::sql::Connector;
use keystead_stream::Result;

/// Its name.
pub const CONNECTOR: &str = "batch query";
/// The uid of its push source.
pub const SOURCE: &str = "rows";

pub(super) struct Feed;

impl Connector for Feed {
    fn options(&self, table: &Table) -> Result<Vec<String>> {
        Err(table.invalid(format!("there is no connector '{CONNECTOR}'")))
    }

    fn capabilities(&self, _: &Table) -> Result<Capabilities> {
        Ok(Capabilities { scan: true, bounded: true, ..Capabilities::default() })
    }
}
