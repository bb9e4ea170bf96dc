//! Captures PostgreSQL's tables by `COPY` and logical replication. `docs/design/change-capture.md` has the reasons.

mod catalog;
mod changes;
mod chunks;
mod log;
mod login;
mod pgoutput;
mod position;
mod publication;
mod reader;
mod replication;
mod session;
mod slot;
mod snapshot;
#[cfg(test)]
mod tests;
mod versions;
mod visibility;

use crate::Postgres;
use keystead_connectors::change::{Capture, ChangeLog, ChangeReader};
use keystead_stream::engine::ExternalResource;
use keystead_stream::{Error, ErrorKind, Result};
use position::Position;
use session::Session;

/// A PostgreSQL database and how to capture its changes. All tables of one source share a replication slot.
#[derive(Clone, Debug)]
pub struct PostgresCdc {
    database: Postgres,
    slot: Option<String>,
    publication: Option<String>,
    snapshots: Snapshots,
    connections: usize,
    chunk_rows: u64,
    warn_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Snapshots {
    Never,
    Initial,
    WhenNeeded,
}

impl PostgresCdc {
    /// Reads each table's rows and then its changes, with a slot and a publication of its own. It does no I/O.
    pub fn new(database: Postgres) -> Self {
        PostgresCdc {
            database,
            slot: None,
            publication: None,
            snapshots: Snapshots::Initial,
            connections: 4,
            chunk_rows: 32_768,
            warn_bytes: 1 << 30,
        }
    }

    /// Names the slot, which must not exist at the first start.
    #[must_use]
    pub fn slot(self, name: impl Into<String>) -> Self {
        PostgresCdc { slot: Some(name.into()), ..self }
    }

    /// Uses this publication. It is created if it is missing, and never changed or dropped.
    #[must_use]
    pub fn publication(self, name: impl Into<String>) -> Self {
        PostgresCdc { publication: Some(name.into()), ..self }
    }

    /// Reads only the changes that are logged after the first start.
    #[must_use]
    pub fn changes_only(self) -> Self {
        PostgresCdc { snapshots: Snapshots::Never, ..self }
    }

    /// Reads all tables again if the slot has lost changes, instead of stopping.
    #[must_use]
    pub fn snapshot_when_needed(self) -> Self {
        PostgresCdc { snapshots: Snapshots::WhenNeeded, ..self }
    }

    /// Sets how many connections copy a table: 1 to 32, by default 4.
    #[must_use]
    pub fn snapshot_connections(self, connections: usize) -> Self {
        PostgresCdc { connections: connections.clamp(1, 32), ..self }
    }

    /// Sets how many rows one query of a snapshot reads, by default 32,768.
    #[must_use]
    pub fn chunk_rows(self, rows: u64) -> Self {
        PostgresCdc { chunk_rows: rows.clamp(1, 1 << 40), ..self }
    }

    /// Sets how much WAL the slot may hold back before `doctor` warns, by default 1 GiB.
    #[must_use]
    pub fn warn_at_bytes(self, warn_bytes: u64) -> Self {
        PostgresCdc { warn_bytes, ..self }
    }
}

impl ChangeLog for PostgresCdc {
    fn describe(&self) -> String {
        format!("changes of PostgreSQL at {}", self.database)
    }

    fn check(&self, capture: &Capture) -> Result<()> {
        let session = Session::open(&self.database)?;
        slot::check_server(&session)?;
        publication::check_table(&session, capture, self.publication.as_deref()).map(drop)
    }

    fn open(&self, captures: &[Capture], checkpoint: Option<&[u8]>) -> Result<Box<dyn ChangeReader>> {
        let position = checkpoint.map(Position::decode).transpose()?;
        Ok(Box::new(reader::Reader::open(self.clone(), captures, position)?))
    }
}

impl ExternalResource for PostgresCdc {
    fn release(&self, checkpoint: &[u8]) -> Result<()> {
        let position = Position::decode(checkpoint)?;
        let mut remedy =
            format!("unless another job uses it, run SELECT pg_drop_replication_slot('{}')", position.slot);
        if position.owns_publication {
            remedy += &format!(" and DROP PUBLICATION {}", position.publication);
        }
        let released = Session::open(&self.database).and_then(|session| slot::release(&session, &position));
        released.map_err(|error| error.with_remedy(remedy))
    }

    fn warning(&self, checkpoint: &[u8]) -> Result<Option<Error>> {
        slot::warning(&Session::open(&self.database)?, &Position::decode(checkpoint)?, self.warn_bytes)
    }
}

fn fatal(cause: impl Into<String>, remedy: impl Into<String>) -> Error {
    Error::new(ErrorKind::Fatal, cause).with_remedy(remedy)
}

fn unavailable(cause: impl Into<String>) -> Error {
    Error::new(ErrorKind::Unavailable, cause)
}

fn malformed() -> Error {
    fatal("PostgreSQL has sent a message that cannot be read", "connect to PostgreSQL itself, without a proxy")
}
