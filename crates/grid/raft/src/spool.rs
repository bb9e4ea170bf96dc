//! Buffers the chunks of a received snapshot until it is installed. Numbered chunks arrive in any order and are read
//! back in order once all are present. Chunks that do not fit in RAM go to a non-durable file, which is read once,
//! verified by checksum and removed. [`super::network::Receptions`] decides which chunks to accept.

use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::failpoint;
use keystead_storage::disk::{Disk, DiskFile, OpenMode};
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Directory for snapshot chunks that do not fit in RAM.
#[derive(Clone)]
pub struct SpoolDir {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
}

fn failed(path: &Path, error: &io::Error) -> Error {
    let code = match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Code::DiskFull,
        _ => Code::DiskFailed,
    };
    Error::new(code, format!("cannot store an incoming snapshot: {error}")).at(path.display().to_string())
}

impl SpoolDir {
    /// Opens the directory and removes files left by an earlier process. Blocks.
    ///
    /// # Errors
    /// `DiskFull`, `DiskFailed`.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path) -> Result<Self> {
        let fail = |error| failed(dir, &error);
        disk.create_dir_all(dir).map_err(fail)?;
        for name in disk.list(dir).map_err(fail)? {
            disk.remove(&dir.join(name)).map_err(fail)?;
        }
        Ok(SpoolDir { disk, dir: dir.to_owned() })
    }

    /// A new file of this name. Blocks.
    fn create(&self, name: &str) -> Result<Arc<SpoolFile>> {
        let path = self.dir.join(name);
        let file = self.disk.open(&path, OpenMode::Truncate).map_err(|error| failed(&path, &error))?;
        Ok(Arc::new(SpoolFile { disk: self.disk.clone(), path, file, end: AtomicU64::new(0) }))
    }
}

/// A file of chunks, removed when its last handle is dropped.
pub(super) struct SpoolFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    file: Box<dyn DiskFile>,
    /// End of the space allocated so far.
    end: AtomicU64,
}

impl SpoolFile {
    /// Appends a chunk. Blocks; may be called concurrently.
    fn append(&self, piece: &[u8], crc: u32) -> Result<ChunkLocation> {
        let offset = self.end.fetch_add(piece.len() as u64, Relaxed);
        let written = failpoint::disk("state-room").and_then(|()| self.file.write_all_at(piece, offset));
        written.map_err(|error| failed(&self.path, &error))?;
        Ok(ChunkLocation { offset, length: piece.len() as u32, crc })
    }

    fn read(&self, spot: &ChunkLocation) -> Result<Bytes> {
        let mut piece = vec![0; spot.length as usize];
        self.file.read_exact_at(&mut piece, spot.offset).map_err(|error| failed(&self.path, &error))?;
        if crc32fast::hash(&piece) != spot.crc {
            return Err(Error::new(Code::CorruptRow, "a chunk of a received snapshot is damaged")
                .at(self.path.display().to_string()));
        }
        Ok(piece.into())
    }
}

impl Drop for SpoolFile {
    fn drop(&mut self) {
        // Leftover files are removed at the next start.
        if let Err(error) = self.disk.remove(&self.path) {
            tracing::debug!(path = %self.path.display(), %error, "a received snapshot's file could not be removed");
        }
    }
}

/// The spool file of one incoming snapshot, created on the first write.
#[derive(Clone, Default)]
pub(super) struct Spool(Arc<Mutex<Option<Arc<SpoolFile>>>>);

impl Spool {
    /// Writes a chunk, creating the file under `name` if necessary. Blocks.
    pub(super) fn write(&self, dir: &SpoolDir, name: &str, piece: &[u8], crc: u32) -> Result<Stored> {
        let file = {
            let mut file = self.0.lock();
            match &*file {
                Some(file) => file.clone(),
                None => file.insert(dir.create(name)?).clone(),
            }
        };
        let spot = file.append(piece, crc)?;
        Ok(Stored { file, spot })
    }
}

/// Location of a chunk in the file.
struct ChunkLocation {
    offset: u64,
    length: u32,
    crc: u32,
}

/// A chunk that has been written.
pub(super) struct Stored {
    file: Arc<SpoolFile>,
    spot: ChunkLocation,
}

enum Piece {
    /// Not yet received, or still being written.
    Missing,
    Held(Bytes),
    Stored(Stored),
}

impl Piece {
    fn read(&self) -> Result<Bytes> {
        match self {
            Piece::Held(piece) => Ok(piece.clone()),
            Piece::Stored(piece) => piece.file.read(&piece.spot),
            Piece::Missing => Err(Error::internal("a snapshot with a missing chunk was treated as complete")),
        }
    }
}

