//! The log's segment files: names, handles and lengths. Writes, syncs, creates and removes segments for the log thread;
//! contains no policy and does not parse records.

use super::format::{Position, SEGMENT_HEADER};
use crate::disk::{Disk, DiskFile, OpenMode};
use keystead_base::error::{Code, Error};
use keystead_base::failpoint;
use keystead_base::planted::{Bug, planted};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const SUFFIX: &str = ".log";
/// From this average batch size on, preallocation costs more than it saves, since it doubles the bytes written.
const LARGE_BATCH: u64 = 32 << 10;
/// Zeros are written in pieces of this size. Linux sizes a page-cache folio by the write that creates it, and ext4
/// walks all blocks of a folio at every later write and sync.
static ZEROS: [u8; 64 << 10] = [0; 64 << 10];

/// The file name of a segment; names sort as the segments do.
pub(super) fn segment_name(sequence: u64) -> String {
    format!("{sequence:016x}{SUFFIX}")
}

/// The sequence in a segment's file name.
pub(super) fn segment_sequence(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(SUFFIX)?;
    (digits.len() == 16).then(|| u64::from_str_radix(digits, 16).ok()).flatten()
}

/// Converts an I/O error into an [`Error`].
pub(super) fn disk_error(what: &str, path: &Path, error: &io::Error) -> Error {
    let code = if is_full(error) { Code::DiskFull } else { Code::DiskFailed };
    Error::new(code, format!("{what}: {error}")).at(path.display().to_string())
}

/// Whether the disk is full or a quota is exceeded.
pub(super) fn is_full(error: &io::Error) -> bool {
    crate::disk::is_full(error)
}

/// Why a write did not happen.
#[derive(Debug)]
pub(super) enum WriteError {
    /// The disk is full; the files are unchanged.
    Full(io::Error),
    /// The state of the disk is unknown.
    Failed(io::Error),
}

/// Open segment handles for readers.
#[derive(Default)]
pub(super) struct Files(Mutex<BTreeMap<u64, Arc<dyn DiskFile>>>);

impl Files {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<dyn DiskFile>>> {
        self.0.lock()
    }

    /// The file of a segment.
    pub(super) fn get(&self, sequence: u64) -> Option<Arc<dyn DiskFile>> {
        self.lock().get(&sequence).cloned()
    }
}

/// The segments, of which the last is written to.
pub(super) struct Segments {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    files: Arc<Files>,
    /// Length of each segment.
    lengths: BTreeMap<u64, u64>,
    current: u64,
    file: Arc<dyn DiskFile>,
    /// Bytes of zeros to preallocate after the batches.
    prepare: u64,
    /// Length of the current file, including preallocated zeros.
    prepared: u64,
    /// Preallocation failed on a full disk; it is retried with the next segment.
    preallocation_failed: bool,
    /// Moving average of the batches' bytes.
    batch_bytes: u64,
}

impl Segments {
    /// The delay that a simulated disk requests before the next write.
    pub(super) fn lag(&self) -> Duration {
        self.disk.lag()
    }

