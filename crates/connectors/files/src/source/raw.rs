//! The file source without a parser, for formats that are implemented elsewhere. Listing, watching, checkpoints and
//! the detection of changed files are those of [`Files`](crate::Files).

use super::errors::{fatal, io_error};
use super::input::Input;
use super::listing::Stamp;
use super::open_file::resume;
use super::place::Handle;
use super::position::Mark;
use super::queue::Queue;
use crate::options::FileOptions;
use keystead_connectors::errors::shown;
use keystead_formats::csv::limits::ROW_BYTES;
use keystead_stream::{Next, Progress, Result, Timestamp};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use xxhash_rust::xxh3::xxh3_64;

/// A binary file is recognised by its size and by this many bytes at its end, where Parquet has its metadata.
const TAIL_BYTES: u64 = 64 << 10;

/// A window that moves over the text of a list of files, decompressed and converted to an ASCII-compatible encoding.
pub struct TextFiles {
    queue: Queue,
    file: Option<(PathBuf, Input)>,
    /// How far the first file had been read at the checkpoint.
    mark: Mark,
}

impl TextFiles {
    /// The longest row that a parser should accept.
    pub const MAX_ROW_BYTES: usize = ROW_BYTES;

    /// Opens the files at their start or at a checkpoint. Of the options it uses `watch_ms` and `encoding`.
    pub fn open(path: &Path, options: &FileOptions, checkpoint: Option<&[u8]>) -> Result<Self> {
        let (queue, mark) = Queue::open(path, options, checkpoint)?;
        Ok(TextFiles { queue, file: None, mark })
    }

    /// Moves on until the window has text, which `Event` announces.
    ///
    /// `begin` gets the path and the first text of each file that is opened, enough for the longest row, and returns
    /// how many bytes precede the data. It is also called for a file that is resumed in its middle.
    pub fn advance(
        &mut self,
        now: Timestamp,
        mut begin: impl FnMut(&Path, &[u8]) -> Result<usize>,
    ) -> Result<Next<()>> {
        if self.queue.must_commit() {
            return Ok(Next::Commit);
        }
        loop {
            if let Some((path, input)) = &mut self.file {
                if input.peek().map_err(|error| io_error(path, &error))?.is_some() {
                    return Ok(Next::Event(()));
                }
                self.queue.finish_text(path, input)?;
                self.file = None;
            }
            let Some(path) = self.queue.current() else { return self.queue.refill(now) };
            let failed = |error| io_error(&path, &error);
            let mut input = self.queue.input(&path)?;
            let preamble = begin(&path, input.sample().map_err(failed)?.0)?;
            match std::mem::take(&mut self.mark) {
                mark if mark.offset > 0 => resume(&mut input, mark).map_err(|stop| stop.in_file(&path))?,
                _ => input.consume(preamble),
            }
            self.file = Some((path, input));
        }
    }

    /// Whether the next file that is opened has been read in part.
    #[doc(hidden)]
    pub fn is_resuming(&self) -> bool {
        self.mark.offset > 0
    }

    /// The text that has not been consumed, and whether it reaches the end of its file.
    pub fn window(&self) -> (&[u8], bool) {
        self.file.as_ref().map_or((&[], true), |(_, input)| (input.window(), input.at_end()))
    }

    /// Extends the window, unless it reaches the end of its file.
    pub fn fill(&mut self) -> Result<()> {
        let Some((path, input)) = &mut self.file else { return Ok(()) };
        input.fill().map(drop).map_err(|error| io_error(path, &error))
    }

    /// Consumes the first bytes of the window, which must end with a line break or with the file.
    pub fn consume(&mut self, count: usize) {
        if let Some((_, input)) = &mut self.file {
            input.consume(count);
        }
    }

    /// Consumes a line of any length.
    pub fn skip_line(&mut self) -> Result<()> {
        let Some((path, input)) = &mut self.file else { return Ok(()) };
        input.skip_line().map_err(|error| io_error(path, &error))
    }

    /// The checkpoint after `ahead` bytes of the window.
    pub fn checkpoint(&self, ahead: usize) -> Result<Vec<u8>> {
        self.queue.position.encode(self.file.as_ref().map_or(self.mark, |(_, input)| input.mark(ahead)))
    }

