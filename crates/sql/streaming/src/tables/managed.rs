//! The options of a *managed* table: one that was created without a connector, and owns its map.

use super::Table;
use keystead_connectors::sql::options::IDLE_TIMEOUT;
use keystead_stream::Result;
use keystead_stream::engine::Follow;

/// The key of the row of a table that [has a single one](Table::is_single_row).
pub const SINGLE_KEY: &str = "row";
/// Names the Redis stream whose entries an append-only table has.
pub const REDIS_STREAM: &str = "redis.stream";
const RETENTION: &str = "retention";
const SHARDS: &str = "shards";
pub(super) const CLOCK_LAG: &str = "scan.watermark.clock-lag";
pub(super) const OPTIONS: [&str; 4] = [REDIS_STREAM, RETENTION, SHARDS, CLOCK_LAG];
const MAX_SHARDS: u64 = 1_024;

/// Whether a table is a map of the grid, managed or not.
pub fn is_map(table: &Table) -> bool {
    table.connector() == "keystead"
}

/// Refuses in other tables what only a managed one can have.
pub(super) fn check(table: &Table) -> Result<()> {
    if table.is_managed && !is_map(table) {
        let error = table.invalid("a table of the grid cannot be given a connector");
        return Err(error.with_remedy("create another table, with LIKE and EXCLUDING OPTIONS to get its columns"));
    }
    match table.columns.iter().find(|column| column.details.default.is_some()) {
        Some(column) if !table.is_managed => Err(table
            .invalid(format!("the column `{}` has a default, but its table has a connector", column.name))
            .with_remedy("remove DEFAULT or SERIAL, or create the table without a connector")),
        _ => Ok(()),
    }
}

pub fn is_append_only(table: &Table) -> bool {
    table.is_managed && table.primary_key.is_empty()
}

/// The number of shards, if the table is append-only.
pub fn shards(table: &Table) -> Result<Option<u32>> {
    match table.number(SHARDS, 1, MAX_SHARDS)? {
        shards if is_append_only(table) => Ok(Some(shards.unwrap_or(1) as u32)),
        Some(_) => Err(table.invalid("a table with a primary key has no 'shards'").with_remedy("remove the option")),
        None => Ok(None),
    }
}

/// How long a row is kept after its last write; 0: forever.
pub fn retention_ms(table: &Table) -> Result<u64> {
    Ok(millis(table, RETENTION)?.unwrap_or(0))
}

pub fn redis_stream(table: &Table) -> Option<&str> {
    table.option(REDIS_STREAM)
}

/// Whether Postgres clients see a column as `timestamptz`.
pub fn is_zoned(table: &Table, name: &str) -> bool {
    table.is_managed && table.column(name).is_some_and(|it| !it.ty.is_nested() && it.details.instants == "1")
}

fn millis(table: &Table, name: &str) -> Result<Option<u64>> {
    Ok(table.duration(name)?.map(|duration| duration.as_millis() as u64))
}

/// The option by which a plan reads a map once. No statement can set it.
pub(crate) const ONCE: &str = "scan.once";

/// How a scan follows a table's map.
pub(crate) fn follow(table: &Table, map: &str) -> Result<Follow> {
    let mut follow = Follow::of(map);
    if table.option(ONCE).is_some() {
        follow.is_bounded = true;
        return Ok(follow);
    }
    follow.shards = shards(table)?;
    follow.idle_after_ms = millis(table, IDLE_TIMEOUT)?.filter(|ms| *ms > 0);
    follow.clock_lag_ms = millis(table, CLOCK_LAG)?;
    Ok(follow)
}
