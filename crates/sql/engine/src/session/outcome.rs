//! What a statement returns.

use super::{Result, Shared};
use datafusion::execution::memory_pool::MemoryConsumer;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use keystead_sql_streaming::results::{Memory, Remaining, inserts};
use keystead_sql_types::data::{Column, Row, SqlType, Value};
use keystead_stream::engine::Kind;

pub(crate) struct Outcome {
    /// The kind of statement, such as `CREATE TABLE`.
    pub(crate) tag: String,
    /// The pipeline that it launched and left running.
    pub(crate) job: Option<String>,
    pub(crate) rows: Option<Rows>,
    /// The rows that it has written.
    pub(crate) count: Option<u64>,
    /// Whether a pipeline has written those.
    pub(crate) is_piped: bool,
    pub(crate) warnings: Vec<String>,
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
        Outcome { tag: tag.into(), job: None, rows: None, count: None, is_piped: false, warnings: Vec::new() }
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
        let reservation = MemoryConsumer::new("final result").register(&shared.resources()?.memory_pool);
        let mut changes = self.changes;
        let apply = async move {
            let mut remaining = Remaining::default();
            while let Some(page) = changes.try_next().await? {
                for (kind, row) in page {
                    match remaining.apply(kind, row) {
                        Memory::Taken(bytes) => reservation.try_grow(bytes)?,
                        Memory::Freed(bytes) => reservation.shrink(bytes.min(reservation.size())),
                        Memory::Same => {}
                    }
                }
            }
            Result::<_>::Ok(futures::stream::iter(remaining.into_pages()).map(move |page| {
                let _held = &reservation;
                Ok(page)
            }))
        };
        Ok(Rows { is_updating: false, changes: futures::stream::once(apply).try_flatten().boxed(), ..self })
    }
}
