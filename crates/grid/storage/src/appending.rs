//! Sequential writes of large files that are not read soon: checkpoints and received snapshots.
//!
//! Their contents are already in RAM as rows, so the writes use direct I/O where possible. That takes a quarter of the
//! CPU time, and the log's small syncs do not wait behind dirty pages (`docs/design/storage.md`). Nothing is durable
//! before [`Appending::finish`].

use super::disk::DiskFile;
use super::reclaim::{self, Held};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
#[cfg(target_os = "linux")]
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Size of one direct write. The first chunk goes through the page cache, since most files are no larger.
const CHUNK: usize = 1 << 20;
/// Alignment of direct I/O, in the file and in RAM. No disk has larger blocks.
const ALIGNED: usize = 4096;

/// A file that is being written.
pub trait Appending {
    /// Appends bytes.
    ///
    /// # Errors
    /// Any I/O error; the file is then unusable.
    fn append(&mut self, bytes: &[u8]) -> io::Result<()>;

    /// Makes the whole file durable.
    ///
    /// # Errors
    /// Any I/O error; the file is then unusable.
    fn finish(&mut self) -> io::Result<()>;
}

/// Appends through any [`DiskFile`].
pub(super) struct Plain {
    pub(super) file: Box<dyn DiskFile>,
    pub(super) at: u64,
}

impl Appending for Plain {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, self.at)?;
        self.at += bytes.len() as u64;
        Ok(())
    }

    fn finish(&mut self) -> io::Result<()> {
        self.file.sync_data()
    }
}

/// Appends to a local file, with direct I/O where possible.
pub(super) struct DirectFile {
    path: PathBuf,
    file: Held,
    /// File length. A multiple of `CHUNK` from the first full chunk until the file is finished.
    at: u64,
    /// Direct I/O handle, opened for the second chunk; `None` if unsupported.
    direct: Option<File>,
    /// Holds one chunk at an address aligned to [`ALIGNED`]; `filled` bytes of it are in use.
    buffer: Vec<u8>,
    filled: usize,
}

/// Reopens a file for direct I/O.
#[cfg(target_os = "linux")]
fn open_direct(path: &Path) -> Option<File> {
    use rustix::fs::{AtFlags, OFlags, StatxFlags, statx};
    let file = OpenOptions::new().write(true).custom_flags(OFlags::DIRECT.bits() as i32).open(path).ok()?;
    // Some file systems accept the flag but still use the page cache; those report no alignment.
    let wants = statx(&file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN).ok()?;
    let fits = |alignment: u32| alignment > 0 && ALIGNED.is_multiple_of(alignment as usize);
    (fits(wants.stx_dio_mem_align) && fits(wants.stx_dio_offset_align)).then_some(file)
}

#[cfg(not(target_os = "linux"))]
fn open_direct(_path: &Path) -> Option<File> {
    None
}

impl DirectFile {
    /// Creates or truncates a file.
    ///
    /// # Errors
    /// Any I/O error.
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        let file = Held::open(OpenOptions::new().write(true).create(true).truncate(true), path)?;
        Ok(DirectFile { path: path.to_owned(), file, at: 0, direct: None, buffer: Vec::new(), filled: 0 })
    }

    fn piece(&self) -> &[u8] {
        let start = self.buffer.as_ptr().align_offset(ALIGNED);
        &self.buffer[start..start + self.filled]
    }

    /// Writes the buffered chunk, which is full.
    fn put(&mut self) -> io::Result<()> {
        let written = match &self.direct {
            Some(direct) => direct.write_all_at(self.piece(), self.at),
            None => Err(io::ErrorKind::InvalidInput.into()),
        };
        match written {
            // No direct I/O on this disk. Sync each chunk to limit the amount of dirty data.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                self.direct = None;
                self.file.file.write_all_at(self.piece(), self.at)?;
                self.file.file.sync_data()?;
            }
            written => written?,
        }
        self.at += self.filled as u64;
        self.filled = 0;
        Ok(())
    }
}

impl Appending for DirectFile {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        reclaim::note_written(bytes.len());
        let first = (CHUNK as u64).saturating_sub(self.at).min(bytes.len() as u64) as usize;
        let (first, mut rest) = bytes.split_at(first);
        self.file.file.write_all_at(first, self.at)?;
        self.at += first.len() as u64;
        while !rest.is_empty() {
            if self.buffer.is_empty() {
                self.direct = open_direct(&self.path);
                self.buffer = vec![0; CHUNK + ALIGNED];
            }
            let (now, later) = rest.split_at(rest.len().min(CHUNK - self.filled));
            let start = self.buffer.as_ptr().align_offset(ALIGNED) + self.filled;
            self.buffer[start..start + now.len()].copy_from_slice(now);
            (self.filled, rest) = (self.filled + now.len(), later);
            if self.filled == CHUNK {
                self.put()?;
            }
        }
        Ok(())
    }

    fn finish(&mut self) -> io::Result<()> {
        if self.filled > 0 {
            self.file.file.write_all_at(self.piece(), self.at)?;
            (self.at, self.filled) = (self.at + self.filled as u64, 0);
        }
        self.file.file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The file is complete with and without direct I/O, for any size of appends.
    #[test]
    fn a_file_has_what_was_appended() {
        let dir = tempfile::tempdir().expect("a directory");
        for (is_direct, length) in [(true, 10), (true, CHUNK), (true, 4 * CHUNK + 77), (false, 4 * CHUNK + 77)] {
            let path = dir.path().join("large");
            let all: Vec<u8> = (0..length as u64).map(|at| (at.wrapping_mul(0x9E37_79B9) >> 13) as u8).collect();
            let mut file = DirectFile::create(&path).expect("created");
            if !is_direct {
                file.path = dir.path().join("absent");
            }
            let (mut rest, mut next) = (&all[..], 1);
            while !rest.is_empty() {
                let (now, later) = rest.split_at(rest.len().min(next));
                file.append(now).expect("written");
                (rest, next) = (later, next * 3 + 1);
            }
            file.finish().expect("durable");
            assert!(std::fs::read(&path).expect("there") == all, "{length} bytes, direct: {is_direct}");
        }
    }
}
