//! A window on one file's text that counts lines and keeps a digest of everything consumed.

use super::decode::{self, Bytes};
use super::listing::Stamp;
use super::place::Handle;
use super::position::{Ending, Mark};
use encoding_rs::Encoding;
use keystead_formats::csv::limits::ROW_BYTES;
use parking_lot::{Mutex, MutexGuard};
use std::io::{self, Read, Seek, SeekFrom};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

const CHUNK_BYTES: usize = 64 << 10;
/// The bytes at a file's end by which it is recognised as not cut off.
const ENDING_BYTES: u64 = 64;

pub(super) struct Input {
    file: Arc<Shared>,
    opened: Stamp,
    pub(super) ending: Ending,
    text: Bytes,
    buffer: Vec<u8>,
    start: usize,
    at_end: bool,
    offset: u64,
    digest: Xxh3,
    line: u64,
    /// The last byte consumed.
    last: u8,
}

/// The open file and how much of it has been read, shared with the decoders that own the reading end.
struct Shared {
    file: Mutex<Handle>,
    read: AtomicU64,
}

impl Shared {
    fn file(&self) -> MutexGuard<'_, Handle> {
        self.file.lock()
    }
}

struct Counted(Arc<Shared>);

impl Read for Counted {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.file().read(buffer)?;
        self.0.read.fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }
}

fn ending(file: &mut Handle, size: u64) -> io::Result<Ending> {
    let mut last = Vec::new();
    file.seek(SeekFrom::Start(size.saturating_sub(ENDING_BYTES)))?;
    file.by_ref().take(ENDING_BYTES).read_to_end(&mut last)?;
    file.rewind()?;
    // A gzip file ends in a checksum, which differs after any correction and also proves that it is not truncated.
    let mut first = Vec::new();
    file.by_ref().take(2).read_to_end(&mut first)?;
    file.rewind()?;
    Ok(Ending { size, digest: if first == decode::GZIP { 0 } else { xxh3_64(&last) } })
}

impl Input {
    pub(super) fn open(mut file: Handle, encoding: Option<&'static Encoding>) -> io::Result<Input> {
        let opened = file.first_stamp()?;
        let ending = ending(&mut file, opened.size)?;
        let file = Arc::new(Shared { file: Mutex::new(file), read: AtomicU64::new(0) });
        let text = decode::text_of(Box::new(Counted(file.clone())), encoding)?;
        let (buffer, digest) = (Vec::new(), Xxh3::new());
        Ok(Input {
            file,
            opened,
            ending,
            text,
            buffer,
            digest,
            start: 0,
            at_end: false,
            offset: 0,
            line: 1,
            last: b'\n',
        })
    }

    /// The text that has been read but not consumed.
    #[inline]
    pub(super) fn window(&self) -> &[u8] {
        &self.buffer[self.start..]
    }

    /// Whether the window reaches the end of the file.
    pub(super) fn at_end(&self) -> bool {
        self.at_end
    }

    /// Extends the window; `false` if the file has no more.
    pub(super) fn fill(&mut self) -> io::Result<bool> {
        if self.at_end {
            return Ok(false);
        }
        // A reader that decodes ahead keeps a large window, which is not worth moving for each chunk.
        if self.start >= 4 * self.window().len() {
            self.buffer.drain(..std::mem::take(&mut self.start));
        }
        self.buffer.reserve(CHUNK_BYTES);
        let count = (&mut self.text).take(CHUNK_BYTES as u64).read_to_end(&mut self.buffer)?;
        self.at_end = count < CHUNK_BYTES;
        Ok(count > 0)
    }

    /// The next bytes, enough for the longest row, and whether they are the file's last. Does not consume them.
    pub(super) fn sample(&mut self) -> io::Result<(&[u8], bool)> {
        const SAMPLE_BYTES: usize = ROW_BYTES + 1;
        while self.window().len() <= SAMPLE_BYTES && self.fill()? {}
        let window = self.window();
        Ok((&window[..window.len().min(SAMPLE_BYTES)], window.len() <= SAMPLE_BYTES))
    }

