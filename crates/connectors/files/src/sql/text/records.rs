//! Decodes the CSV records or lines at the start of a window on a file.

use super::{MAX_ROW, Scan};
use keystead_formats::sql::columns::Columns;
use keystead_formats::sql::{Decoder, Format};
use keystead_sql_types::data::Value;
use keystead_stream::Error;
use std::ops::Range;

pub(super) struct Records {
    pub(super) decoder: Decoder,
    /// Whether a line of blanks is a value.
    keeps_blank_lines: bool,
    pub(super) columns: Columns,
    pub(super) constants: Vec<(usize, Value)>,
    /// Where each row of the last batch is in the window.
    pub(super) rows: Vec<Range<usize>>,
    /// How much of the window has been returned or skipped.
    pub(super) used: usize,
}

/// Why the decoding of a window has stopped at `used`.
pub(super) enum Stop {
    /// The batch is full or the window used up.
    Done,
    /// The window ends within a record.
    Incomplete,
    /// A record of this length cannot be read.
    Bad(usize, Error),
    /// A record of this length is left out. It still has an event number, since saved jobs have counted it and
    /// a replay drops duplicates by these numbers.
    Skipped(usize),
}

impl Records {
    pub(super) fn new(scan: &Scan, format: &Format) -> Self {
        Records {
            decoder: format.decoder(&scan.fields()),
            keeps_blank_lines: format.is_raw(),
            columns: Columns::new(scan.columns()),
            constants: Vec::new(),
            rows: Vec::new(),
            used: 0,
        }
    }

    /// Has it decode records of the file that the other has begun.
    pub(super) fn beside(mut self, other: &Records) -> Self {
        self.decoder.adopt_file(&other.decoder);
        Records { constants: other.constants.clone(), ..self }
    }

    pub(super) fn decode(&mut self, window: &[u8], at_end: bool, most: usize) -> Stop {
        while self.used < window.len() && self.rows.len() < most {
            let text = &window[self.used..];
            if let Some(csv) = self.decoder.csv() {
                let run = csv.decode_run(text, most - self.rows.len(), &self.constants, &mut self.columns);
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
}
