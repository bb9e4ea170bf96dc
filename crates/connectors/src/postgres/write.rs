//! Writes a batch of changes in one transaction, together with the batch's number.
//!
//! A batch is one statement. If a row makes it fail, it is applied in halves, down to single changes. That keeps the
//! order of changes which depend on each other, and finds those that the server refuses.

use super::connection::{failed, is_about_a_row, row_failed};
use super::positions::{self, Position};
use super::statement::statement;
use super::table::{PostgresTable, TIMEOUT};
use keystead_stream::{BatchId, Error, ErrorKind, Result};
use serde_json::value::RawValue;
use std::collections::{HashMap, HashSet};
use tokio_postgres::Client;
use tokio_postgres::types::Type;

/// The search for refused changes ends at this many.
const MAX_REFUSED: usize = 1_000;
/// How often a batch is tried again while it conflicts with rows that another partition may be about to change. With
/// the runtime's backoff this takes about ten seconds.
const CONFLICT_RETRIES: u32 = 7;

/// The changes of one batch, in order. Rows are JSON objects.
#[derive(Clone, Debug, Default)]
pub struct PostgresChanges {
    /// Each row, and whether it is deleted.
    rows: Vec<(String, bool)>,
}

impl PostgresChanges {
    /// Inserts a row, or replaces the one with its key.
    pub fn upsert(&mut self, row: &str) {
        self.rows.push((row.to_owned(), false));
    }

    /// Deletes the row with this row's key.
    pub fn delete(&mut self, row: &str) {
        self.rows.push((row.to_owned(), true));
    }

    /// Some of the changes as a JSON array of `[deletes, row]`.
    fn json(&self, indexes: impl Iterator<Item = usize>) -> String {
        let mut json = "[".to_owned();
        for (row, deletes) in indexes.map(|at| &self.rows[at]) {
            json.extend([if json.len() > 1 { "," } else { "" }, if *deletes { "[true," } else { "[false," }, row, "]"]);
        }
        json + "]"
    }

    /// For each change, whether a later one has the same key.
    fn superseded(&self, key: &[String]) -> Vec<bool> {
        let key_of = |row: &str| -> Option<Vec<String>> {
            let members: HashMap<String, &RawValue> = serde_json::from_str(row).ok().filter(|_| !key.is_empty())?;
            key.iter().map(|name| Some(members.get(name)?.get().to_owned())).collect()
        };
        let mut seen = HashSet::new();
        let rows = self.rows.iter().rev();
        let mut superseded: Vec<bool> = rows.map(|(row, _)| key_of(row).is_some_and(|key| !seen.insert(key))).collect();
        superseded.reverse();
        superseded
    }
}

impl PostgresTable {
    /// Contacts the server from this machine, to report before a launch that the user may not store the numbers of
    /// batches. Blocks.
    pub fn check_writable(&self) -> Result<()> {
        if !self.stores_positions {
            return Ok(());
        }
        self.pool.run(TIMEOUT, |client| async move { positions::check(&client).await.map(|()| (client, ())) })
    }

    /// Applies a batch to these columns, unless that has been done. Without a key all rows are inserted. The rules of
    /// `Sink::publish` apply.
    pub fn publish(&self, id: &BatchId, columns: &[String], key: &[String], changes: PostgresChanges) -> Result<()> {
        let Position { writer, number } = Position::of(id);
        let tries = self.conflicts.lock().remove(&writer).filter(|(batch, _)| *batch == number);
        let tries = tries.map_or(0, |(_, tries)| tries);
        let may_wait = tries < CONFLICT_RETRIES;
        let outcome = self.with_batch(id, columns, key, changes, move |client, batch| async move {
            batch.write(&client, may_wait).await.map(|conflict| (client, conflict))
        });
        let error = match outcome {
            Ok(None) => return Ok(()),
            Ok(Some(conflict)) => {
                self.conflicts.lock().insert(writer, (number, tries + 1));
                let cause = format!("a row waits for the changes of other partitions: {}", conflict.cause());
                return Err(Error::new(ErrorKind::Unavailable, cause));
            }
            Err(error) => error,
        };
        self.conflicts.lock().insert(writer, (number, tries));
        Err(error)
    }

    /// The indexes of the changes that make [`PostgresTable::publish`] fail, as for `Sink::find_refused`. It writes
    /// nothing.
    pub fn find_refused(
        &self,
        id: &BatchId,
        columns: &[String],
        key: &[String],
        changes: PostgresChanges,
    ) -> Result<Vec<(usize, Error)>> {
        let refused = self.with_batch(id, columns, key, changes, |client, batch| async move {
            let refused = if batch.begin(&client).await? { batch.apply_in_parts(&client).await? } else { Vec::new() };
            client.batch_execute("ROLLBACK").await.map_err(failed)?;
            Ok((client, refused))
        })?;
        Ok(refused.into_iter().map(|(at, error)| (at, row_failed(error).at(self.to_string()))).collect())
    }

