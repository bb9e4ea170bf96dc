//! Incremental checkpoints in synced files, with a database as an optional, disposable row cache.
//!
//! sled 0.34 cannot be made to survive a power loss: it syncs neither its blob files nor, on Linux, its main file's
//! metadata, and it deletes blobs and reuses segments on its own threads before their replacements are durable. So
//! nothing depends on sled's files across a restart.
//!
//! Each checkpoint is one immutable file, a *run*, of all rows or of those that changed. It counts from the rename
//! that follows its sync, so a crash leaves the old checkpoint or the new one. Runs are merged to bound their number
//! and size. Where values may leave RAM, the same rows also go into the cache, which serves single rows. The cache
//! starts empty and is filled as replicas are loaded.

mod files;
mod merge;
mod run;

use super::{ReplicaKey, Rows, StateBackend};
use crate::disk::Disk;
use bytes::Bytes;
use files::{RunFiles, RunWriter};
use keystead_base::error::{Code, Error, Result};
use merge::Change;
use run::{Metas, Span};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Checkpoints in synced files, optionally with a cache that serves single rows.
pub struct DurableBackend {
    name: &'static str,
    files: RunFiles,
    cache: Option<Box<dyn StateBackend>>,
    known: Mutex<BTreeMap<ReplicaKey, Known>>,
    /// Held while filling the cache for a replica that has not been loaded.
    filling: Mutex<()>,
}

/// What this process knows of a replica.
#[derive(Clone, Copy, Default)]
struct Known {
    /// The cache has the rows of the last checkpoint that was loaded or reported as written.
    cached: bool,
    /// A checkpoint failed, so files and cache may each hold parts of it that the other lacks.
    diverged: bool,
    /// The files may hold another state than the replica's, or are damaged: changes cannot build on them.
    wants_all: bool,
}

impl DurableBackend {
    /// Opens the files in a directory, creating it if needed. `name` is the backend's name in the configuration.
    /// Blocks.
    ///
    /// # Errors
    /// `DiskFull`, `DiskFailed`.
    pub fn open(name: &'static str, disk: Arc<dyn Disk>, dir: &Path) -> Result<Self> {
        let files = RunFiles::open(disk, dir)?;
        Ok(DurableBackend { name, files, cache: None, known: Mutex::default(), filling: Mutex::default() })
    }

    /// Serves single rows from `cache`, which must be empty and need not survive a crash.
    #[must_use]
    pub fn with_cache(self, cache: Box<dyn StateBackend>) -> Self {
        DurableBackend { cache: Some(cache), ..self }
    }

    /// Replaces a replica's checkpoint with the one in `source`, including how far its rows are ahead.
    pub(super) fn import(&self, key: ReplicaKey, source: &dyn StateBackend) -> Result<()> {
        self.files.write(key, Span { first: 0, last: self.files.next(key)? }, |mut writer| {
            let mut written = Ok(());
            let meta = source.load(key, &mut |row, value| {
                if written.is_ok() {
                    written = writer.push(&(row, Some(value)));
                }
            })?;
            written?;
            let meta = meta.ok_or_else(|| Error::internal("a listed replica has no checkpoint").at(key.to_string()))?;
            writer.commit(&Metas { meta, ahead: source.ahead(key)? })
        })?;
        self.files.compact(key)
    }

    fn all_known(&self) -> MutexGuard<'_, BTreeMap<ReplicaKey, Known>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn known(&self, key: ReplicaKey) -> Known {
        self.all_known().get(&key).copied().unwrap_or_default()
    }

    fn note(&self, key: ReplicaKey, change: impl FnOnce(&mut Known)) {
        change(self.all_known().entry(key).or_default());
    }

    fn note_in_step(&self, key: ReplicaKey) {
        self.note(key, |known| *known = Known { cached: true, diverged: false, wants_all: false });
    }

    /// Fills the cache for a replica that is used before it was loaded.
    fn fill_cache(&self, key: ReplicaKey) -> Result<()> {
        if self.cache.is_none() || self.known(key).cached {
            return Ok(());
        }
        let _one = self.filling.lock().unwrap_or_else(PoisonError::into_inner);
        if self.known(key).cached { Ok(()) } else { self.load(key, &mut |_, _| {}).map(drop) }
    }

    /// Writes rows to a run and to the cache in one pass.
    fn write(
        &self,
        key: ReplicaKey,
        writer: RunWriter<'_>,
        all: bool,
        rows: &mut dyn Iterator<Item = Result<Change>>,
        meta: &mut dyn FnMut() -> Bytes,
    ) -> Result<()> {
        let (mut writer, mut committed) = (Some(writer), false);
        // The run is committed as the rows end, so the cache replaces a state only after the files have.
        let mut step = || {
            let Some(mut open) = writer.take() else { return Ok(None) };
            if let Some(change) = rows.next().transpose()? {
                open.push(&change)?;
                writer = Some(open);
                return Ok(Some(change));
            }
            self.note(key, |known| known.wants_all |= all);
            open.commit(&Metas { meta: meta(), ahead: None })?;
            committed = true;
            Ok(None)
        };
        let mut written = std::iter::from_fn(|| step().transpose());
        match &self.cache {
            None => written.try_for_each(|change: Result<Change>| change.map(drop))?,
            Some(cache) if all => cache.checkpoint(key, Rows::All(&mut puts(written)), &mut Bytes::new)?,
            Some(cache) => cache.checkpoint(key, Rows::Changed(&mut written), &mut Bytes::new)?,
        }
        if committed {
            Ok(())
        } else {
            Err(Error::internal("the row cache did not consume all rows").at(key.to_string()))
        }
    }
}

