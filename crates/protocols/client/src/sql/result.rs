//! The result of one statement, read from its script's stream.

use super::{FinalRows, SqlRow, SqlSession, broken, lost};
use grid_proto::keystead::v1::{self, sql_reply::Part};
use keystead_base::error::{Code, Error, Result};
use serde::de::DeserializeOwned;
use std::fmt;
use std::sync::Arc;
use tonic::Streaming;

/// A column of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SqlColumn {
    /// Its name.
    pub name: String,
    /// Its type, such as `DECIMAL(10, 2)`.
    pub ty: String,
}

/// What a statement did, and the rows that it returns.
///
/// Dropping it cancels its query and the rest of its script. Jobs that were launched keep running.
pub struct SqlResult {
    session: SqlSession,
    replies: Box<Streaming<v1::SqlReply>>,
    start: v1::SqlStart,
    columns: Arc<[SqlColumn]>,
    has_ended: bool,
}

impl fmt::Debug for SqlResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqlResult").field("tag", &self.tag()).field("columns", &self.columns).finish_non_exhaustive()
    }
}

async fn next_part(replies: &mut Streaming<v1::SqlReply>) -> Result<Option<Part>> {
    // A newer peer may send parts that this client does not know.
    while let Some(reply) = replies.message().await.map_err(|status| broken(&status))? {
        if reply.part.is_some() {
            return Ok(reply.part);
        }
    }
    Ok(None)
}

impl SqlResult {
    /// The next statement's result in a stream.
    pub(super) async fn read(
        session: SqlSession,
        replies: impl Into<Box<Streaming<v1::SqlReply>>>,
    ) -> Result<Option<Self>> {
        let mut replies = replies.into();
        let Some(Part::Start(mut start)) = next_part(&mut replies).await? else { return Ok(None) };
        if let Some(state) = start.session.take() {
            *session.state.lock() = state;
        }
        let columns =
            start.columns.drain(..).map(|column| SqlColumn { name: column.name, ty: column.r#type }).collect();
        Ok(Some(SqlResult { session, replies, start, columns, has_ended: false }))
    }

    /// The kind of statement, such as `SELECT` or `CREATE TABLE`.
    pub fn tag(&self) -> &str {
        &self.start.tag
    }

    /// The columns; none if the statement returns no rows.
    pub fn columns(&self) -> &[SqlColumn] {
        &self.columns
    }

    /// Whether rows can be retracted.
    pub fn is_updating(&self) -> bool {
        self.start.updating
    }

    /// Whether the rows end.
    pub fn is_bounded(&self) -> bool {
        self.start.bounded
    }

    /// The pipeline that the statement launched and left running.
    pub fn job(&self) -> Option<&str> {
        self.start.job.as_deref()
    }

    /// The rows that an `INSERT`, `UPDATE` or `DELETE` has written; `None` for a job.
    pub fn row_count(&self) -> Option<u64> {
        self.start.row_count
    }

    /// What the user should know about the result, such as that a view is no longer updated.
    pub fn warnings(&self) -> &[String] {
        &self.start.warnings
    }

    pub(super) fn is_last(&self) -> bool {
        self.start.last
    }

    /// The next changes, at least one; `None` after the last. It is cancel safe.
    ///
    /// # Errors
    /// The query's error; `OutcomeUnknown` if its peer is lost.
    pub async fn next_rows(&mut self) -> Result<Option<Vec<SqlRow>>> {
        while !self.has_ended {
            match next_part(&mut self.replies).await? {
                Some(Part::Rows(page)) if page.rows.is_empty() => {}
                Some(Part::Rows(page)) => {
                    return Ok(Some(page.rows.into_iter().map(|row| SqlRow::new(row, self.columns.clone())).collect()));
                }
                Some(Part::End(_)) => self.has_ended = true,
                Some(Part::Start(_)) | None => return Err(lost()),
            }
        }
        Ok(None)
    }

    /// Reads the result to its end, applies its retractions, and decodes the remaining rows as [`SqlRow::read`] does.
    ///
    /// # Errors
    /// As [`SqlResult::next_rows`] and [`SqlRow::read`]; `InvalidRequest` if the result never ends.
    pub async fn collect<T: DeserializeOwned>(mut self) -> Result<Vec<T>> {
        self.check_bounded()?;
        let mut all = FinalRows::new(self.is_updating());
        while let Some(rows) = self.next_rows().await? {
            all.apply(rows);
        }
        all.rows().iter().map(|row| row.read()).collect()
    }

    fn check_bounded(&self) -> Result<()> {
        if self.is_bounded() {
            return Ok(());
        }
        Err(Error::new(Code::InvalidRequest, "the query's input never ends, so it has no final result")
            .remedy("read its changes as they come, or create a materialized view"))
    }

    /// Skips the rest of this result, and returns that of the script's next statement.
    ///
    /// # Errors
    /// That statement's error; as [`SqlResult::collect`].
    pub async fn next_statement(mut self) -> Result<Option<SqlResult>> {
        if self.is_last() {
            return Ok(None);
        }
        if !self.has_ended {
            self.check_bounded()?;
        }
        while self.next_rows().await?.is_some() {}
        SqlResult::read(self.session, self.replies).await?.ok_or_else(lost).map(Some)
    }
}
