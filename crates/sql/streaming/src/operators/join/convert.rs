//! Converts the rows that joins have saved.

use crate::evolution::undrained;
use crate::operators::convert::{ColumnMap, with_value};
use crate::operators::state::damaged;
use crate::plan::{Join, JoinKind, JoinType};
use keystead_stream::Result;
use keystead_stream::engine::join::Entry;
use keystead_stream::engine::savepoint::{Convert, Item, SavedRow};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

pub(in crate::operators) fn conversion(join: &Join, updating: [bool; 2], mut columns: Vec<ColumnMap>) -> Convert {
    if matches!(join.join_type, JoinType::Semi | JoinType::Anti) && join.condition.is_none() {
        // The right side's rows are only counted.
        columns[1] = ColumnMap(None);
    }
    let is_temporal = join.kind == JoinKind::Temporal;
    Arc::new(move |row| match row.item {
        Item::State(0) => {
            let side = usize::from(*row.sub.first().ok_or_else(damaged)? != 0);
            entry(row, &columns[side], updating[side])
        }
        Item::State(_) if is_temporal => with_value(row, |value| match value {
            [1, version @ ..] => columns[1].suffix(value, version),
            deletion => Ok(deletion.to_vec()),
        }),
        Item::State(_) if row.value.is_some() => Err(undrained("a join was in the middle of a row")),
        _ => Ok(vec![row]),
    })
}

/// A row that is never retracted stays under its old hash, so that rows which have become equal stay apart.
fn entry(row: SavedRow, columns: &ColumnMap, is_updating: bool) -> Result<Vec<SavedRow>> {
    let mut rows = with_value(row, |value| columns.suffix(value, Entry::read(value)?.row))?;
    for row in rows.iter_mut().filter(|_| is_updating && columns.0.is_some()) {
        let value = row.value.as_deref().ok_or_else(|| undrained("a join was saved by an incremental checkpoint"))?;
        row.sub.truncate(1);
        row.sub.extend(xxh3_64(Entry::read(value)?.row).to_be_bytes());
    }
    Ok(rows)
}
