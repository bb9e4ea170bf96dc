//! The disk port. [`StdDisk`] is the local file system. The simulator's disk loses unsynced changes in a crash: data
//! without [`DiskFile::sync_data`], directory entries without [`Disk::sync_dir`].
//!
//! All calls block and run on dedicated threads (see `clock::Threads`).

use super::appending::{Appending, DirectFile, Plain};
use super::reclaim::{self, Held};
use keystead_base::failpoint;
use serde::{Deserialize, Serialize};
use std::fs::{DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

/// The modes of what a peer creates: only its own user has access.
const DIRECTORY_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;

/// Whether the error means a full disk, an exceeded quota or an exceeded file size limit.
pub fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
}

/// Removes a file or a directory tree, if it exists.
pub(crate) fn remove_all(path: &Path) -> io::Result<()> {
    match if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) } {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// For reading; it must exist.
    Read,
    /// For reading and writing; it must exist.
    ReadWrite,
    /// For reading and writing; created, must not exist.
    CreateNew,
    /// For reading and writing; created, or emptied if it exists.
    Truncate,
}

/// An open file.
pub trait DiskFile: Send + Sync {
    /// Reads exactly `buffer.len()` bytes at `offset`.
    ///
    /// # Errors
    /// `UnexpectedEof` past the end, or any other I/O error.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;

    /// Writes all bytes at `offset`, extending the file if needed. Not durable before a sync.
    ///
    /// # Errors
    /// Any I/O error.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Makes the file's bytes and length durable.
    ///
    /// # Errors
    /// Any I/O error; the state of the written data is then unknown.
    fn sync_data(&self) -> io::Result<()>;

    /// Length in bytes.
    ///
    /// # Errors
    /// Any I/O error.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file is empty.
    ///
    /// # Errors
    /// Any I/O error.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Truncates or zero-extends the file to this length. Not durable before a sync.
    ///
    /// # Errors
    /// Any I/O error.
    fn set_len(&self, length: u64) -> io::Result<()>;
}

/// Disk space, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSpace {
    /// Space available to this process.
    pub free: u64,
    /// Total capacity.
    pub total: u64,
}

/// An exclusive lock on a data directory; released on drop.
pub trait DirLock: Send + Sync {}

/// Files and directories.
pub trait Disk: Send + Sync + 'static {
    /// Creates a directory and its parents durably, so that files later synced inside it survive a crash.
    ///
    /// # Errors
    /// Any I/O error.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Closes a file or directory to all but its owner, if every user of the host has access to it. Access for only its
    /// group stays, because an operator has granted that.
    ///
    /// # Errors
    /// Any I/O error.
    fn make_private(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    /// The names in a directory, sorted.
    ///
    /// # Errors
    /// Any I/O error.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Opens a file.
    ///
    /// # Errors
    /// Any I/O error.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>>;

    /// Creates or truncates a large file that will be written sequentially.
    ///
    /// # Errors
    /// Any I/O error.
    fn create_large(&self, path: &Path) -> io::Result<Box<dyn Appending>> {
        Ok(Box::new(Plain { file: self.open(path, OpenMode::Truncate)?, at: 0 }))
    }

    /// Renames a file, replacing the target. Durable after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// Any I/O error.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file. Durable after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// Any I/O error.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes a directory's entries durable.
    ///
    /// # Errors
    /// Any I/O error.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Locks a directory for this process.
    ///
    /// # Errors
    /// `WouldBlock` when another process holds the lock; the inner error names that process if it is known.
    fn lock(&self, dir: &Path) -> io::Result<Box<dyn DirLock>>;

    /// The space on the disk that holds a directory; `None` if unknown.
    ///
    /// # Errors
    /// Any I/O error.
    fn room(&self, _dir: &Path) -> io::Result<Option<DiskSpace>> {
        Ok(None)
    }

    /// The delay to insert before the next write. A simulated disk never blocks and models latency this way; zero for a
    /// real disk.
    fn lag(&self) -> Duration {
        Duration::ZERO
    }

    /// Reads a whole file.
    ///
    /// # Errors
    /// `NotFound`, or any other I/O error.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let file = self.open(path, OpenMode::Read)?;
        let mut bytes = vec![0; file.len()? as usize];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    }

    /// Replaces a small file atomically: a crash leaves the old or the new version, and the new one once this has
    /// returned.
    ///
    /// # Errors
    /// Any I/O error.
    fn write_atomically(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let temporary = path.with_extension("tmp");
        let file = self.open(&temporary, OpenMode::Truncate)?;
        file.write_all_at(bytes, 0)?;
        file.sync_data()?;
        failpoint::reach("identity-before-rename");
        self.rename(&temporary, path)?;
        failpoint::reach("identity-before-sync-dir");
        self.sync_dir(path.parent().unwrap_or(Path::new(".")))
    }
}

