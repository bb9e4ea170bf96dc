//! What a statement returns.

use super::{Result, Shared};
use crate::data::codec::put_row;
use crate::data::{Column, Row, SqlType, Value};
use datafusion::execution::memory_pool::MemoryConsumer;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use keystead_stream::engine::Kind;
use std::collections::BTreeMap;

pub(crate) struct Outcome {
    /// The kind of statement, such as `CREATE TABLE`.
    pub(crate) tag: String,
    /// The pipeline that it launched and left running.
    pub(crate) job: Option<String>,
    pub(crate) rows: Option<Rows>,
}

/// A result. Dropping it cancels its query.
pub(crate) struct Rows {
    pub(crate) columns: Vec<Column>,
    pub(crate) is_updating: bool,
    pub(crate) is_bounded: bool,
    pub(crate) changes: BoxStream<'static, Result<Vec<(Kind, Row)>>>,
}

impl Outcome {
    pub(crate) fn done(tag: impl Into<String>) -> Self {
        Outcome { tag: tag.into(), job: None, rows: None }
    }

    pub(crate) fn with_rows(tag: &str, rows: Rows) -> Self {
        Outcome { rows: Some(rows), ..Outcome::done(tag) }
    }

    /// A result whose columns are all strings.
    pub(crate) fn text<const N: usize>(
        tag: &str,
        names: [&str; N],
        rows: impl IntoIterator<Item = [String; N]>,
    ) -> Self {
        let columns = names.map(|name| Column::new(name, SqlType::String)).to_vec();
        Outcome::with_rows(tag, Rows::of(columns, rows.into_iter().map(|row| row.map(Value::Text).to_vec()).collect()))
    }
}

pub(crate) fn inserts(rows: Vec<Row>) -> Vec<(Kind, Row)> {
    rows.into_iter().map(|row| (Kind::Insert, row)).collect()
}

impl Rows {
    pub(crate) fn of(columns: Vec<Column>, rows: Vec<Row>) -> Self {
        Rows {
            columns,
            is_updating: false,
            is_bounded: true,
            changes: futures::stream::iter([Ok(inserts(rows))]).boxed(),
        }
    }

    /// The rows that remain when all changes have been applied. They count towards the memory for queries.
    pub(crate) fn applied(self, shared: &Shared) -> Result<Rows> {
        const PAGE_ROWS: usize = 1024;
        let reservation = MemoryConsumer::new("final result").register(&shared.resources()?.memory_pool);
        let mut changes = self.changes;
        let apply = async move {
            // Counts may be negative for a while: the changes of different partitions arrive in any order.
            let (mut counts, mut encoded) = (BTreeMap::<Row, i64>::new(), Vec::new());
            while let Some(page) = changes.try_next().await? {
                for (kind, row) in page {
                    encoded.clear();
                    put_row(&mut encoded, &row);
                    let bytes = encoded.len() + (row.len() + 2) * size_of::<Value>();
                    let delta = if matches!(kind, Kind::Insert | Kind::UpdateAfter) { 1 } else { -1 };
                    match counts.remove(&row) {
                        Some(count) if count + delta == 0 => reservation.shrink(bytes.min(reservation.size())),
                        Some(count) => drop(counts.insert(row, count + delta)),
                        None => {
                            reservation.try_grow(bytes)?;
                            counts.insert(row, delta);
                        }
                    }
                }
            }
            let rows = counts.into_iter().flat_map(|(row, count)| std::iter::repeat_n(row, count.max(0) as usize));
            Result::<_>::Ok(futures::stream::iter(rows).chunks(PAGE_ROWS).map(move |rows| {
                let _held = &reservation;
                Ok(inserts(rows))
            }))
        };
        Ok(Rows { is_updating: false, changes: futures::stream::once(apply).try_flatten().boxed(), ..self })
    }
}
