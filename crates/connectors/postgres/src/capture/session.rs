//! An ordinary connection, whose results are text.

use super::{malformed, unavailable};
use crate::Postgres;
use crate::connection::failed as postgres_failed;
use keystead_connectors::blocking::wait;
use keystead_stream::Result;
pub(super) use postgres_protocol::escape::{escape_identifier as identifier, escape_literal as literal};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio_postgres::{Client, SimpleQueryMessage, SimpleQueryRow};

pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// A value must have the same text in a snapshot and in the log, and at every replay. Row security would hide rows
/// from the snapshot alone, so it is made an error.
pub(super) const SETTINGS: [(&str, &str); 8] = [
    ("client_encoding", "UTF8"),
    ("DateStyle", "ISO"),
    ("IntervalStyle", "postgres"),
    ("TimeZone", "UTC"),
    ("bytea_output", "hex"),
    ("extra_float_digits", "3"),
    ("row_security", "off"),
    ("statement_timeout", "0"),
];
/// A wait for a lock may be a wait for another of our connections, which the server cannot know.
const LIMITS: &str =
    "SET lock_timeout = '10s'; SET idle_in_transaction_session_timeout = '10min'; SET synchronous_commit = local";
/// `>` must find the operator that `ORDER BY` uses, also for a type of an extension.
const SEARCH_PATH: &str = "; SELECT set_config('search_path', string_agg(id::regnamespace::text, ',' ORDER BY id), false) \
    FROM (SELECT DISTINCT opcnamespace FROM pg_opclass) schemas(id)";

#[derive(Clone)]
pub(super) struct Session(pub(super) Arc<Client>);

pub(super) struct Row(SimpleQueryRow);

impl Row {
    pub(super) fn get(&self, at: usize) -> Option<&str> {
        self.0.try_get(at).ok().flatten()
    }

    /// Empty for `NULL`.
    pub(super) fn text(&self, at: usize) -> &str {
        self.get(at).unwrap_or_default()
    }

    pub(super) fn flag(&self, at: usize) -> bool {
        self.text(at) == "t"
    }

    pub(super) fn number<T: FromStr>(&self, at: usize) -> Result<T> {
        self.text(at).parse().map_err(|_| malformed())
    }
}

impl Session {
    /// Blocks.
    pub(super) fn open(database: &Postgres) -> Result<Session> {
        block_on(Session::connect(database.clone())).map_err(|error| error.at(database.to_string()))
    }

    async fn connect(database: Postgres) -> Result<Session> {
        let session = Session(Arc::new(database.connect().await?));
        let settings = SETTINGS.map(|(name, value)| format!("SET {name} = '{value}'; ")).concat();
        session.fetch(&(settings + LIMITS + SEARCH_PATH)).await?;
        Ok(session)
    }

    /// A further connection of a reader. Every failure is retried, since a new reader may have a newer password.
    pub(super) async fn connect_again(database: Postgres) -> Result<Session> {
        Session::connect(database).await.map_err(|error| unavailable(error.cause()))
    }

    pub(super) async fn fetch(&self, statements: &str) -> Result<Vec<Row>> {
        let messages = self.0.simple_query(statements).await.map_err(postgres_failed)?.into_iter();
        Ok(messages
            .filter_map(|it| if let SimpleQueryMessage::Row(row) = it { Some(Row(row)) } else { None })
            .collect())
    }

    /// Blocks.
    pub(super) fn rows(&self, statements: impl Into<String>) -> Result<Vec<Row>> {
        let (session, statements) = (self.clone(), statements.into());
        block_on(async move { session.fetch(&statements).await })
    }

    /// The last row. Blocks.
    pub(super) fn row(&self, statements: impl Into<String>) -> Result<Row> {
        self.rows(statements)?.pop().ok_or_else(malformed)
    }

    /// Waits up to five seconds for a condition in SQL. `what` is the cause of the error, which is retried.
    pub(super) fn wait_until(&self, condition: &str, what: &str) -> Result<()> {
        for _ in 0..250 {
            if self.row(format!("SELECT {condition}"))?.flag(0) {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Err(unavailable(what))
    }
}

pub(super) fn block_on<T: Send + 'static>(work: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
    wait("PostgreSQL", TIMEOUT, work)?
}

/// A task that ends with its owner.
pub(super) struct Task(JoinHandle<()>);

impl Task {
    pub(super) fn spawn(work: impl Future<Output = ()> + Send + 'static) -> Result<Task> {
        Ok(Task(keystead_connectors::blocking::runtime()?.spawn(work)))
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}
