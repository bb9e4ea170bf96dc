//! Top-N and deduplication.

mod single;
mod ties;
mod top;

pub(super) use ties::later_wins;

use super::convert::{ColumnMap, HEADERS, ROWS, after_stamps, with_value};
use super::state::take_count;
use super::{Built, Input, unsupported};
use crate::plan::{Rank, RankOrder};
use keystead_stream::Result;
use keystead_stream::engine::savepoint::Convert;
use std::sync::Arc;

/// One new row may renumber all others, and those changes must fit one step.
const MAX_NUMBERED_ROWS: u64 = 10_000;

/// `unique_key` is that of the output.
pub(super) fn build(rank: &Rank, input: &Input, unique_key: Option<&[usize]>) -> Result<Built> {
    let (first, last) = rank.range;
    if let RankOrder::Columns(order) = &rank.order {
        input.check_columns(order.iter().map(|key| key.column))?;
    } else {
        input.require_inserts("deduplication by time")?;
        if rank.range != (1, 1) {
            return Err(unsupported("deduplication that keeps more than one row", "filter with `row_number = 1`"));
        }
    }
    if let Some((start, end)) = rank.window {
        input.check_columns([start, end])?;
        input.require_row_times()?;
        if matches!(rank.order, RankOrder::FirstByTime | RankOrder::LastByTime) {
            return Err(unsupported("ranking the rows of a window by the window's time", "order by a column"));
        }
    } else if rank.with_number && last.saturating_sub(first) >= MAX_NUMBERED_ROWS {
        let what = format!("a top-N of more than {MAX_NUMBERED_ROWS} rows with their row numbers");
        return Err(unsupported(&what, "keep fewer rows, or do not select the row number"));
    }
    if is_single(rank, input) { single::build(rank, input) } else { top::build(rank, input, unique_key) }
}

/// How many leading columns an order reads.
fn columns_of(order: &RankOrder) -> usize {
    if let RankOrder::Columns(keys) = order { keys.iter().map(|key| key.column + 1).max().unwrap_or(0) } else { 0 }
}

fn is_single(rank: &Rank, input: &Input) -> bool {
    rank.range == (1, 1) && rank.window.is_none() && !input.is_updating
}

/// `None` for updating input: there a row's hash decides ties, so the result would change without being emitted.
pub(super) fn conversion(rank: &Rank, input: &Input, columns: ColumnMap) -> Option<Convert> {
    let is_single = is_single(rank, input);
    let convert: Convert = Arc::new(move |row| match row.item {
        HEADERS if is_single => with_value(row, |value| match single::stored_row(after_stamps(value)?)? {
            Some(saved) => columns.suffix(value, saved),
            None => Ok(value.to_vec()),
        }),
        ROWS => with_value(row, |value| {
            let mut saved = value;
            take_count(&mut saved)?;
            columns.suffix(value, saved)
        }),
        _ => Ok(vec![row]),
    });
    (!input.is_updating).then_some(convert)
}
