//! Runs the search of an index until each partition has given enough rows that pass a filter.

use crate::store::{Entry, Found, Slots};
use crate::writer::Work;
use crate::{RowStore, Target};
use keystead_index::Search;
use keystead_sql_streaming::data::{Row, Value};
use keystead_stream::Result;

/// A search that has found too few rows is repeated for so many times the entries.
const GROWTH: usize = 8;

/// A query's filter.
pub type Keep<'a> = &'a (dyn Fn(&[Value]) -> Result<bool> + Sync);

/// The entries and rows that pass, from all these partitions: all of them, or at least those of the search's top.
/// `None` if a partition's index is not complete, or would have to give more than `most` entries.
pub fn search<'a>(
    (store, target): (&'a dyn RowStore, &'a Target),
    mut partitions: Vec<Slots>,
    mut search: Search,
    keep: Keep<'a>,
    most: usize,
) -> Work<'a, Option<Vec<(Entry, Row)>>> {
    Box::pin(async move {
        let (wanted, mut all) = (search.top.map_or(usize::MAX, |top| top.entries), Vec::new());
        let mut top = search.top.unwrap_or(keystead_index::Top { entries: most, ties: None });
        while !partitions.is_empty() {
            top.entries = top.entries.min(most);
            search.top = Some(top);
            let answers = store.find(target.map(), &partitions, &search).await?;
            for (partition, found) in std::mem::take(&mut partitions).into_iter().zip(answers) {
                let Found::Entries { sorted, irregular, has_more } = found else { return Ok(None) };
                let passing = |entries: Vec<Entry>| -> Result<Vec<_>> {
                    let pass = |entry| target.row_of(&entry).and_then(|row| Ok(keep(&row)?.then_some((entry, row))));
                    entries.into_iter().filter_map(|entry| pass(entry).transpose()).collect()
                };
                let rows = passing(sorted)?;
                if !has_more || rows.len() >= wanted {
                    all.extend(rows.into_iter().chain(passing(irregular)?));
                } else if top.entries < most {
                    partitions.push(partition);
                } else {
                    return Ok(None);
                }
            }
            top.entries = top.entries.saturating_mul(GROWTH);
        }
        Ok(Some(all))
    })
}
