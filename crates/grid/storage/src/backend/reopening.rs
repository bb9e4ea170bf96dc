//! A wrapper that reopens a backend after a disk error.
//!
//! sled remembers its first I/O error: after a full disk it would fail every call until the process exits, even once
//! space is available. After a disk error, the next call therefore reopens the backend first. It then holds only
//! durable data, and the replica resubmits the rows of the failed checkpoint. The wrapper never hides an error and
//! never retries a write.

use super::{ReplicaKey, Rows, StateBackend};
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use parking_lot::RwLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// Opens the backend; blocks.
type Open = Box<dyn Fn() -> Result<Box<dyn StateBackend>> + Send + Sync>;

/// A backend that is opened again after it has failed.
pub struct ReopeningBackend {
    open: Open,
    name: &'static str,
    takes_changes: bool,
    serves_rows: bool,
    /// `None` if reopening failed.
    inner: RwLock<Option<Box<dyn StateBackend>>>,
    failed: AtomicBool,
}

impl ReopeningBackend {
    /// Opens the backend for the first time.
    ///
    /// # Errors
    /// Those of `open`.
    pub fn open(open: impl Fn() -> Result<Box<dyn StateBackend>> + Send + Sync + 'static) -> Result<Self> {
        let inner = open()?;
        let (name, takes_changes, serves_rows) = (inner.name(), inner.takes_changes(), inner.serves_rows());
        let (inner, failed) = (RwLock::new(Some(inner)), AtomicBool::new(false));
        Ok(ReopeningBackend { open: Box::new(open), name, takes_changes, serves_rows, inner, failed })
    }

    /// Calls the backend and records whether its disk failed.
    fn with_inner<T>(&self, operation: impl FnOnce(&dyn StateBackend) -> Result<T>) -> Result<T> {
        let inner = self.inner.read();
        let closed = || Error::new(Code::DiskFailed, format!("the {} database could not be opened again", self.name));
        let result = operation(inner.as_deref().ok_or_else(closed)?);
        if result.as_ref().is_err_and(|error| matches!(error.code, Code::DiskFull | Code::DiskFailed)) {
            self.failed.store(true, Ordering::SeqCst);
        }
        result
    }

    /// Reopens the backend if it has failed.
    fn recover(&self) -> Result<()> {
        if !self.failed.load(Ordering::SeqCst) {
            return Ok(());
        }
        let mut inner = self.inner.write();
        if !self.failed.load(Ordering::SeqCst) {
            return Ok(());
        }
        // The database releases its lock only when the last handle is dropped.
        *inner = None;
        *inner = Some((self.open)()?);
        self.failed.store(false, Ordering::SeqCst);
        tracing::info!(backend = self.name, "the state's database was opened again");
        Ok(())
    }
}

impl StateBackend for ReopeningBackend {
    fn name(&self) -> &'static str {
        self.name
    }

    fn takes_changes(&self) -> bool {
        self.takes_changes
    }

    fn serves_rows(&self) -> bool {
        self.serves_rows
    }

    fn get_many(&self, key: ReplicaKey, rows: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        self.recover()?;
        self.with_inner(|inner| inner.get_many(key, rows))
    }

    fn load(&self, key: ReplicaKey, visit: &mut dyn FnMut(Bytes, Bytes)) -> Result<Option<Bytes>> {
        self.recover()?;
        self.with_inner(|inner| inner.load(key, visit))
    }

    fn ahead(&self, key: ReplicaKey) -> Result<Option<Bytes>> {
        self.with_inner(|inner| inner.ahead(key))
    }

    fn checkpoint(&self, key: ReplicaKey, rows: Rows<'_>, meta: &mut dyn FnMut() -> Bytes) -> Result<()> {
        self.recover()?;
        self.with_inner(|inner| inner.checkpoint(key, rows, meta))
    }

    fn remove(&self, key: ReplicaKey) -> Result<()> {
        self.recover()?;
        self.with_inner(|inner| inner.remove(key))
    }

    fn replicas(&self) -> Result<Vec<ReplicaKey>> {
        self.with_inner(|inner| inner.replicas())
    }
}
