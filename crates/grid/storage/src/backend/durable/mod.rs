//! Incremental checkpoints in synced files, with a database as an optional, disposable index.
//!
//! sled 0.34 cannot be made to survive a power loss: it syncs neither its blob files nor, on Linux, its main file's
//! metadata, and it deletes blobs and reuses segments on its own threads before their replacements are durable. So
//! nothing depends on sled's files across a restart.
//!
//! Each checkpoint is one immutable file, a *run*, of all rows or of those that changed. It counts from the rename
//! that follows its sync, so a crash leaves the old checkpoint or the new one. Runs are merged to bound their number
//! and size. Where values may leave RAM, single rows are read from the runs, and the database says where they are. It
//! starts empty and is filled as replicas are loaded.

mod block;
mod files;
mod index;
mod merge;
mod run;

use super::{ReplicaKey, Rows, StateBackend};
use crate::disk::Disk;
use bytes::Bytes;
use files::RunFiles;
use index::RunIndex;
use keystead_base::error::{Code, Error, Result};
use parking_lot::Mutex;
use run::{Metas, Span};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

/// Checkpoints in synced files, optionally with an index that finds single rows.
pub struct DurableBackend {
    name: &'static str,
    files: RunFiles,
    index: Option<RunIndex>,
    /// The replicas whose files may hold another state than theirs, or are damaged: changes cannot build on them.
    wanting_all: Mutex<BTreeSet<ReplicaKey>>,
}

impl DurableBackend {
    /// Opens the files in a directory, creating it if needed. `name` is the backend's name in the configuration.
    /// Blocks.
    ///
    /// # Errors
    /// `DiskFull`, `DiskFailed`.
    pub fn open(name: &'static str, disk: Arc<dyn Disk>, dir: &Path) -> Result<Self> {
        let files = RunFiles::open(disk, dir)?;
        Ok(DurableBackend { name, files, index: None, wanting_all: Mutex::default() })
    }

    /// Serves single rows through an index in `cache`, which must be empty and need not survive a crash.
    #[must_use]
    pub fn with_cache(self, cache: Box<dyn StateBackend>) -> Self {
        DurableBackend { index: Some(RunIndex::new(cache)), ..self }
    }

    /// Replaces a replica's checkpoint with the one in `source`, including how far its rows are ahead.
    pub(crate) fn import(&self, key: ReplicaKey, source: &dyn StateBackend) -> Result<()> {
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
        self.update_index(key)?;
        self.compact(key)
    }

    fn update_index(&self, key: ReplicaKey) -> Result<()> {
        self.index.as_ref().map_or(Ok(()), |index| index.update(&self.files, key))
    }

    /// Merges runs if that is due, and removes the superseded ones. To be called after a successful commit, whose sync
    /// made every name in the directory durable, and once the index serves that commit.
    fn compact(&self, key: ReplicaKey) -> Result<()> {
        self.files.remove_superseded(key)?;
        if let Some(merged) = self.files.merge(key)? {
            // Its inputs are still served, and a second copy of them could keep the disk full.
            self.update_index(key).inspect_err(|_| drop(self.files.remove_run(key, merged)))?;
            self.files.remove_superseded(key)?;
        }
        Ok(())
    }
}

impl StateBackend for DurableBackend {
    fn name(&self) -> &'static str {
        self.name
    }

    fn takes_changes(&self) -> bool {
        true
    }

    fn serves_rows(&self) -> bool {
        self.index.is_some()
    }

    fn wants_all(&self, key: ReplicaKey) -> bool {
        self.wanting_all.lock().contains(&key)
    }

    fn get_many(&self, key: ReplicaKey, rows: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        let unindexed =
            || Error::internal("a backend without an index does not support single-row reads").at(key.to_string());
        self.index.as_ref().ok_or_else(unindexed)?.get_many(&self.files, key, rows)
    }

    fn load(&self, key: ReplicaKey, visit: &mut dyn FnMut(Bytes, Bytes)) -> Result<Option<Bytes>> {
        let chain = self.files.chain(key)?;
        let read = || {
            self.files.read(key, &chain, |merged| {
                for change in &mut *merged {
                    if let (row, Some(value)) = change? {
                        visit(row, value);
                    }
                }
                Ok(merged.metas()?.meta)
            })
        };
        let meta = (!chain.is_empty()).then(read).transpose()?;
        self.update_index(key)?;
        self.wanting_all.lock().remove(&key);
        Ok(meta)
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
        if !all && self.wants_all(key) {
            return Err(Error::internal("changes were given where all rows are needed").at(key.to_string()));
        }
        // If a served file has vanished, a new one under its name would pass for indexed.
        let next = self.files.next(key)?.max(self.index.as_ref().map_or(0, |index| index.next(key)));
        let span = Span { first: if all { 0 } else { next }, last: next };
        self.files.write(key, span, |mut writer| {
            match rows {
                Rows::All(rows) => {
                    for row in rows {
                        writer.push(&row.map(|(row, value)| (row, Some(value)))?)?;
                    }
                    // After a failure from here on, the files may hold a snapshot that the replica did not install.
                    self.wanting_all.lock().insert(key);
                }
                Rows::Changed(changes) => {
                    for change in changes {
                        writer.push(&change?)?;
                    }
                }
            }
            writer.commit(&Metas { meta: meta(), ahead: None })
        })?;
        self.update_index(key).inspect_err(|error| {
            // Otherwise each retry would add a file, on a disk that is probably full.
            drop(self.files.remove_run(key, span));
            if error.code == Code::CorruptLog {
                self.wanting_all.lock().insert(key);
            }
        })?;
        self.wanting_all.lock().remove(&key);
        match self.compact(key) {
            // Returning an error would stop the replica, whose rows in RAM may be the only intact local copy. If a
            // damaged row has left RAM, the next checkpoint fails and does stop it.
            Err(error) if error.code == Code::CorruptLog => {
                self.wanting_all.lock().insert(key);
                tracing::error!(%key, %error, "a checkpoint file is damaged; the next checkpoint writes all rows");
            }
            Err(error) => tracing::warn!(%key, %error, "checkpoint files were not merged; the next checkpoint retries"),
            Ok(()) => {}
        }
        Ok(())
    }

    fn remove(&self, key: ReplicaKey) -> Result<()> {
        self.wanting_all.lock().insert(key);
        self.files.remove(key)?;
        self.index.as_ref().map_or(Ok(()), |index| index.remove(key))?;
        self.wanting_all.lock().remove(&key);
        Ok(())
    }

    fn replicas(&self) -> Result<Vec<ReplicaKey>> {
        self.files.replicas()
    }
}

#[cfg(test)]
mod tests;