    /// The file and line after `ahead` bytes of the window.
    pub fn location(&self, ahead: usize) -> String {
        let place = |(path, input): &(PathBuf, Input)| format!("{}, line {}", shown(path), input.line_at(ahead));
        self.file.as_ref().map(place).unwrap_or_default()
    }

    /// Bytes read, unless the directory is watched.
    pub fn progress(&self) -> Option<Progress> {
        self.queue.progress(self.file.as_ref().map_or(0, |(_, input)| input.consumed_on_disk()))
    }

    /// Whether another file follows, whose event times may be earlier.
    pub fn holds_watermark(&self) -> bool {
        self.queue.holds_watermark()
    }

    /// The watermark after a row that proposes one. Those of earlier files count once all listed files have been read.
    pub fn watermark(&mut self, proposed: Timestamp) -> Timestamp {
        self.queue.watermark(proposed)
    }
}

/// A list of files whose reader counts rows, such as Parquet files.
pub struct BinaryFiles {
    queue: Queue,
    file: Option<(PathBuf, Handle, Stamp)>,
    mark: Mark,
}

impl BinaryFiles {
    /// Opens the files at their start or at a checkpoint. Of the options it uses `watch_ms`.
    pub fn open(path: &Path, options: &FileOptions, checkpoint: Option<&[u8]>) -> Result<Self> {
        let (queue, mark) = Queue::open(path, options, checkpoint)?;
        Ok(BinaryFiles { queue, file: None, mark })
    }

    /// Finishes the current file and opens the next: its path, the file, and the number of rows already read.
    pub fn advance(&mut self, now: Timestamp) -> Result<Next<(PathBuf, File, u64)>> {
        if self.queue.must_commit() {
            return Ok(Next::Commit);
        }
        if let Some((path, file, opened)) = self.file.take() {
            let stamp = file.stamp().map_err(|error| io_error(&path, &error))?;
            self.queue.finish(&path, Some(stamp).filter(|stamp| *stamp == opened), self.mark.digest)?;
            self.mark = Mark::default();
        }
        let Some(path) = self.queue.current() else { return self.queue.refill(now) };
        let failed = |error| io_error(&path, &error);
        let mut handle = self.queue.place().open(&path).map_err(failed)?;
        let (file, stamp, digest) = open_binary(&mut handle).map_err(failed)?;
        if self.mark.offset > 0 && self.mark.digest != digest {
            let remedy = "restore the file and resume the pipeline, or launch it again to start over";
            return Err(fatal("the file has changed since a part of it was read", remedy).at(shown(&path)));
        }
        self.mark.digest = digest;
        self.file = Some((path.clone(), handle, stamp));
        Ok(Next::Event((path, file, self.mark.offset)))
    }

    /// The checkpoint after this many rows of the current file.
    pub fn checkpoint(&self, rows: u64) -> Result<Vec<u8>> {
        self.queue.position.encode(if self.file.is_some() { Mark { offset: rows, ..self.mark } } else { self.mark })
    }

    /// Bytes read when this share of the current file has been read, unless the directory is watched.
    pub fn progress(&self, share: f64) -> Option<Progress> {
        self.queue.progress(self.file.as_ref().map_or(0, |(_, _, stamp)| (stamp.size as f64 * share) as u64))
    }

    /// Whether another file follows, whose event times may be earlier.
    pub fn holds_watermark(&self) -> bool {
        self.queue.holds_watermark()
    }

    /// The watermark after a row that proposes one. Those of earlier files count once all listed files have been read.
    pub fn watermark(&mut self, proposed: Timestamp) -> Timestamp {
        self.queue.watermark(proposed)
    }
}

fn open_binary(handle: &mut Handle) -> io::Result<(File, Stamp, u64)> {
    let stamp = handle.first_stamp()?;
    let mut file = handle.local_file()?;
    let mut tail = stamp.size.to_le_bytes().to_vec();
    file.seek(SeekFrom::Start(stamp.size.saturating_sub(TAIL_BYTES)))?;
    (&file).take(TAIL_BYTES).read_to_end(&mut tail)?;
    file.rewind()?;
    Ok((file, stamp, xxh3_64(&tail)))
}
