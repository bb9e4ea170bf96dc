//! Connections for blocking callers, and a small pool of them.
#![allow(clippy::disallowed_methods, reason = "no simulation reaches a database")]

use crate::MySql;
use crate::errors::{failed, malformed, refused, unavailable};
use keystead_connectors::blocking::{runtime, wait};
use keystead_stream::Result;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, ServerError, Value};
use parking_lot::{Condvar, Mutex};
use std::str::FromStr;
use std::time::{Duration, Instant};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
const CONNECTIONS: usize = 4;
/// Well below `wait_timeout`.
const MAX_IDLE: Duration = Duration::from_secs(30);
/// Text means the same on every server, no value or result is cut short, and a frozen peer loses its locks.
const SETTINGS: &str = "SET NAMES utf8mb4; SET time_zone = '+00:00', autocommit = 1, completion_type = 0, \
    sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO,NO_ENGINE_SUBSTITUTION', sql_quote_show_create = 1, \
    sql_select_limit = 18446744073709551615, wait_timeout = 60, lock_wait_timeout = 10, innodb_lock_wait_timeout = 20; \
    SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";

/// A row of the text protocol.
pub(crate) struct Row(pub(crate) mysql_async::Row);

impl Row {
    pub(crate) fn get(&self, at: usize) -> Option<&[u8]> {
        if let Some(Value::Bytes(bytes)) = self.0.as_ref(at) { Some(bytes) } else { None }
    }

    /// Empty for `NULL`.
    pub(crate) fn text(&self, at: usize) -> String {
        String::from_utf8_lossy(self.get(at).unwrap_or_default()).into_owned()
    }

    pub(crate) fn number<T: FromStr>(&self, at: usize) -> Result<T> {
        self.text(at).parse().map_err(|_| malformed())
    }
}

/// The rows of all the statements. The first that fails ends them.
pub(crate) async fn fetch(connection: &mut Conn, statements: String) -> mysql_async::Result<Vec<Row>> {
    let (mut results, mut rows) = (connection.query_iter(statements).await?, Vec::new());
    loop {
        match results.next().await? {
            Some(row) => rows.push(Row(row)),
            // A later statement's error is reported by one more call.
            None if results.is_empty() => return results.next().await.map(|_| rows),
            None => {}
        }
    }
}

/// Empty once the connection has failed.
pub(crate) struct Session(Option<Conn>);

impl Session {
    pub(crate) fn open(database: &MySql) -> Result<Session> {
        let connected = wait("MySQL", database.connect_timeout, database.clone().connect()).and_then(|it| it);
        let mut session = Session(Some(connected.map_err(|error| error.at(database.to_string()))?));
        session.rows(SETTINGS).map(|_| session)
    }

    pub(crate) fn take(&mut self) -> Result<Conn> {
        self.0.take().ok_or_else(|| unavailable("the connection to MySQL is closed"))
    }

    /// Leaves the server's refusal to the caller.
    pub(crate) fn attempt(&mut self, statements: impl Into<String>) -> Result<Result<Vec<Row>, ServerError>> {
        let (mut connection, statements) = (self.take()?, statements.into());
        let (rows, connection) =
            wait("MySQL", TIMEOUT, async { (fetch(&mut connection, statements).await, connection) })?;
        self.0 = Some(connection);
        match rows {
            Err(mysql_async::Error::Server(error)) => Ok(Err(error)),
            rows => rows.map(Ok).map_err(failed),
        }
    }

    pub(crate) fn rows(&mut self, statements: impl Into<String>) -> Result<Vec<Row>> {
        self.attempt(statements)?.map_err(|error| refused(&error))
    }

    /// The last row.
    pub(crate) fn row(&mut self, statements: impl Into<String>) -> Result<Row> {
        self.rows(statements)?.pop().ok_or_else(malformed)
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // Outside a runtime the client does not log out, and the server logs an aborted connection.
        let _entered = runtime().map(|runtime| runtime.enter());
        self.0 = None;
    }
}

pub(crate) struct Pool {
    pub(crate) database: MySql,
    /// The places that are not in use, each with its connection and the time of its last use.
    free: Mutex<Vec<Option<(Session, Instant)>>>,
    freed: Condvar,
}

impl Pool {
    pub(crate) fn new(database: MySql) -> Pool {
        Pool { database, free: Mutex::new((0..CONNECTIONS).map(|_| None).collect()), freed: Condvar::new() }
    }

    /// Work that fails closes its connection, which ends its transaction.
    pub(crate) fn run<T>(&self, work: impl FnOnce(&mut Session) -> Result<T>) -> Result<T> {
        let mut free = self.free.lock();
        self.freed.wait_while_for(&mut free, |free| free.is_empty(), TIMEOUT);
        let idle = free.pop().ok_or_else(|| unavailable("all connections to MySQL are busy"))?;
        drop(free);
        let idle = idle.filter(|(_, used)| used.elapsed() < MAX_IDLE);
        let session = idle.map_or_else(|| Session::open(&self.database), |(session, _)| Ok(session));
        let (outcome, kept) = match session.and_then(|mut session| Ok((work(&mut session)?, session))) {
            Ok((value, session)) => (Ok(value), Some((session, Instant::now()))),
            Err(error) => (Err(error), None),
        };
        self.free.lock().push(kept);
        self.freed.notify_one();
        outcome
    }
}

/// A task that ends with its owner.
pub(crate) struct Task(tokio::task::JoinHandle<()>);

impl Task {
    pub(crate) fn spawn(work: impl Future<Output = ()> + Send + 'static) -> Result<Task> {
        Ok(Task(runtime()?.spawn(work)))
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

pub(crate) async fn within<T>(limit: Duration, work: impl Future<Output = T>) -> Result<T> {
    tokio::time::timeout(limit, work).await.map_err(|_| unavailable("MySQL does not answer"))
}
