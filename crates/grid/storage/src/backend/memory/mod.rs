//! The backend for grids that hold everything in RAM: each checkpoint is a snapshot file.
//!
//! All rows of a replica, in key order, and the meta are written to a temporary file, which is synced and renamed to
//! `snap-<group>-<replica>`; then the directory is synced. A crash therefore leaves the complete old or new file. The
//! backend never updates a file in place and never skips a damaged block. Memory use is one block plus the disk's write
//! buffer, independent of the state's size.

pub(super) mod format;

use super::{Received, ReplicaKey, Rows, StateBackend, io_error};
use crate::appending::Appending;
use crate::disk::{Disk, OpenMode};
use bytes::Bytes;
use format::{SnapshotReader, SnapshotWriter};
use keystead_base::error::{Error, Result};
use keystead_base::failpoint;
use keystead_base::types::GroupId;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

const PREFIX: &str = "snap-";
const TEMPORARY: &str = ".tmp";

/// Checkpoints as snapshot files on the [`Disk`] port.
pub struct MemoryBackend {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
}

fn parse_name(name: &str) -> Option<ReplicaKey> {
    let (group, replica) = name.strip_prefix(PREFIX)?.split_once('-')?;
    let key = ReplicaKey { group: GroupId(group.parse().ok()?), replica: replica.parse().ok()? };
    // Only the canonical spelling: "snap-01-2" is not ours.
    (format!("{PREFIX}{key}") == name).then_some(key)
}

impl MemoryBackend {
    /// Opens the backend in a directory, creating it if needed, and removes leftovers of interrupted checkpoints.
    ///
    /// # Errors
    /// `DiskFull`, `DiskFailed`.
    pub fn open(disk: Arc<dyn Disk>, dir: impl Into<PathBuf>) -> Result<Self> {
        let backend = MemoryBackend { disk, dir: dir.into() };
        let fail = |error| io_error("the checkpoint directory cannot be opened", &backend.dir, &error);
        backend.disk.create_dir_all(&backend.dir).map_err(fail)?;
        for name in backend.disk.list(&backend.dir).map_err(fail)? {
            if name.strip_suffix(TEMPORARY).and_then(parse_name).is_some() {
                backend.disk.remove(&backend.dir.join(name)).map_err(fail)?;
            }
        }
        // A killed process may have renamed a file without syncing, and log purges are about to rely on that file.
        backend.disk.sync_dir(&backend.dir).map_err(fail)?;
        Ok(backend)
    }

    /// The snapshot file of a replica.
    pub fn path(&self, key: ReplicaKey) -> PathBuf {
        self.dir.join(format!("{PREFIX}{key}"))
    }

    fn failed(&self, key: ReplicaKey, error: &io::Error) -> Error {
        io_error("a snapshot file cannot be written", &self.path(key), error)
    }

    /// Replaces a replica's file; `fill` writes the rows.
    fn replace(
        &self,
        key: ReplicaKey,
        fill: &mut dyn FnMut(&mut SnapshotWriter<'_>) -> Result<()>,
        meta: &mut dyn FnMut() -> Bytes,
    ) -> Result<()> {
        let fail = |error: io::Error| self.failed(key, &error);
        let temporary = self.dir.join(format!("{PREFIX}{key}{TEMPORARY}"));
        let mut file = self.disk.create_large(&temporary).map_err(fail)?;
        let mut write = |file: &mut dyn Appending| {
            let mut writer = SnapshotWriter::begin(file, key).map_err(fail)?;
            fill(&mut writer)?;
            failpoint::reach("file-before-trailer");
            failpoint::disk("state-room").map_err(fail)?;
            writer.finish(&meta()).map_err(fail)
        };
        if let Err(error) = write(file.as_mut()).and_then(|()| file.finish().map_err(fail)) {
            // Free the space in case the disk is full. If this fails too, the next open removes the file.
            drop(file);
            drop(self.disk.remove(&temporary));
            return Err(error);
        }
        drop(file);
        failpoint::reach("file-before-rename");
        self.disk.rename(&temporary, &self.path(key)).map_err(fail)?;
        failpoint::reach("file-before-sync-dir");
        self.disk.sync_dir(&self.dir).map_err(fail)
    }
}

impl StateBackend for MemoryBackend {
    fn name(&self) -> &'static str {
        "memory"
    }

    fn takes_changes(&self) -> bool {
        false
    }

    fn load(&self, key: ReplicaKey, visit: &mut dyn FnMut(Bytes, Bytes)) -> Result<Option<Bytes>> {
        let path = self.path(key);
        let file = match self.disk.open(&path, OpenMode::Read) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(io_error("a snapshot file cannot be opened", &path, &error)),
        };
        let mut reader = SnapshotReader::begin(file.as_ref(), &path, key)?;
        while let Some(rows) = reader.next_rows()? {
            for (row_key, value) in rows {
                visit(row_key, value);
            }
        }
        reader.finish().map(Some)
    }

    fn checkpoint(&self, key: ReplicaKey, rows: Rows<'_>, meta: &mut dyn FnMut() -> Bytes) -> Result<()> {
        let Rows::All(rows) = rows else {
            return Err(Error::internal("the memory backend was given changes instead of all rows").at(key.to_string()));
        };
        let mut fill = |writer: &mut SnapshotWriter<'_>| {
            for row in &mut *rows {
                let (row_key, value) = row?;
                writer.row(&row_key, &value).map_err(|error| self.failed(key, &error))?;
            }
            Ok(())
        };
        self.replace(key, &mut fill, meta)
    }

    fn install(&self, key: ReplicaKey, rows: Received<'_>, meta: &mut dyn FnMut() -> Bytes) -> Result<()> {
        let mut fill = |writer: &mut SnapshotWriter<'_>| {
            for rows in &mut *rows {
                writer.packed(&rows?).map_err(|error| self.failed(key, &error))?;
            }
            Ok(())
        };
        self.replace(key, &mut fill, meta)
    }

    fn remove(&self, key: ReplicaKey) -> Result<()> {
        let path = self.path(key);
        let fail = |error: io::Error| io_error("a snapshot file cannot be removed", &path, &error);
        match self.disk.remove(&path) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(fail(error)),
        }
        self.disk.sync_dir(&self.dir).map_err(fail)
    }

    fn replicas(&self) -> Result<Vec<ReplicaKey>> {
        let names = self
            .disk
            .list(&self.dir)
            .map_err(|error| io_error("the checkpoint directory cannot be read", &self.dir, &error))?;
        let mut keys: Vec<_> = names.iter().filter_map(|name| parse_name(name)).collect();
        keys.sort_unstable();
        Ok(keys)
    }
}

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;
