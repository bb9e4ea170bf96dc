//! Splits one CSV record into cells, in buffers of a bounded size.

use super::limits::{COLUMNS, ROW_BYTES};
use csv_core::{ReadFieldResult, Reader, ReaderBuilder};
use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Dialect {
    pub(super) delimiter: u8,
    /// Blanks follow the delimiters, so a quote after blanks opens a quoted cell.
    pub(super) padded: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Split {
    /// A record that takes this many bytes, with the first byte of its line break.
    Record(usize),
    /// The text ends within the record; at the end of the file, within quotes.
    Incomplete,
    TooLong,
}

pub(super) struct Record {
    parser: Box<Reader>,
    pub(super) dialect: Dialect,
    text: Vec<u8>,
    /// The first [`COLUMNS`] cells.
    cells: Vec<Range<usize>>,
    width: usize,
}

impl Record {
    pub(super) fn new(dialect: Dialect) -> Record {
        let parser = Box::new(ReaderBuilder::new().delimiter(dialect.delimiter).build());
        Record { parser, dialect, text: Vec::new(), cells: Vec::new(), width: 0 }
    }

    /// Splits the record at the start of `input`, which is not a line break. Cells without quotes are trimmed.
    pub(super) fn split(&mut self, input: &[u8], at_end: bool) -> Split {
        let input = &input[..input.len().min(ROW_BYTES + 1)];
        if self.text.len() < input.len() + 2 {
            self.text.resize(input.len() + 2, 0);
        }
        self.cells.clear();
        self.width = 0;
        self.parser.reset();
        // A parser that has read nothing would drop a byte order mark, and take one alone for the end of the input.
        self.parser.read_field(b"\n", &mut self.text);
        let (mut read, mut written) = (0, 0);
        loop {
            if self.dialect.padded {
                let blanks = input[read..].iter().take_while(|byte| **byte == b' ').count();
                read += if input.get(read + blanks) == Some(&b'"') { blanks } else { 0 };
            }
            let (start, is_quoted) = (written, input.get(read) == Some(&b'"'));
            let mut result = ReadFieldResult::InputEmpty;
            if read < input.len() {
                let step = self.parser.read_field(&input[read..], &mut self.text[written..]);
                (result, read, written) = (step.0, read + step.1, written + step.2);
            }
            if result == ReadFieldResult::InputEmpty {
                if input.len() > ROW_BYTES {
                    return Split::TooLong;
                } else if at_end {
                    // Unlike the end of input, a line break does not close an open quote.
                    result = self.parser.read_field(b"\n", &mut self.text[written..]).0;
                }
            }
            let ReadFieldResult::Field { record_end } = result else { return Split::Incomplete };
            self.push(start..written, is_quoted);
            if record_end {
                return Split::Record(read);
            }
        }
    }

    fn push(&mut self, mut cell: Range<usize>, is_quoted: bool) {
        self.width += 1;
        if !is_quoted {
            cell.start = cell.end - self.text[cell.clone()].trim_ascii_start().len();
            cell.end = cell.start + self.text[cell.clone()].trim_ascii_end().len();
        }
        if self.width <= COLUMNS {
            self.cells.push(cell);
        }
    }

    /// Splits the next complete record of a sample and moves `at` past it. Returns where it starts.
    pub(super) fn next_in(&mut self, (sample, at_end): (&[u8], bool), at: &mut usize) -> Option<usize> {
        let start = *at + sample[*at..].iter().position(|byte| !matches!(byte, b'\r' | b'\n'))?;
        let Split::Record(length) = self.split(&sample[start..], at_end) else { return None };
        *at = start + length;
        Some(start)
    }

    /// The number of cells, which may exceed [`COLUMNS`].
    #[inline]
    pub(super) fn width(&self) -> usize {
        self.width
    }

    /// A cell; empty beyond the last.
    #[inline]
    pub(super) fn cell(&self, index: usize) -> &[u8] {
        self.cells.get(index).map_or(&[], |cell| &self.text[cell.clone()])
    }

    pub(super) fn cells(&self) -> impl Iterator<Item = &[u8]> {
        self.cells.iter().map(|cell| &self.text[cell.clone()])
    }
}
