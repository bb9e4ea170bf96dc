//! Gathers the batches of a peer's shards, so that they share files and snapshots and do not race each other.

use crate::commit::{Batch, Session, is_written};
use crate::definition::example;
use crate::layout::Layout;
use crate::{IcebergTable, RowChange, catalog, data_files, manifests, unsupported};
use iceberg::spec::TableMetadata;
use keystead_stream::engine::contain;
use keystead_stream::{BatchId, Error, ErrorKind, Result};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Shards close their batches at nearly the same time. The first waits this long for the others.
const GATHER: Duration = Duration::from_millis(50);
const MAX_BATCHES_PER_COMMIT: usize = 16;

/// Writes batches to an Iceberg table, each once. Every method but `new` blocks.
pub struct IcebergWriter {
    table: IcebergTable,
    /// One for each thread in `publish`.
    waiting: Mutex<VecDeque<Arc<Batch>>>,
    session: Mutex<Option<Session>>,
    has_seen_table: AtomicBool,
}

impl IcebergWriter {
    /// How long a shard gathers rows by default. Each commit costs a snapshot and several files.
    pub const USUAL_INTERVAL: Duration = Duration::from_secs(60);

    /// Nothing is sent yet.
    pub fn new(table: IcebergTable) -> Self {
        IcebergWriter { table, waiting: Mutex::default(), session: Mutex::default(), has_seen_table: false.into() }
    }

    /// Creates the table if it is missing and has columns, and checks its columns, key and locations.
    pub fn check(&self) -> Result<()> {
        self.with(&mut self.session.lock(), |session| {
            let table = self.load(session, true)?;
            let layout = Layout::of(&table, &self.table.key)?;
            session.warehouse.open(&data_files::folder(&table))?;
            session.warehouse.open(&manifests::folder(&table)?)?;
            manifests::current(&session.warehouse, &table, &layout)?;
            match layout.fit(&RowChange::Write(example(&self.table.columns))) {
                Err(error) if !error.is_about_one_event() && !self.table.columns.is_empty() => Err(error),
                _ => Ok(()),
            }
        })
    }

    /// Commits a batch, unless the table has it or a later one of its shard.
    pub fn publish(&self, id: &BatchId, changes: Vec<RowChange>) -> Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        let batch = Arc::new(Batch { id: id.clone(), changes, outcome: OnceLock::new() });
        self.waiting.lock().push_back(batch.clone());
        loop {
            // Another thread may commit the batch, and a third then keep the session.
            let session = self.session.try_lock_for(GATHER);
            if let Some(outcome) = batch.outcome.get() {
                return outcome.clone().map_err(|error| self.located(error));
            }
            let Some(mut session) = session else { continue };
            std::thread::sleep(GATHER);
            let batches: Vec<_> =
                std::iter::from_fn(|| self.waiting.lock().pop_front()).take(MAX_BATCHES_PER_COMMIT).collect();
            let outcome = self.with(&mut session, |session| {
                let table = self.load(session, batches.iter().all(|it| it.id.number == 0))?;
                session.commit(table, &batches)
            });
            batches.iter().for_each(|batch| drop(batch.outcome.set(outcome.clone())));
        }
    }

    /// The changes with a value that its column cannot hold. See `Sink::find_refused`.
    pub fn find_refused(&self, id: &BatchId, changes: &[RowChange]) -> Result<Vec<(usize, Error)>> {
        self.with(&mut self.session.lock(), |session| {
            let table = self.load(session, false)?;
            if is_written(&table, id)? {
                return Ok(Vec::new());
            }
            let layout = Layout::of(&table, &self.table.key)?;
            let errors = changes.iter().enumerate().filter_map(|(at, change)| Some((at, layout.fit(change).err()?)));
            errors.map(|(at, error)| if error.is_about_one_event() { Ok((at, error)) } else { Err(error) }).collect()
        })
    }

    /// A table that vanishes has taken rows with it, which must not go unnoticed. So it is created only at the start.
    fn load(&self, session: &mut Session, is_first: bool) -> Result<TableMetadata> {
        let table = session.load(is_first && !self.has_seen_table.load(Relaxed))?;
        self.has_seen_table.store(true, Relaxed);
        Ok(table)
    }

    /// After an error the next call starts a new session, since the catalogue's settings may have changed.
    fn with<T>(&self, kept: &mut Option<Session>, work: impl FnOnce(&mut Session) -> Result<T>) -> Result<T> {
        // Other threads wait for the outcome, so a panic in a library must become one.
        let outcome = contain(|| {
            let mut session = kept.take().map_or_else(|| Session::open(&self.table), Ok)?;
            work(&mut session).inspect(|_| *kept = Some(session))
        });
        outcome
            .map_err(|error| self.located(if error.kind() == ErrorKind::Panicked { unsupported(error) } else { error }))
    }

    fn located(&self, error: Error) -> Error {
        if error.location().is_empty() { error.at(self.to_string()) } else { error }
    }
}

impl fmt::Display for IcebergWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let IcebergTable { catalog, namespace, name, .. } = &self.table;
        write!(f, "Iceberg table {namespace}.{name}")?;
        catalog.get("warehouse").iter().flat_map(|it| it.split('?').next()).try_for_each(|it| write!(f, " of {it}"))?;
        catalog::url(&catalog.uri).map_or(Ok(()), |url| write!(f, " at {url}"))
    }
}
