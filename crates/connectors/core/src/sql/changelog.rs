//! The marks that the planner puts on the scan of a changelog, and that formats and connectors follow.

use super::Table;

/// The option that marks a scan's table. It is stored with plans, and no statement can set it.
pub const MARK: &str = "scan.changelog.normalized";
/// The indexes of the columns that a marked scan reads only to identify rows.
pub const UNUSED: &str = "scan.changelog.unused-columns";
/// The metadata that a marked Kafka table gains: whether the row is from a message without a value.
pub const TOMBSTONE: &str = "$tombstone";
/// The metadata with the text of those unused values that do not fit their types, or `NULL`. The format sets it. Their
/// own columns are `NULL`, so this tells such rows apart.
pub const UNFIT: &str = "$unfit";

/// Whether a scan of this table was marked.
pub fn is_marked(table: &Table) -> bool {
    table.option(MARK).is_some()
}

/// The names of the columns whose values no query uses, and which therefore need not fit their types.
pub fn unused_columns(table: &Table) -> Vec<String> {
    let name = |at: &str| Some(table.columns.get(at.parse::<usize>().ok()?)?.name.clone());
    table.option(UNUSED).into_iter().flat_map(|list| list.split(',')).filter_map(name).collect()
}
