//! Top-N and deduplication.

mod single;
mod top;

use super::{Built, Input, unsupported};
use crate::plan::{Rank, RankOrder};
use keystead_stream::Result;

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
    if rank.range == (1, 1) && rank.window.is_none() && !input.is_updating {
        single::build(rank, input)
    } else {
        top::build(rank, input, unique_key)
    }
}