/// The local file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct StdDisk;

impl DiskFile for Held {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        std::os::unix::fs::FileExt::read_exact_at(&self.file, buffer, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        reclaim::note_written(bytes.len());
        std::os::unix::fs::FileExt::write_all_at(&self.file, bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }
}

/// The error for a lock held by another process, with its pid if readable.
fn held_by(file: &mut File) -> io::Error {
    let mut text = String::new();
    let number = file.take(20).read_to_string(&mut text).ok().and_then(|_| text.trim().parse::<u32>().ok());
    match number {
        Some(number) => io::Error::new(io::ErrorKind::WouldBlock, format!("process {number}")),
        None => io::ErrorKind::WouldBlock.into(),
    }
}

struct StdLock(File);

impl DirLock for StdLock {}

impl Drop for StdLock {
    fn drop(&mut self) {
        // Closing is not enough: a child process that is being started still shares the descriptor.
        if let Err(error) = self.0.unlock() {
            tracing::debug!(%error, "could not unlock the data directory");
        }
    }
}

impl Disk for StdDisk {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        if dir.is_dir() {
            return Ok(());
        }
        // A relative path ends at the working directory, whose name is the empty path.
        let parent = dir.parent().map(|parent| if parent.as_os_str().is_empty() { Path::new(".") } else { parent });
        if let Some(parent) = parent {
            self.create_dir_all(parent)?;
        }
        DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(dir)?;
        parent.map_or(Ok(()), |parent| self.sync_dir(parent))
    }

    fn make_private(&self, path: &Path) -> io::Result<()> {
        let mode = std::fs::metadata(path)?.permissions().mode();
        if mode & 0o007 == 0 {
            return Ok(());
        }
        std::fs::set_permissions(path, Permissions::from_mode(mode & !0o077))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(dir)? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort();
        Ok(names)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>> {
        let mut options = OpenOptions::new();
        options.read(true).mode(FILE_MODE);
        match mode {
            OpenMode::Read => &mut options,
            OpenMode::ReadWrite => options.write(true),
            OpenMode::CreateNew => options.write(true).create_new(true),
            OpenMode::Truncate => options.write(true).create(true).truncate(true),
        };
        Ok(Box::new(Held::open(&options, path)?))
    }

    fn create_large(&self, path: &Path) -> io::Result<Box<dyn Appending>> {
        Ok(Box::new(DirectFile::create(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        reclaim::unlink_and_reclaim(to, || std::fs::rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        reclaim::unlink_and_reclaim(path, || std::fs::remove_file(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    fn room(&self, dir: &Path) -> io::Result<Option<DiskSpace>> {
        let system = rustix::fs::statvfs(dir)?;
        let bytes = |blocks: u64| blocks.saturating_mul(system.f_frsize);
        Ok(Some(DiskSpace { free: bytes(system.f_bavail), total: bytes(system.f_blocks) }))
    }

    fn lock(&self, dir: &Path) -> io::Result<Box<dyn DirLock>> {
        // The OS releases the lock when the process exits for any reason. The pid in the file is only for operators.
        let mut file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(dir.join("lock"))?;
        file.try_lock().map_err(|error| match error {
            std::fs::TryLockError::WouldBlock => held_by(&mut file),
            std::fs::TryLockError::Error(error) => error,
        })?;
        let noted = file.set_len(0).and_then(|()| file.write_all(std::process::id().to_string().as_bytes()));
        if let Err(error) = noted {
            tracing::debug!(%error, "could not write the pid to the lock file");
        }
        Ok(Box::new(StdLock(file)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_ends_although_its_descriptor_was_inherited() {
        let dir = tempfile::tempdir().unwrap();
        let file = File::create(dir.path().join("lock")).unwrap();
        file.try_lock().unwrap();
        let _inherited = file.try_clone().unwrap();
        drop(StdLock(file));
        assert!(StdDisk.lock(dir.path()).is_ok());
    }
}
