//! Reads files of CSV records or of lines. A batch is decoded in the file's window, which moves on only when the
//! batch is used up, so that any of its rows can be a checkpoint.

mod ahead;
mod records;
#[cfg(test)]
mod tests;

use super::{Scan, unreadable};
use crate::TextFiles;
use ahead::{Ahead, Decoded};
use keystead_connectors::sql::source::{BATCH_ROWS, Batch, BatchReader, Prepare, Prepared, event_of, excerpt};
use keystead_formats::sql::{Format, bad, located};
use keystead_stream::{Error, ErrorKind, Next, Progress, Result, Timestamp};
use records::{Records, Stop};
use std::sync::Arc;

const MAX_ROW: usize = TextFiles::MAX_ROW_BYTES;
/// Decoding ahead begins after this much of a file, and again this far after it has failed.
const SMOOTH_BYTES: usize = 32 * PIECE_BYTES;
const PIECE_BYTES: usize = if cfg!(test) { 100 } else { 128 << 10 };

pub(super) struct Reader {
    scan: Arc<Scan>,
    files: TextFiles,
    format: Format,
    records: Records,
    ahead: Option<Ahead>,
    /// The rows and bytes of this file since a record last stopped the decoding ahead.
    smooth: (usize, usize),
    prepare: Option<Prepare>,
    prepared: Option<Prepared>,
}

impl Reader {
    pub(super) fn open(scan: &Arc<Scan>, format: &Format, checkpoint: Option<&[u8]>) -> Result<Reader> {
        Ok(Reader {
            scan: Arc::clone(scan),
            files: TextFiles::open(&scan.path(), &scan.spec.files, checkpoint)?,
            format: format.clone(),
            records: Records::new(scan, format),
            ahead: None,
            smooth: (0, 0),
            prepare: None,
            prepared: None,
        })
    }

    fn decode_ahead(&mut self) -> Result<Option<Batch>> {
        if let (rows @ 1.., bytes @ SMOOTH_BYTES..) = self.smooth {
            let records = || Records::new(&self.scan, &self.format).beside(&self.records);
            let piece_bytes = (bytes / rows).saturating_mul(2 * BATCH_ROWS).clamp(1, PIECE_BYTES);
            (self.ahead, self.smooth) = (Ahead::start(records, self.prepare.as_ref(), piece_bytes), (0, 0));
        }
        let Some(mut ahead) = self.ahead.take() else { return Ok(None) };
        Ok(ahead.next(&mut self.files)?.map(|Decoded { batch, prepared, rows, used, is_whole }| {
            (self.records.rows, self.records.used) = (rows, used);
            (self.prepared, self.ahead) = (prepared, is_whole.then_some(ahead));
            batch
        }))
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
        self.records.rows.clear();
        loop {
            self.files.consume(std::mem::take(&mut self.records.used));
            let mut is_resumed = self.files.is_resuming();
            let advanced = self.files.advance(now, |path, start| {
                (self.ahead, self.smooth) = (None, (0, 0));
                self.records.constants = self.scan.constants(path)?;
                let begun = self
                    .records
                    .decoder
                    .csv()
                    .map_or(Ok(0), |csv| csv.begin_file(start, std::mem::take(&mut is_resumed)));
                begun.map_err(|error| unreadable(path, error.cause(), error.remedy()))
            })?;
            if let Err(other) = event_of(advanced) {
                self.ahead = None;
                return Ok(other);
            }
            if let Some(batch) = self.decode_ahead()? {
                return Ok(Next::Event(batch));
            }
            let (window, at_end) = self.files.window();
            let stop = self.records.decode(window, at_end, BATCH_ROWS);
            self.smooth = (self.smooth.0 + self.records.rows.len(), self.smooth.1 + self.records.used);
            if !self.records.rows.is_empty() {
                return self.records.columns.finish().map(Next::Event);
            }
            match stop {
                Stop::Bad(length, error) => {
                    let error = located(error, &self.files.location(self.records.used));
                    let text = excerpt(&window[self.records.used..][..length]);
                    self.records.used += length;
                    return Ok(Next::Bad { error, text });
                }
                Stop::Skipped(length) => {
                    self.records.used += length;
                    return Ok(Next::Lost);
                }
                Stop::Incomplete if self.records.used == 0 && (at_end || window.len() > MAX_ROW + 1) => {
                    return self.endless();
                }
                Stop::Incomplete if self.records.used == 0 => self.files.fill()?,
                Stop::Incomplete | Stop::Done => {}
            }
        }
    }

    fn prepare_with(&mut self, prepare: Prepare) {
        self.prepare = Some(prepare);
    }

    fn take_prepared(&mut self) -> Option<Prepared> {
        self.prepared.take()
    }

    fn continues_after(&self, row: usize) -> bool {
        matches!(self.records.rows.get(row..), Some([this, next, ..]) if this == next)
    }

    fn checkpoint(&self, taken: usize) -> Result<Vec<u8>> {
        self.files.checkpoint(self.records.rows.get(taken).map_or(self.records.used, |row| row.start))
    }

    fn watermark(&mut self, proposed: Timestamp) -> Timestamp {
        self.files.watermark(proposed)
    }

    fn location(&self, row: usize) -> String {
        self.files.location(self.records.rows.get(row).map_or(self.records.used, |row| row.start))
    }

    fn progress(&self) -> Option<Progress> {
        self.files.progress()
    }
}
