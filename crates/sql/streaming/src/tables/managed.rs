//! The options of a *managed* table: one that was created without a connector, and owns its map.

use super::Table;
use keystead_connectors::sql::options::IDLE_TIMEOUT;
use keystead_stream::Result;
use keystead_stream::engine::Follow;

pub use keystead_connectors::sql::options::{DEFAULT, ZONED};

pub const MANAGED: &str = "managed";
/// `false` for `PRIMARY KEY ... NOT ENFORCED`.
pub const KEY_ENFORCED: &str = "key.enforced";
pub const SERIAL: &str = "SERIAL";
/// Followed by a column's name. Its value is the most characters that the column takes.
pub const LENGTH: &str = "length.";
/// Set for a view with at most one row. It then has a fixed key, so that readers never find two versions or none.
pub const SINGLE_ROW: &str = "sink.single-row";
/// The key of that row.
pub const SINGLE_KEY: &str = "row";
/// Names the Redis stream whose entries an append-only table has.
pub const REDIS_STREAM: &str = "redis.stream";
const RETENTION: &str = "retention";
const SHARDS: &str = "shards";
pub(super) const CLOCK_LAG: &str = "scan.watermark.clock-lag";
pub(super) const OPTIONS: [&str; 9] =
    [MANAGED, KEY_ENFORCED, REDIS_STREAM, "default.*", "length.*", "zoned.*", RETENTION, SHARDS, CLOCK_LAG];
const MAX_SHARDS: u64 = 1_024;

/// Whether a table is a map of the grid, managed or not.
pub fn is_map(table: &Table) -> bool {
    table.connector() == "keystead"
}

pub fn is_managed(table: &Table) -> bool {
    is_map(table) && table.option(MANAGED) == Some("true")
}

/// Whether an `INSERT` of a key that exists is an error. Otherwise it replaces the row.
pub fn enforces_key(table: &Table) -> bool {
    is_managed(table) && table.option(KEY_ENFORCED) != Some("false")
}

pub fn is_append_only(table: &Table) -> bool {
    is_managed(table) && table.primary_key.is_empty()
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

pub fn default_of<'a>(table: &'a Table, column: &str) -> Option<&'a str> {
    table.option(&format!("{DEFAULT}{column}"))
}

pub fn is_zoned(table: &Table, column: &str) -> bool {
    is_managed(table) && table.option(&format!("{ZONED}{column}")) == Some("true")
}

/// The columns that limit their characters, with the limits.
pub(crate) fn lengths(table: &Table) -> Result<Vec<(usize, u64)>> {
    let limits = table.physical().iter().map(|column| table.number(&format!("{LENGTH}{}", column.name), 0, u64::MAX));
    limits.enumerate().filter_map(|(at, limit)| limit.map(|limit| Some((at, limit?))).transpose()).collect()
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