    pub(super) fn consume(&mut self, count: usize) {
        let bytes = &self.buffer[self.start..self.start + count];
        self.line = self.line_at(count);
        self.last = bytes.last().copied().unwrap_or(self.last);
        self.digest.update(bytes);
        self.start += count;
        self.offset += count as u64;
    }

    /// Consumes up to an offset, or to the end of a shorter file.
    pub(super) fn skip_to(&mut self, offset: u64) -> io::Result<()> {
        while self.offset < offset && self.peek()?.is_some() {
            let wanted = usize::try_from(offset - self.offset).unwrap_or(usize::MAX);
            self.consume(wanted.min(self.window().len()));
        }
        Ok(())
    }

    #[inline]
    pub(super) fn peek(&mut self) -> io::Result<Option<u8>> {
        if self.window().is_empty() {
            self.fill()?;
        }
        Ok(self.window().first().copied())
    }

    /// The length of the line that starts the window, or of as much of it as shows that it is too long. `None` at the
    /// end of the file.
    pub(super) fn next_line(&mut self) -> io::Result<Option<usize>> {
        if self.last == b'\r' && self.peek()? == Some(b'\n') {
            self.consume(1);
        }
        let mut searched = 0;
        loop {
            if let Some(at) = memchr::memchr2(b'\r', b'\n', &self.window()[searched..]) {
                return Ok(Some(searched + at));
            }
            searched = self.window().len();
            if searched > ROW_BYTES || !self.fill()? {
                return Ok((searched > 0).then_some(searched));
            }
        }
    }

    /// Consumes through the next line break, without keeping the line in memory.
    pub(super) fn skip_line(&mut self) -> io::Result<()> {
        while self.peek()?.is_some() {
            let found = memchr::memchr2(b'\r', b'\n', self.window());
            self.consume(found.map_or(self.window().len(), |at| at + 1));
            if found.is_some() {
                break;
            }
        }
        Ok(())
    }

    /// Whether the consumed text ends with a whole line. A last line that had no line break may have got one since.
    pub(super) fn close_line(&mut self) -> io::Result<bool> {
        match (self.last, self.peek()?) {
            (b'\r' | b'\n', _) | (_, None) => Ok(true),
            (_, Some(b'\r' | b'\n')) => self.skip_line().map(|()| true),
            _ => Ok(false),
        }
    }

    /// The number of the line on which the window starts, from 1.
    pub(super) fn line(&self) -> u64 {
        self.line
    }

    /// The number of the line at this offset in the window.
    pub(super) fn line_at(&self, ahead: usize) -> u64 {
        let bytes = &self.window()[..ahead];
        if self.last != b'\r' && memchr::memchr(b'\r', bytes).is_none() {
            return self.line + memchr::memchr_iter(b'\n', bytes).count() as u64;
        }
        let is_after_cr = |at: usize| (if at == 0 { self.last } else { bytes[at - 1] }) == b'\r';
        let breaks = memchr::memchr2_iter(b'\r', b'\n', bytes).filter(|at| bytes[*at] == b'\r' || !is_after_cr(*at));
        self.line + breaks.count() as u64
    }

    /// The mark at this offset in the window.
    pub(super) fn mark(&self, ahead: usize) -> Mark {
        let mut digest = self.digest.clone();
        digest.update(&self.window()[..ahead]);
        Mark { offset: self.offset + ahead as u64, digest: digest.digest(), ending: self.ending }
    }

    /// Bytes of text consumed.
    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest.digest()
    }

    /// The bytes on disk that the consumed text corresponds to; an estimate if the file is compressed.
    pub(super) fn consumed_on_disk(&self) -> u64 {
        let decoded = u128::from(self.offset) + self.window().len() as u128;
        let read = u128::from(self.file.read.load(Ordering::Relaxed));
        u64::try_from(read * u128::from(self.offset) / decoded.max(1)).unwrap_or(u64::MAX)
    }

    /// The file's size and time, unless it has been written to since it was opened.
    pub(super) fn unchanged(&self) -> io::Result<Option<Stamp>> {
        Ok((self.file.file().stamp()? == self.opened).then_some(self.opened))
    }
}
