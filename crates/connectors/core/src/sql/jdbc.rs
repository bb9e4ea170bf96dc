//! The options of the connector `jdbc`, which are the same for every database.

use super::{Table, lookup_cache, names};
use std::time::Duration;

const OPTIONS: [&str; 7] =
    ["url", "table-name", "driver", "username", "password", "sink.buffer-flush.interval", "sink.delivery-guarantee"];
/// Flink's numbers for what is not chosen here: pages and batches close at a size in bytes, and retries never end.
pub const WITHOUT_EFFECT: [&str; 4] =
    ["scan.fetch-size", "sink.buffer-flush.max-rows", "sink.max-retries", "lookup.max-retries"];
pub const USUAL_LINGER: Duration = Duration::from_millis(200);

pub fn options() -> Vec<String> {
    [names(&OPTIONS), names(&lookup_cache::OPTIONS), names(&WITHOUT_EFFECT)].concat()
}

pub fn column_names(table: &Table, columns: &[usize]) -> Vec<String> {
    columns.iter().map(|at| table.columns[*at].name.clone()).collect()
}
