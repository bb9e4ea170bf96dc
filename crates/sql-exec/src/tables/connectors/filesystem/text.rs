//! Reads files of CSV records or of lines. A batch is decoded in the file's window, which moves on only when the
//! batch is used up, so that any of its rows can be a checkpoint.

use super::{Scan, unreadable};
use crate::data::Value;
use crate::tables::formats::columns::Columns;
use crate::tables::formats::{Decoder, Format, bad, located};
use crate::tables::source::{BATCH_ROWS, Batch, BatchReader, event_of, excerpt};
use keystead_connectors::TextFiles;
use keystead_stream::{Error, ErrorKind, Next, Progress, Result, Timestamp};
use std::ops::Range;
use std::sync::Arc;

const MAX_ROW: usize = TextFiles::MAX_ROW_BYTES;

pub(super) struct Reader {
    scan: Arc<Scan>,
    files: TextFiles,
    decoder: Decoder,
    /// Whether a line of blanks is a value.
    keeps_blank_lines: bool,
    columns: Columns,
    constants: Vec<(usize, Value)>,
    /// Where each row of the last batch is in the window.
    rows: Vec<Range<usize>>,
    /// How much of the window has been returned or skipped.
    used: usize,
}

/// Why the decoding of a window has stopped at `used`.
enum Stop {
    /// The batch is full or the window used up.
    Done,
    /// The window ends within a record.
    Incomplete,
    /// A record of this length cannot be read.
    Bad(usize, Error),
    /// A record of this length is left out. It keeps the event number that 0.1.1 gives it, by which a replay drops
    /// duplicates.
    Skipped(usize),
}

impl Reader {
    pub(super) fn open(scan: &Arc<Scan>, format: &Format, checkpoint: Option<&[u8]>) -> Result<Reader> {
        Ok(Reader {
            scan: Arc::clone(scan),
            files: TextFiles::open(&scan.path(), &scan.spec.files, checkpoint)?,
            decoder: format.decoder(&scan.fields()),
            keeps_blank_lines: format.is_raw(),
            columns: Columns::new(scan.columns()),
            constants: Vec::new(),
            rows: Vec::new(),
            used: 0,
        })
    }

    fn decode_window(&mut self) -> Stop {
        let (window, at_end) = self.files.window();
        while self.used < window.len() && self.rows.len() < BATCH_ROWS {
            let text = &window[self.used..];
            if let Some(csv) = self.decoder.csv() {
                let run = csv.decode_run(text, BATCH_ROWS - self.rows.len(), &self.constants, &mut self.columns);
                self.rows.extend(run.iter().map(|record| self.used + record.start..self.used + record.end));
                if let Some(last) = run.last() {
                    self.used += last.end;
                    continue;
                }
            }
            let (length, record) = match self.decoder.csv() {
                Some(csv) => match csv.ignored_line(text, at_end) {
                    Some(0) => match csv.split(text, at_end) {
                        Some(length) => (length, Some(&text[..length])),
                        None => return Stop::Incomplete,
                    },
                    Some(length) => (length, None),
                    None => return Stop::Incomplete,
                },
                None => match memchr::memchr2(b'\n', b'\r', text).or(at_end.then_some(text.len())) {
                    Some(end) => {
                        let content = if self.keeps_blank_lines { &text[..end] } else { text[..end].trim_ascii() };
                        (text.len().min(end + 1), Some(content).filter(|content| !content.is_empty()))
                    }
                    None => return Stop::Incomplete,
                },
            };
            // Whether such a record is complete depends on the window, which differs at a replay.
            if length > MAX_ROW + 1 {
                return Stop::Incomplete;
            }
            if let Some(record) = record {
                let constants = |out: &mut Columns| {
                    self.constants.iter().for_each(|(slot, value)| out.set(*slot, value.clone()));
                    Ok(())
                };
                let is_skipped = self.decoder.csv().is_some_and(|csv| csv.is_skipped());
                let decoded = self.decoder.decode(record, &mut self.columns, constants);
                if is_skipped && (decoded.is_err() || self.columns.rows() > self.rows.len()) {
                    self.columns.truncate(self.rows.len());
                    return Stop::Skipped(length);
                } else if let Err(error) = decoded {
                    return Stop::Bad(length, error);
                }
                self.rows.resize(self.columns.rows(), self.used..self.used + length);
            }
            self.used += length;
        }
        Stop::Done
    }

    /// Handles a record that does not end within the limit or the file, at the start of the window.
    fn endless(&mut self) -> Result<Next<Batch>> {
        let (window, place) = (self.files.window().0, self.files.location(0));
        let line = &window[..memchr::memchr2(b'\n', b'\r', window).unwrap_or(window.len())];
        let error = if line.len() > MAX_ROW {
            Error::new(ErrorKind::TooLarge, format!("the row is longer than {} MiB", MAX_ROW >> 20))
        } else if window.len() > MAX_ROW + 1 {
            // The lines that follow may be rows or the rest of one cell, so there is no safe place to resume.
            let error = Error::new(ErrorKind::Fatal, format!("a quoted cell is longer than {} MiB", MAX_ROW >> 20));
            return Err(error.at(place).with_remedy("check for a missing closing quote"));
        } else {
            bad("a quote is opened and never closed")
        };
        let text = excerpt(line);
        self.files.skip_line()?;
        Ok(Next::Bad { error: located(error, &place), text })
    }
}

impl BatchReader for Reader {
    fn next(&mut self, now: Timestamp) -> Result<Next<Batch>> {
        self.rows.clear();
        loop {
            self.files.consume(std::mem::take(&mut self.used));
            let mut is_resumed = self.files.is_resuming();
            let advanced = self.files.advance(now, |path, start| {
                self.constants = self.scan.constants(path)?;
                let begun =
                    self.decoder.csv().map_or(Ok(0), |csv| csv.begin_file(start, std::mem::take(&mut is_resumed)));
                begun.map_err(|error| unreadable(path, error.cause(), error.remedy()))
            })?;
            if let Err(other) = event_of(advanced) {
                return Ok(other);
            }
            let stop = self.decode_window();
            if !self.rows.is_empty() {
                return self.columns.finish().map(Next::Event);
            }
            let (window, at_end) = self.files.window();
            match stop {
                Stop::Bad(length, error) => {
                    let error = located(error, &self.files.location(self.used));
                    let text = excerpt(&window[self.used..][..length]);
                    self.used += length;
                    return Ok(Next::Bad { error, text });
                }
                Stop::Skipped(length) => {
                    self.used += length;
                    return Ok(Next::Lost);
                }
                Stop::Incomplete if self.used == 0 && (at_end || window.len() > MAX_ROW + 1) => return self.endless(),
                Stop::Incomplete if self.used == 0 => self.files.fill()?,
                Stop::Incomplete | Stop::Done => {}
            }
        }
    }

    fn continues_after(&self, row: usize) -> bool {
        matches!(self.rows.get(row..), Some([this, next, ..]) if this == next)
    }

    fn checkpoint(&self, taken: usize) -> Result<Vec<u8>> {
        self.files.checkpoint(self.rows.get(taken).map_or(self.used, |row| row.start))
    }

    fn watermark(&mut self, proposed: Timestamp) -> Timestamp {
        self.files.watermark(proposed)
    }

    fn location(&self, row: usize) -> String {
        self.files.location(self.rows.get(row).map_or(self.used, |row| row.start))
    }

    fn progress(&self) -> Option<Progress> {
        self.files.progress()
    }
}