    fn with_batch<T: Send + 'static, F: Future<Output = Result<(Client, T)>> + Send>(
        &self,
        id: &BatchId,
        columns: &[String],
        key: &[String],
        changes: PostgresChanges,
        work: impl FnOnce(Client, Batch) -> F + Send + 'static,
    ) -> Result<T> {
        self.with_schema(TIMEOUT, |schema| {
            let has_deletes = changes.rows.iter().any(|(_, deletes)| *deletes);
            let statement = statement(schema, columns, key, &self.documents, has_deletes)?;
            let position = self.stores_positions.then(|| Position::of(id));
            let batch = Batch { position, statement, key: key.to_vec(), changes };
            self.pool.run(TIMEOUT, move |client| work(client, batch))
        })
    }
}

struct Batch {
    position: Option<Position>,
    statement: String,
    key: Vec<String>,
    changes: PostgresChanges,
}

impl Batch {
    /// Starts a transaction; `false` if the batch has been written.
    async fn begin(&self, client: &Client) -> Result<bool> {
        client.batch_execute("BEGIN").await.map_err(failed)?;
        match &self.position {
            Some(position) => position.advance(client).await,
            None => Ok(true),
        }
    }

    /// Writes the batch. If `may_wait`, returns a conflict instead of failing for it.
    async fn write(&self, client: &Client, may_wait: bool) -> Result<Option<Error>> {
        let is_new = self.begin(client).await?;
        let whole = async {
            if is_new {
                self.apply(client, self.changes.json(0..self.changes.rows.len())).await?;
            }
            client.batch_execute("COMMIT").await
        };
        match whole.await {
            Err(error) if is_about_a_row(&error) => client.batch_execute("ROLLBACK").await.map_err(failed)?,
            written => return written.map(|()| None).map_err(failed),
        }
        let refused = if self.begin(client).await? { self.apply_in_parts(client).await? } else { Vec::new() };
        let conflict = match refused.into_iter().next() {
            Some((_, error)) if !may_wait || !self.may_pass(&error) => return Err(failed(error)),
            refused => refused.map(|(_, error)| failed(error)),
        };
        // Another partition may wait for the other changes. With a key, applying them twice does no harm.
        if let (Some(_), Some(position)) = (&conflict, &self.position) {
            position.step_back(client).await?;
        }
        client.batch_execute("COMMIT").await.map_err(failed)?;
        Ok(conflict)
    }

    async fn apply(&self, client: &Client, json: String) -> Result<(), tokio_postgres::Error> {
        client.query_typed(&self.statement, &[(&json, Type::TEXT)]).await.map(drop)
    }

    /// Whether a change to another row may remove an error: a unique, foreign key or exclusion constraint.
    fn may_pass(&self, error: &tokio_postgres::Error) -> bool {
        !self.key.is_empty() && matches!(error.code().map(|code| code.code()), Some("23505" | "23503" | "23P01"))
    }

    /// Applies the changes that the server takes, and returns the others. Conflicts are returned only if nothing else
    /// is wrong.
    async fn apply_in_parts(&self, client: &Client) -> Result<Vec<(usize, tokio_postgres::Error)>> {
        client.batch_execute("SET CONSTRAINTS ALL IMMEDIATE; SAVEPOINT part").await.map_err(failed)?;
        let superseded = self.changes.superseded(&self.key);
        // A delete before an upsert of its key would cascade, and reset the columns that the sink does not write.
        let indexes = Vec::from_iter((0..superseded.len()).filter(|at| !superseded[*at] || !self.changes.rows[*at].1));
        let (mut parts, mut refused) = (vec![&indexes[..]], Vec::new());
        while let Some(part) = parts.pop().filter(|_| refused.len() < MAX_REFUSED) {
            let error = match self.apply(client, self.changes.json(part.iter().copied())).await {
                Ok(()) => {
                    client.batch_execute("RELEASE part; SAVEPOINT part").await.map_err(failed)?;
                    continue;
                }
                Err(error) if is_about_a_row(&error) && !part.is_empty() => error,
                Err(error) => return Err(failed(error)),
            };
            client.batch_execute("ROLLBACK TO part").await.map_err(failed)?;
            match *part {
                [at] if superseded[at] => {}
                [at] => refused.push((at, error)),
                _ => parts.extend([&part[part.len() / 2..], &part[..part.len() / 2]]),
            }
        }
        if refused.iter().any(|(_, error)| !self.may_pass(error)) {
            refused.retain(|(_, error)| !self.may_pass(error));
        }
        Ok(refused)
    }
}
