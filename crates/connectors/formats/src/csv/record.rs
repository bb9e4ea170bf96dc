//! One record with the text of its cells, as the file source reads it: of a bounded size, trimmed outside quotes, and
//! with any text after a closing quote as a part of its cell.

use super::{Dialect, Splitter};
use crate::csv::limits::{COLUMNS, ROW_BYTES};
use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Split {
    /// A record that takes this many bytes, with the first byte of its line break.
    Record(usize),
    /// The text ends within the record; at the end of the file, within quotes.
    Incomplete,
    TooLong,
}

pub struct Record {
    splitter: Splitter,
    /// The record, followed by the cells that are not a range of it.
    text: Vec<u8>,
    /// The first [`COLUMNS`] cells.
    cells: Vec<Range<usize>>,
}

impl Record {
    pub fn new(dialect: Dialect) -> Record {
        Record { splitter: Splitter::keeping(dialect, COLUMNS), text: Vec::new(), cells: Vec::new() }
    }

    pub fn delimiter(&self) -> u8 {
        self.splitter.dialect().delimiter
    }

    /// Splits the record at the start of `input`, which is not a line break.
    pub fn split(&mut self, input: &[u8], at_end: bool) -> Split {
        let (input, fits) = (&input[..input.len().min(ROW_BYTES + 1)], input.len() <= ROW_BYTES);
        self.text.clear();
        self.cells.clear();
        let Some(length) = self.splitter.split(input, at_end && fits) else {
            return if fits { Split::Incomplete } else { Split::TooLong };
        };
        self.text.extend_from_slice(&input[..length]);
        for cell in self.splitter.cells() {
            let text = &input[cell.text.clone()];
            self.cells.push(match cell.after_quote() {
                None => {
                    let start = cell.text.end - text.trim_ascii_start().len();
                    start..start + text.trim_ascii().len()
                }
                Some(after) if after.is_empty() && !cell.is_escaped => cell.text.clone(),
                Some(after) => {
                    let start = self.text.len();
                    self.splitter.unescape(text, &mut self.text);
                    self.text.extend_from_slice(&input[after]);
                    start..self.text.len()
                }
            });
        }
        Split::Record(length)
    }

    /// Splits the next complete record of a sample and moves `at` past it. Returns where it starts.
    pub fn next_in(&mut self, (sample, at_end): (&[u8], bool), at: &mut usize) -> Option<usize> {
        let start = *at + sample[*at..].iter().position(|byte| !matches!(byte, b'\r' | b'\n'))?;
        let Split::Record(length) = self.split(&sample[start..], at_end) else { return None };
        *at = start + length;
        Some(start)
    }

    /// The number of cells, which may exceed [`COLUMNS`].
    #[inline]
    pub fn width(&self) -> usize {
        self.splitter.width()
    }

    /// A cell; empty beyond the last.
    #[inline]
    pub fn cell(&self, index: usize) -> &[u8] {
        self.cells.get(index).map_or(&[], |cell| &self.text[cell.clone()])
    }

    pub fn cells(&self) -> impl Iterator<Item = &[u8]> {
        self.cells.iter().map(|cell| &self.text[cell.clone()])
    }
}
