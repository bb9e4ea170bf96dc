//! Large files that are written from their start to their end, and not read soon: checkpoints, and snapshots that were
//! received. Their bytes are in RAM already, as rows, so they go past the system's cache where they can: that takes a
//! quarter of the processor time, and whoever syncs little beside them, the log, does not wait for all that the cache has
//! not written yet (`docs/PERFORMANCE.md`).
//!
//! In: bytes, one after the other. Out: a file. Nothing is durable before [`Appending::finish`].

use super::disk::DiskFile;
use super::reclaim::{self, Held};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
#[cfg(target_os = "linux")]
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// So many bytes are written at once past the cache. The first go through it: most files have no more.
const PIECE: usize = 1 << 20;
/// What goes past the cache must begin at a multiple of this, in the file and in RAM; no disk has larger blocks.
const ALIGNED: usize = 4096;

/// A file that is being written.
pub trait Appending {
    /// Writes more bytes behind those that are there.
    ///
    /// # Errors
    /// What the disk says; the file is of no use then.
    fn append(&mut self, bytes: &[u8]) -> io::Result<()>;

    /// Makes all of it durable.
    ///
    /// # Errors
    /// What the disk says; the file is of no use then.
    fn finish(&mut self) -> io::Result<()>;
}

/// A file of any disk.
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

/// A file of the machine's disk.
pub(super) struct PastCache {
    path: PathBuf,
    file: Held,
    /// Bytes in the file. A multiple of a piece from the first piece on, until the end.
    at: u64,
    /// The same file past the cache, once there is a second piece; `None` where that cannot be.
    direct: Option<File>,
    /// Room for a piece at a multiple of [`ALIGNED`], and what is in it.
    room: Vec<u8>,
    filled: usize,
}

/// Opens a file again, past the cache.
#[cfg(target_os = "linux")]
fn open_direct(path: &Path) -> Option<File> {
    use rustix::fs::{AtFlags, OFlags, StatxFlags, statx};
    let file = OpenOptions::new().write(true).custom_flags(OFlags::DIRECT.bits() as i32).open(path).ok()?;
    // Some file systems take the flag, and write through the cache all the same: those name no alignment.
    let wants = statx(&file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN).ok()?;
    let fits = |alignment: u32| alignment > 0 && ALIGNED.is_multiple_of(alignment as usize);
    (fits(wants.stx_dio_mem_align) && fits(wants.stx_dio_offset_align)).then_some(file)
}

#[cfg(not(target_os = "linux"))]
fn open_direct(_path: &Path) -> Option<File> {
    None
}

impl PastCache {
    /// Creates a file, or empties it.
    ///
    /// # Errors
    /// What the disk says.
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        let file = Held::open(OpenOptions::new().write(true).create(true).truncate(true), path)?;
        Ok(PastCache { path: path.to_owned(), file, at: 0, direct: None, room: Vec::new(), filled: 0 })
    }

    fn piece(&self) -> &[u8] {
        let start = self.room.as_ptr().align_offset(ALIGNED);
        &self.room[start..start + self.filled]
    }

    /// Writes the piece in hand, which is full.
    fn put(&mut self) -> io::Result<()> {
        let written = match &self.direct {
            Some(direct) => direct.write_all_at(self.piece(), self.at),
            None => Err(io::ErrorKind::InvalidInput.into()),
        };
        match written {
            // This disk cannot do it. Little is to be unsynced at a time all the same.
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

impl Appending for PastCache {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        reclaim::note_written(bytes.len());
        let first = (PIECE as u64).saturating_sub(self.at).min(bytes.len() as u64) as usize;
        let (first, mut rest) = bytes.split_at(first);
        self.file.file.write_all_at(first, self.at)?;
        self.at += first.len() as u64;
        while !rest.is_empty() {
            if self.room.is_empty() {
                self.direct = open_direct(&self.path);
                self.room = vec![0; PIECE + ALIGNED];
            }
            let (now, later) = rest.split_at(rest.len().min(PIECE - self.filled));
            let start = self.room.as_ptr().align_offset(ALIGNED) + self.filled;
            self.room[start..start + now.len()].copy_from_slice(now);
            (self.filled, rest) = (self.filled + now.len(), later);
            if self.filled == PIECE {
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

    /// With and without a way past the cache: in either case, and whatever the sizes of what comes, the file has it all.
    #[test]
    fn a_file_has_what_was_appended() {
        let dir = tempfile::tempdir().expect("a directory");
        for (is_direct, length) in [(true, 10), (true, PIECE), (true, 4 * PIECE + 77), (false, 4 * PIECE + 77)] {
            let path = dir.path().join("large");
            let all: Vec<u8> = (0..length as u64).map(|at| (at.wrapping_mul(0x9E37_79B9) >> 13) as u8).collect();
            let mut file = PastCache::create(&path).expect("created");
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
