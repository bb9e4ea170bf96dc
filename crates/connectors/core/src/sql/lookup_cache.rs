//! The partial cache of the connectors that ask another system for each key.

use crate::sql::Table;
use crate::sql::lookup::Find;
use keystead_sql_types::data::Row;
use keystead_stream::{Result, Timestamp};
use keystead_util::PROCESS_MEMORY;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

pub const OPTIONS: [&str; 6] = [
    "lookup.cache",
    "lookup.cache.max-rows",
    "lookup.cache.ttl",
    "lookup.partial-cache.max-rows",
    "lookup.partial-cache.expire-after-write",
    "lookup.partial-cache.cache-missing-key",
];
const USUAL_CACHED_ROWS: u64 = 100_000;
/// A generation's rows while the process is short of memory.
const FEW_ROWS: usize = 1_000;

/// Checks the values of the options.
pub fn check(table: &Table) -> Result<()> {
    Cache::new(table).map(drop)
}

/// Puts the table's cache, if it has one, in front of `fetch`. Errors are not cached.
pub fn cached(table: &Table, fetch: impl Fn(&[u8]) -> Result<Vec<Row>> + Send + Sync + 'static) -> Result<Find> {
    let cache = Cache::new(table)?;
    Ok(Arc::new(move |key, cx| match &cache {
        Some(cache) => cache.get(key, cx.now(), || fetch(key)),
        None => fetch(key),
    }))
}

/// The results of recent lookups on one peer.
struct Cache {
    most_rows: usize,
    lifetime: Duration,
    keeps_misses: bool,
    generations: Mutex<Generations>,
}

/// When the newer generation has half of the rows, it replaces the older.
#[derive(Default)]
struct Generations {
    newer: HashMap<Vec<u8>, (Timestamp, Vec<Row>)>,
    older: HashMap<Vec<u8>, (Timestamp, Vec<Row>)>,
    rows: usize,
}

impl Cache {
    fn new(table: &Table) -> Result<Option<Cache>> {
        let rows = |name| table.number(name, 1, 100_000_000);
        let most_rows = rows("lookup.partial-cache.max-rows")?.or(rows("lookup.cache.max-rows")?);
        let lifetime =
            table.duration("lookup.partial-cache.expire-after-write")?.or(table.duration("lookup.cache.ttl")?);
        let keeps_misses = table.flag("lookup.partial-cache.cache-missing-key")?.unwrap_or(true);
        let mode = table.choice("lookup.cache", &["NONE", "PARTIAL"])?;
        Ok(mode.map_or(most_rows.is_some() || lifetime.is_some(), |mode| mode == "PARTIAL").then(|| Cache {
            most_rows: most_rows.unwrap_or(USUAL_CACHED_ROWS) as usize,
            lifetime: lifetime.unwrap_or(Duration::MAX),
            keeps_misses,
            generations: Mutex::default(),
        }))
    }

    fn get(&self, key: &[u8], now: Timestamp, fetch: impl FnOnce() -> Result<Vec<Row>>) -> Result<Vec<Row>> {
        let lock = || self.generations.lock();
        let cached = {
            let cache = lock();
            cache.newer.get(key).or_else(|| cache.older.get(key)).filter(|(expires, _)| now < *expires).cloned()
        };
        if let Some((_, rows)) = cached {
            return Ok(rows);
        }
        let rows = fetch()?;
        if self.keeps_misses || !rows.is_empty() {
            let mut cache = lock();
            cache.newer.insert(key.to_vec(), (now + self.lifetime, rows.clone()));
            cache.rows += rows.len().max(1);
            if cache.rows * 2 >= self.most_rows || PROCESS_MEMORY.is_short() && cache.rows >= FEW_ROWS {
                (cache.older, cache.rows) = (std::mem::take(&mut cache.newer), 0);
            }
        }
        Ok(rows)
    }
}
