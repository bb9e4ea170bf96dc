//! Writes a batch of changes in one transaction, together with the batch's number.
//!
//! A batch is one statement. If a row makes it fail, it is applied in halves, down to single changes. That keeps the
//! order of changes which depend on each other, and finds those that the server refuses.

use super::changes::{Change, PostgresChanges, last_of_key, to_json};
use super::connection::{failed, is_about_a_row, row_failed};
use super::positions::{self, Position};
use super::statement::statement;
use super::table::{PostgresTable, TIMEOUT};
use keystead_stream::{BatchId, Error, ErrorKind, Result};
use tokio_postgres::Client;
use tokio_postgres::types::Type;

/// The search for refused changes ends at this many.
const MAX_REFUSED: usize = 1_000;
/// How often a batch is tried again while it conflicts with rows that another partition may be about to change. With
/// the runtime's backoff this takes about ten seconds.
const CONFLICT_RETRIES: u32 = 7;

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
        mut changes: PostgresChanges,
        work: impl FnOnce(Client, Batch) -> F + Send + 'static,
    ) -> Result<T> {
        self.with_schema(TIMEOUT, |schema| {
            let has_deletes = changes.all.iter().any(|change| change.deletes);
            // An array of JSON and a domain over it take any text.
            let takes_text = |name: &&String| {
                schema.column(name).is_ok_and(|it| !it.is_plain_json() && self.documents.text_type(name, it).is_some())
            };
            changes.quote_plain_text(&Vec::from_iter(columns.iter().filter(takes_text)));
            let statement = statement(schema, columns, key, &self.documents, has_deletes)?;
            let position = self.stores_positions.then(|| Position::of(id));
            let batch = Batch { position, statement, key: key.to_vec(), changes: changes.all };
            self.pool.run(TIMEOUT, move |client| work(client, batch))
        })
    }
}

struct Batch {
    position: Option<Position>,
    statement: String,
    key: Vec<String>,
    changes: Vec<Change>,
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
                self.apply(client, to_json(&self.changes)).await?;
            }
            client.batch_execute("COMMIT").await
        };
        match whole.await {
            Err(error) if is_about_a_row(&error) => client.batch_execute("ROLLBACK").await.map_err(failed)?,
            written => return written.map(|()| None).map_err(failed),
        }
        let refused = if self.begin(client).await? { self.apply_in_parts(client).await? } else { Vec::new() };
        let conflict = match refused.into_iter().next() {
            Some((_, error)) if !may_wait || self.key.is_empty() || !is_conflict(&error) => return Err(failed(error)),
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

    /// Applies groups of changes, all or none. Returns the error of a row that prevents it.
    async fn attempt(&self, client: &Client, groups: &[String]) -> Result<Option<tokio_postgres::Error>> {
        for json in groups {
            match self.apply(client, json.clone()).await {
                Ok(()) => {}
                Err(error) if is_about_a_row(&error) => {
                    return client.batch_execute("ROLLBACK TO part").await.map(|()| Some(error)).map_err(failed);
                }
                Err(error) => return Err(failed(error)),
            }
        }
        client.batch_execute("RELEASE part; SAVEPOINT part").await.map(|()| None).map_err(failed)
    }

    /// Applies the changes that the server takes, and returns the others. Conflicts are returned only if nothing else
    /// is wrong.
    async fn apply_in_parts(&self, client: &Client) -> Result<Vec<(usize, tokio_postgres::Error)>> {
        client.batch_execute("SET CONSTRAINTS ALL IMMEDIATE; SAVEPOINT part").await.map_err(failed)?;
        let (changes, last) = (&self.changes, last_of_key(&self.changes, &self.key));
        let json = |indexes: &[usize]| to_json(indexes.iter().map(|at| &changes[*at]));
        // A delete before an upsert of its key would cascade, and reset the columns that the sink does not write.
        let (left_out, indexes): (Vec<usize>, Vec<usize>) =
            (0..changes.len()).partition(|at| changes[*at].deletes && last[*at] != *at);
        let (mut parts, mut refused) = (vec![&indexes[..]], Vec::new());
        while let Some(part) = parts.pop().filter(|_| refused.len() < MAX_REFUSED) {
            let Some(error) = self.attempt(client, &[json(part)]).await? else { continue };
            match *part {
                [] => return Err(failed(error)),
                [at] if last[at] != at => {}
                // A row that was refused for one of its values is refused again when it is deleted.
                [at] if changes[at].deletes => {
                    let key = changes[at].only_key(&self.key);
                    let error = if key.is_some() { self.attempt(client, &[to_json(&key)]).await? } else { Some(error) };
                    refused.extend(error.map(|error| (at, error)));
                }
                [at] => refused.push((at, error)),
                _ => parts.extend([&part[part.len() / 2..], &part[..part.len() / 2]]),
            }
        }
        if refused.iter().any(|(_, error)| !is_conflict(error)) {
            refused.retain(|(_, error)| !is_conflict(error));
            return Ok(refused);
        }
        // Rows that swap values need their deletes after all.
        let conflicting: Vec<usize> = refused.iter().map(|(at, _)| *at).collect();
        let deletes = Vec::from_iter(left_out.into_iter().filter(|at| conflicting.contains(&last[*at])));
        if !deletes.is_empty()
            && refused.len() < MAX_REFUSED
            && self.attempt(client, &[json(&deletes), json(&conflicting)]).await?.is_none()
        {
            refused.clear();
        }
        Ok(refused)
    }
}

/// Whether a change to another row may remove an error: a unique, foreign key or exclusion constraint.
fn is_conflict(error: &tokio_postgres::Error) -> bool {
    matches!(error.code().map(|code| code.code()), Some("23505" | "23503" | "23P01"))
}