/// The rows that are not deleted.
fn puts(changes: impl Iterator<Item = Result<Change>>) -> impl Iterator<Item = Result<(Bytes, Bytes)>> {
    changes.filter_map(|change| change.map(|(row, value)| Some((row, value?))).transpose())
}

impl StateBackend for DurableBackend {
    fn name(&self) -> &'static str {
        self.name
    }

    fn takes_changes(&self) -> bool {
        true
    }

    fn serves_rows(&self) -> bool {
        self.cache.is_some()
    }

    fn wants_all(&self, key: ReplicaKey) -> bool {
        self.known(key).wants_all
    }

    fn get_many(&self, key: ReplicaKey, rows: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        let uncached =
            || Error::internal("a backend without a row cache does not support single-row reads").at(key.to_string());
        let cache = self.cache.as_ref().ok_or_else(uncached)?;
        self.fill_cache(key)?;
        cache.get_many(key, rows)
    }

    fn load(&self, key: ReplicaKey, visit: &mut dyn FnMut(Bytes, Bytes)) -> Result<Option<Bytes>> {
        let (chain, known) = (self.files.chain(key)?, self.known(key));
        let outdated = self.cache.as_ref().filter(|_| !known.cached || known.diverged);
        if chain.is_empty() {
            outdated.map_or(Ok(()), |cache| cache.remove(key))?;
            self.note_in_step(key);
            return Ok(None);
        }
        let metas = self.files.read(key, &chain, |merged| {
            let mut rows = puts(&mut *merged).inspect(|row| {
                if let Ok((row, value)) = row {
                    visit(row.clone(), value.clone());
                }
            });
            match outdated {
                Some(cache) => cache.checkpoint(key, Rows::All(&mut rows), &mut Bytes::new)?,
                None => rows.try_for_each(|row| row.map(drop))?,
            }
            drop(rows);
            merged.metas()
        })?;
        self.note_in_step(key);
        Ok(Some(metas.meta))
    }

    fn ahead(&self, key: ReplicaKey) -> Result<Option<Bytes>> {
        let Some(newest) = self.files.chain(key)?.pop() else { return Ok(None) };
        if self.files.footer(key, newest)?.0.ahead_bytes == 0 {
            return Ok(None);
        }
        self.files.read(key, &[newest], |rows| {
            rows.try_for_each(|row| row.map(drop))?;
            Ok(rows.metas()?.ahead)
        })
    }

    fn checkpoint(&self, key: ReplicaKey, rows: Rows<'_>, meta: &mut dyn FnMut() -> Bytes) -> Result<()> {
        let all = matches!(rows, Rows::All(_));
        if !all {
            if self.wants_all(key) {
                return Err(Error::internal("changes were given where all rows are needed").at(key.to_string()));
            }
            self.fill_cache(key)?;
        }
        let next = self.files.next(key)?;
        self.note(key, |known| known.diverged = true);
        self.files.write(key, Span { first: if all { 0 } else { next }, last: next }, |writer| match rows {
            Rows::All(rows) => {
                let mut rows = rows.map(|row| row.map(|(row, value)| (row, Some(value))));
                self.write(key, writer, true, &mut rows, meta)
            }
            Rows::Changed(rows) => self.write(key, writer, false, rows, meta),
        })?;
        self.note_in_step(key);
        match self.files.compact(key) {
            // Returning an error would stop the replica, whose rows in RAM are the only intact local copy.
            Err(error) if error.code == Code::CorruptLog => {
                self.note(key, |known| known.wants_all = true);
                tracing::error!(%key, %error, "a checkpoint file is damaged; the next checkpoint writes all rows");
            }
            Err(error) => tracing::warn!(%key, %error, "checkpoint files were not merged; the next checkpoint retries"),
            Ok(()) => {}
        }
        Ok(())
    }

    fn remove(&self, key: ReplicaKey) -> Result<()> {
        self.note(key, |known| *known = Known { diverged: true, wants_all: true, ..*known });
        self.files.remove(key)?;
        self.cache.as_ref().map_or(Ok(()), |cache| cache.remove(key))?;
        self.all_known().remove(&key);
        Ok(())
    }

    fn replicas(&self) -> Result<Vec<ReplicaKey>> {
        self.files.replicas()
    }
}

#[cfg(test)]
mod tests;