    /// Opens existing segments, the last one for writing, and truncates that one to its valid length. It is known to be
    /// durable up to `known`.
    pub(super) fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        lengths: BTreeMap<u64, u64>,
        known: u64,
        prepare: u64,
    ) -> io::Result<Segments> {
        let files = Arc::new(Files::default());
        let mut last = None;
        for (&sequence, &length) in &lengths {
            let mode =
                if lengths.range(sequence + 1..).next().is_none() { OpenMode::ReadWrite } else { OpenMode::Read };
            let file: Arc<dyn DiskFile> = Arc::from(disk.open(&dir.join(segment_name(sequence)), mode)?);
            files.lock().insert(sequence, file.clone());
            last = Some((sequence, file, length));
        }
        let Some((current, file, length)) = last else { return Err(io::ErrorKind::NotFound.into()) };
        if file.len()? > length {
            file.set_len(length)?;
        }
        // After a process crash, the recovered tail may never have been synced. After a failed sync, the kernel even
        // treats those pages as clean, so rewrite them.
        if known < length {
            let mut tail = vec![0; (length - known) as usize];
            file.read_exact_at(&mut tail, known)?;
            file.write_all_at(&tail, known)?;
        }
        file.sync_data()?;
        disk.sync_dir(dir)?;
        Ok(Segments {
            disk,
            dir: dir.to_owned(),
            files,
            lengths,
            current,
            file,
            prepare,
            prepared: length,
            preallocation_failed: false,
            batch_bytes: 0,
        })
    }

    /// Begins the very first segment, with its first batch.
    pub(super) fn create(
        disk: Arc<dyn Disk>,
        dir: &Path,
        sequence: u64,
        start: &[u8],
        prepare: u64,
    ) -> Result<Segments, WriteError> {
        let file = new_segment(&*disk, dir, sequence, start)?;
        let files = Arc::new(Files::default());
        files.lock().insert(sequence, file.clone());
        let prepared = start.len() as u64;
        let lengths = BTreeMap::from([(sequence, prepared)]);
        Ok(Segments {
            disk,
            dir: dir.to_owned(),
            files,
            lengths,
            current: sequence,
            file,
            prepare,
            prepared,
            preallocation_failed: false,
            batch_bytes: 0,
        })
    }

    /// Handles for readers.
    pub(super) fn files(&self) -> Arc<Files> {
        self.files.clone()
    }

    /// The segment that is written to.
    pub(super) fn current(&self) -> u64 {
        self.current
    }

    /// The oldest segment.
    pub(super) fn oldest(&self) -> u64 {
        self.lengths.keys().next().copied().unwrap_or(self.current)
    }

    /// Where the next batch goes.
    pub(super) fn end(&self) -> Position {
        Position { segment: self.current, offset: self.lengths.get(&self.current).copied().unwrap_or(0) }
    }

    /// All segments, oldest first.
    pub(super) fn sequences(&self) -> Vec<u64> {
        self.lengths.keys().copied().collect()
    }

    /// All bytes of all segments.
    pub(super) fn total_bytes(&self) -> u64 {
        self.lengths.values().sum()
    }

    /// The oldest segment that begins within `bytes` of the log's end, or else the current one.
    pub(super) fn first_within(&self, bytes: u64) -> u64 {
        let mut behind = 0;
        let within = self.lengths.iter().rev().take_while(|(_, length)| {
            behind += **length;
            behind <= bytes
        });
        within.last().map_or(self.current, |(sequence, _)| *sequence)
    }

    /// Writes a batch at the end and makes it durable.
    pub(super) fn write(&mut self, batch: &[u8]) -> Result<(), WriteError> {
        let end = self.end().offset;
        if let Err(error) = self.put(batch, end) {
            if !is_full(&error) {
                return Err(WriteError::Failed(error));
            }
            self.cut().map_err(WriteError::Failed)?;
            return Err(WriteError::Full(error));
        }
        self.batch_bytes = (self.batch_bytes * 7 + batch.len() as u64) / 8;
        self.prepare(end + batch.len() as u64)?;
        failpoint::reach("log-before-sync");
        // After a failed sync the kernel may have dropped the pages, so a retry cannot help.
        if !planted(Bug::SkipFsync) {
            self.file.sync_data().map_err(WriteError::Failed)?;
        }
        failpoint::reach("log-after-sync");
        self.lengths.insert(self.current, end + batch.len() as u64);
        Ok(())
    }

    fn put(&self, batch: &[u8], at: u64) -> io::Result<()> {
        failpoint::reach("log-before-write");
        for step in ["log-half-written", "log-room"] {
            if failpoint::is_armed(step) {
                self.file.write_all_at(&batch[..batch.len() / 2], at)?;
            }
        }
        failpoint::reach("log-half-written");
        failpoint::disk("log-room")?;
        self.file.write_all_at(batch, at)
    }

    /// Preallocates zeros after a batch that is written but not yet synced. Syncing overwritten bytes need not commit a
    /// new file length to the file system's journal, which halves the cost (`docs/design/storage.md`). The zeros become
    /// durable with the batch, and are skipped if the disk is full.
    fn prepare(&mut self, upto: u64) -> Result<(), WriteError> {
        if upto <= self.prepared || self.prepare == 0 || self.preallocation_failed || self.batch_bytes >= LARGE_BATCH {
            self.prepared = self.prepared.max(upto);
            return Ok(());
        }
        self.prepared = upto;
        let write_piece = |at: u64| {
            let length = (self.prepare - at).min(ZEROS.len() as u64);
            self.file.write_all_at(&ZEROS[..length as usize], upto + at)
        };
        let written = (0..self.prepare).step_by(ZEROS.len()).try_for_each(write_piece);
        match written {
            Ok(()) => self.prepared += self.prepare,
            Err(error) if is_full(&error) => {
                self.preallocation_failed = true;
                self.file.set_len(upto).map_err(WriteError::Failed)?;
            }
            Err(error) => return Err(WriteError::Failed(error)),
        }
        Ok(())
    }

    /// Truncates the current segment after its last batch.
    fn cut(&mut self) -> io::Result<()> {
        let end = self.end().offset;
        self.file.set_len(end)?;
        self.prepared = end;
        Ok(())
    }

    /// Begins the next segment, with its first batch.
    pub(super) fn roll(&mut self, start: &[u8]) -> Result<(), WriteError> {
        if self.prepared > self.end().offset {
            // Frees the preallocated space. Recovery could also mistake trailing bytes in a closed segment for damage.
            self.cut().and_then(|()| self.file.sync_data()).map_err(WriteError::Failed)?;
        }
        let next = self.current + 1;
        failpoint::reach("roll-before-create");
        let file = new_segment(&*self.disk, &self.dir, next, start)?;
        self.files.lock().insert(next, file.clone());
        self.lengths.insert(next, start.len() as u64);
        self.current = next;
        self.file = file;
        self.prepared = start.len() as u64;
        self.preallocation_failed = false;
        Ok(())
    }

    /// Removes a segment; open readers keep access to it.
    pub(super) fn remove(&mut self, sequence: u64) -> io::Result<()> {
        failpoint::reach("segment-before-remove");
        self.disk.remove(&self.dir.join(segment_name(sequence)))?;
        failpoint::reach("segment-after-remove");
        self.files.lock().remove(&sequence);
        self.lengths.remove(&sequence);
        Ok(())
    }

    /// Writes a temporary file of `bytes` to test whether disk space is available again.
    pub(super) fn probe(&self, bytes: usize) -> io::Result<()> {
        let path = self.dir.join("probe.tmp");
        let probe = || {
            let file = self.disk.open(&path, OpenMode::Truncate)?;
            failpoint::disk("log-room")?;
            file.write_all_at(&vec![0; bytes], 0)?;
            file.sync_data()
        };
        let result = probe();
        // A leftover does no harm: the next probe empties it.
        let _ = self.disk.remove(&path);
        result
    }

    /// The directory, for messages.
    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }
}

