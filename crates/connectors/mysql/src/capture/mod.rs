//! Captures tables by queries and the binary log. `docs/design/change-capture.md` has the reasons.

mod definition;
mod effect;
mod follow;
mod page;
mod position;
mod reader;
mod server;
mod snapshot;
mod statements;
mod view;

use crate::MySql;
use crate::binlog::file_name;
use crate::errors::fatal;
use crate::session::Session;
use definition::Definition;
use keystead_connectors::change::{Capture, ChangeLog, ChangeReader};
use keystead_stream::engine::ExternalResource;
use keystead_stream::{Error, Result};
use position::Position;
use server::Server;

const READ_AGAIN: &str = "remove the cause, then start the job without state, or from a savepoint with \
    'debezium.snapshot.mode' = 'when_needed' (in Rust, MySqlCdc::snapshot_when_needed)";

/// A MySQL or MariaDB server and how to capture its changes, for [`FromCdc`](keystead_cdc::FromCdc). A table's schema
/// is its database. All tables of one source share a connection to the binlog.
#[derive(Clone, Debug)]
pub struct MySqlCdc {
    database: MySql,
    snapshots: Snapshots,
    connections: usize,
    chunk_rows: u64,
    ignores_cascades: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Snapshots {
    Never,
    Initial,
    WhenNeeded,
}

impl MySqlCdc {
    /// Reads each table's rows and then its changes. It does no I/O.
    pub fn new(database: MySql) -> Self {
        MySqlCdc {
            database,
            snapshots: Snapshots::Initial,
            connections: 4,
            chunk_rows: 32_768,
            ignores_cascades: false,
        }
    }

    /// Reads only the changes that are logged after the first start.
    #[must_use]
    pub fn changes_only(self) -> Self {
        MySqlCdc { snapshots: Snapshots::Never, ..self }
    }

    /// Reads tables again if the binlog lacks some of their changes, instead of stopping.
    #[must_use]
    pub fn snapshot_when_needed(self) -> Self {
        MySqlCdc { snapshots: Snapshots::WhenNeeded, ..self }
    }

    /// Sets how many connections copy a table: 1 to 32, by default 4.
    #[must_use]
    pub fn snapshot_connections(self, connections: usize) -> Self {
        MySqlCdc { connections: connections.clamp(1, 32), ..self }
    }

    /// Sets how many rows one query of a snapshot reads, by default 32,768.
    #[must_use]
    pub fn chunk_rows(self, rows: u64) -> Self {
        MySqlCdc { chunk_rows: rows.clamp(1, 1 << 40), ..self }
    }

    /// Accepts tables whose foreign keys cascade, and misses those changes unless the server logs them.
    #[must_use]
    pub fn ignore_cascades(self) -> Self {
        MySqlCdc { ignores_cascades: true, ..self }
    }
}

impl ChangeLog for MySqlCdc {
    fn describe(&self) -> String {
        format!("changes of MySQL at {}", self.database)
    }

    fn check(&self, capture: &Capture) -> Result<()> {
        let server = Server::open(self.clone())?;
        server.pool.run(|session| Definition::read(&server, session, capture))?;
        server.start().map(drop)
    }

    fn open(&self, captures: &[Capture], checkpoint: Option<&[u8]>) -> Result<Box<dyn ChangeReader>> {
        let position = checkpoint.map(Position::decode).transpose()?;
        Ok(Box::new(reader::Reader::open(Server::open(self.clone())?, captures, position)?))
    }
}

impl ExternalResource for MySqlCdc {
    /// The server keeps nothing for a reader.
    fn release(&self, _: &[u8]) -> Result<()> {
        Ok(())
    }

    fn warning(&self, checkpoint: &[u8]) -> Result<Option<Error>> {
        let position = Position::decode(checkpoint)?;
        let file = file_name(&position.base, position.place.file);
        let is_kept = Session::open(&self.database)?.rows("SHOW BINARY LOGS")?.iter().any(|row| row.text(0) == file);
        Ok((!is_kept).then(|| fatal(format!("the job's position is in {file}, which MySQL has purged"), READ_AGAIN)))
    }
}