/// The chunks of a snapshot, in order.
#[derive(Default)]
pub struct SnapshotChunks {
    pieces: Vec<Piece>,
    /// All chunks before this index are present.
    complete: usize,
    held_bytes: usize,
    stored_bytes: u64,
}

impl SnapshotChunks {
    /// Number of chunks, including any missing before the last.
    pub fn len(&self) -> usize {
        self.pieces.len()
    }

    /// Whether there are no chunks.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Index of the first missing chunk.
    pub(super) fn complete(&self) -> usize {
        self.complete
    }

    /// Whether a chunk is present.
    pub(super) fn has(&self, number: usize) -> bool {
        !matches!(self.pieces.get(number), None | Some(Piece::Missing))
    }

    /// Bytes in RAM.
    pub(super) fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// Bytes in the file.
    pub(super) fn stored_bytes(&self) -> u64 {
        self.stored_bytes
    }

    /// Total bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.held_bytes as u64 + self.stored_bytes
    }

    /// Keeps a chunk in RAM.
    pub(super) fn hold(&mut self, number: usize, piece: Bytes) {
        if !self.has(number) {
            self.held_bytes += piece.len();
            self.set(number, Piece::Held(piece));
        }
    }

    /// Records a chunk that was written to the file.
    pub(super) fn store(&mut self, number: usize, piece: Stored) {
        if !self.has(number) {
            self.stored_bytes += u64::from(piece.spot.length);
            self.set(number, Piece::Stored(piece));
        }
    }

    fn set(&mut self, number: usize, piece: Piece) {
        while self.pieces.len() <= number {
            self.pieces.push(Piece::Missing);
        }
        self.pieces[number] = piece;
        while self.has(self.complete) {
            self.complete += 1;
        }
    }

    /// Returns a chunk, or `None` past the last. Blocks if it is in the file.
    ///
    /// # Errors
    /// `CorruptRow` on a checksum mismatch, or a disk error.
    pub fn get(&self, number: usize) -> Result<Option<Bytes>> {
        self.pieces.get(number).map(Piece::read).transpose()
    }

    /// Iterates over the chunks in order; each frees its memory when dropped. Blocks.
    pub fn in_order(self) -> impl Iterator<Item = Result<Bytes>> {
        self.pieces.into_iter().map(|piece| piece.read())
    }
}

impl From<Vec<Bytes>> for SnapshotChunks {
    fn from(held: Vec<Bytes>) -> Self {
        let mut pieces = SnapshotChunks::default();
        held.into_iter().enumerate().for_each(|(number, piece)| pieces.hold(number, piece));
        pieces
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_storage::disk::StdDisk;

    #[test]
    fn pieces_come_back_in_order_damage_is_found_and_the_file_goes() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("incoming");
        let dir = SpoolDir::open(Arc::new(StdDisk), &path).expect("opens");
        let (mut pieces, spool) = (SnapshotChunks::default(), Spool::default());
        let store = |pieces: &mut SnapshotChunks, number, piece: &[u8]| {
            pieces.store(number, spool.write(&dir, "3", piece, crc32fast::hash(piece)).expect("written"));
        };
        store(&mut pieces, 3, b"fourth");
        pieces.hold(0, Bytes::from_static(b"first"));
        assert_eq!((pieces.complete(), pieces.len()), (1, 4));
        assert!(pieces.get(1).is_err(), "it has not come");
        store(&mut pieces, 1, b"second");
        store(&mut pieces, 1, b"second again");
        store(&mut pieces, 2, b"");
        assert_eq!((pieces.complete(), pieces.stored_bytes()), (4, 12));
        let all: Vec<Bytes> = (0..4).filter_map(|number| pieces.get(number).expect("whole")).collect();
        assert_eq!(all, ["first", "second", "", "fourth"]);
        assert_eq!(pieces.get(4), Ok(None));
        let file = std::fs::OpenOptions::new().write(true).open(path.join("3")).expect("there");
        std::os::unix::fs::FileExt::write_all_at(&file, b"F", 0).expect("written");
        assert_eq!(pieces.get(3).expect_err("damaged").code, Code::CorruptRow);
        drop((pieces, spool));
        assert!(!path.join("3").exists());
        std::fs::write(path.join("left"), b"over").expect("written");
        SpoolDir::open(Arc::new(StdDisk), &path).expect("opens");
        assert!(!path.join("left").exists());
    }
}