/// Creates a segment whose name and first batch are durable when this returns.
fn new_segment(disk: &dyn Disk, dir: &Path, sequence: u64, start: &[u8]) -> Result<Arc<dyn DiskFile>, WriteError> {
    debug_assert!(start.len() > SEGMENT_HEADER);
    let path = dir.join(segment_name(sequence));
    let write = || {
        let file = disk.open(&path, OpenMode::CreateNew)?;
        if failpoint::is_armed("roll-half-written") {
            file.write_all_at(&start[..start.len() / 2], 0)?;
        }
        failpoint::reach("roll-half-written");
        failpoint::disk("log-room")?;
        file.write_all_at(start, 0)?;
        io::Result::Ok(file)
    };
    let file = match write() {
        Ok(file) => file,
        Err(error) if is_full(&error) => {
            return match disk.remove(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(WriteError::Failed(error)),
                _ => Err(WriteError::Full(error)),
            };
        }
        Err(error) => return Err(WriteError::Failed(error)),
    };
    file.sync_data().map_err(WriteError::Failed)?;
    failpoint::reach("roll-before-sync-dir");
    disk.sync_dir(dir).map_err(WriteError::Failed)?;
    failpoint::reach("roll-after-sync-dir");
    Ok(Arc::from(file))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::StdDisk;

    #[test]
    fn zeros_are_written_ahead_of_small_batches_only() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut segments = Segments::create(Arc::new(StdDisk), dir.path(), 1, &[1; 100], 1 << 20).expect("created");
        let mut zeros_after = |batches: usize, bytes: usize| {
            (0..batches).for_each(|_| segments.write(&vec![1; bytes]).expect("written"));
            segments.file.len().expect("known") - segments.end().offset
        };
        assert_eq!(zeros_after(1, 1000), 1 << 20);
        assert_eq!(zeros_after(25, 50_000), 0);
        assert!(zeros_after(8, 1000) > 0);
    }
}
