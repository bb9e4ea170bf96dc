//! A table of the grid or a materialized view: pushing rows, and following its changes.

use super::{SqlResult, SqlRow};
use crate::Client;
use crate::pipelines::Pusher;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result, Retry};
use std::time::Duration;

/// A peer that sends nothing for this long is abandoned. An idle subscription gets a row every two seconds.
const SILENCE: Duration = Duration::from_secs(8);
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

impl Client {
    /// A handle to the table or materialized view with this name. Nothing is sent.
    pub fn table(&self, name: &str) -> Table {
        Table { client: self.clone(), name: name.to_owned() }
    }
}

/// A table of the grid, or a materialized view.
#[derive(Clone)]
pub struct Table {
    client: Client,
    name: String,
}

impl Table {
    /// Sends rows, each exactly once. A row is an object with the table's columns, and replaces the one with its key. A
    /// row that does not fit is a `ValueMismatch`. The grid remembers a producer for 30 days after its last row.
    pub fn pusher(&self, producer: &str) -> Pusher {
        Pusher::of_table(self.client.pipelines(), &self.name, producer)
    }

    /// Its rows, and then their changes.
    ///
    /// # Errors
    /// `InvalidRequest` for an unknown name; what else the grid answers.
    pub async fn subscribe(&self) -> Result<TableChanges> {
        self.open(None, true).await
    }

    /// Only the changes from now on.
    ///
    /// # Errors
    /// As [`Table::subscribe`].
    pub async fn subscribe_without_snapshot(&self) -> Result<TableChanges> {
        self.open(None, false).await
    }

    /// Continues behind a [`TableChanges::token`].
    ///
    /// # Errors
    /// As [`Table::subscribe`]; `InvalidToken`.
    pub async fn resume(&self, token: &str) -> Result<TableChanges> {
        self.open(Some(token.to_owned()), true).await
    }

    async fn open(&self, token: Option<String>, has_snapshot: bool) -> Result<TableChanges> {
        let mut changes = TableChanges { table: self.clone(), has_snapshot, token, result: None, first: None };
        changes.first = Some(changes.next_page().await?);
        Ok(changes)
    }
}

/// The rows of `SUBSCRIBE`. When its peer fails, it continues on another without a gap or a repeat.
pub struct TableChanges {
    table: Table,
    has_snapshot: bool,
    token: Option<String>,
    result: Option<SqlResult>,
    /// Read at once, so that the subscription has a token before it can lose its peer.
    first: Option<(Vec<SqlRow>, String)>,
}

fn text(row: &SqlRow, column: &str) -> Result<Option<String>> {
    Ok(row.read::<serde_json::Map<_, _>>()?.get(column).and_then(|value| value.as_str()).map(str::to_owned))
}

impl TableChanges {
    /// The next rows, at least one. Their column `__op` is `upsert`, `delete`, `insert`, `live`, `reset` or `gap`.
    ///
    /// # Errors
    /// `NoSuchMap` if the table is dropped; the last error if no peer answers within the client's deadline.
    pub async fn next_rows(&mut self) -> Result<Vec<SqlRow>> {
        loop {
            let (rows, token) = match self.first.take() {
                Some(first) => first,
                None => self.next_page().await?,
            };
            self.token = Some(token);
            if !matches!(&rows[..], [only] if text(only, "__op")?.as_deref() == Some("progress")) {
                return Ok(rows);
            }
        }
    }

    /// Resumes behind the rows that have been returned.
    pub fn token(&self) -> Option<&str> {
        self.token.as_deref()
    }

    async fn next_page(&mut self) -> Result<(Vec<SqlRow>, String)> {
        let mut until = None;
        loop {
            let silent = |clock::Elapsed| Err(Error::new(Code::PeerUnreachable, "the subscription's peer is silent"));
            let error = match clock::timeout(SILENCE, self.attempt()).await.unwrap_or_else(silent) {
                Ok(page) => return Ok(page),
                Err(error) => error,
            };
            let until = *until.get_or_insert_with(|| Instant::now() + self.table.client.shared.config.deadline);
            if error.code.retry() == Retry::Never && error.code != Code::OutcomeUnknown || Instant::now() >= until {
                return Err(error);
            }
            clock::sleep(RECONNECT_PAUSE).await;
        }
    }

    /// Reads up to a row with a token. If it is interrupted, the next attempt starts behind the last token.
    async fn attempt(&mut self) -> Result<(Vec<SqlRow>, String)> {
        let statement =
            || keystead_wire::subscribe_statement(&self.table.name, self.token.as_deref(), self.has_snapshot);
        let mut result = match self.result.take() {
            Some(result) => result,
            None => self.table.client.sql(&statement()).await?,
        };
        let mut rows = Vec::new();
        loop {
            rows.extend(result.next_rows().await?.ok_or_else(super::lost)?);
            if let Some(token) = rows.last().map(|last| text(last, "__token")).transpose()?.flatten() {
                self.result = Some(result);
                return Ok((rows, token));
            }
        }
    }
}
