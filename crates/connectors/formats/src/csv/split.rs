//! Splits a record in place: cells are ranges of the input, and only those with escapes are copied.
//!
//! `csv-core` copies every byte through a state machine, which is slower on rows like Nexmark's. It also has no escapes
//! outside quotes, and neither says which cells were quoted nor reports text after a closing quote.

use super::Dialect;
use std::borrow::Cow;
use std::ops::Range;

/// Where a cell is in its record.
#[derive(Clone, Debug)]
pub struct Cell {
    /// Without the enclosing quotes.
    pub(super) text: Range<usize>,
    /// The position of the delimiter or line break that follows.
    end: usize,
    /// Whether it has escapes or doubled quotes to remove.
    pub(super) is_escaped: bool,
}

impl Cell {
    /// Whether it has no text, with or without quotes.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    /// Whether it is in quotes.
    #[inline]
    pub fn is_quoted(&self) -> bool {
        self.text.end < self.end
    }

    /// What stands between the closing quote and the cell's end. `None` if the cell has no quotes.
    #[inline]
    pub(super) fn after_quote(&self) -> Option<Range<usize>> {
        self.is_quoted().then_some(self.text.end + 1..self.end)
    }
}

/// Finds the cells of one record at a time.
pub struct Splitter {
    dialect: Dialect,
    max_cells: usize,
    cells: Vec<Cell>,
    width: usize,
    has_stray_text: bool,
}

impl Splitter {
    /// A splitter that keeps every cell.
    pub fn new(dialect: Dialect) -> Splitter {
        Splitter::keeping(dialect, usize::MAX)
    }

    /// A splitter that only counts the cells after the first `max_cells`.
    pub(super) fn keeping(dialect: Dialect, max_cells: usize) -> Splitter {
        let dialect = Dialect { padded: dialect.padded && dialect.delimiter != b' ', ..dialect };
        Splitter { dialect, max_cells, cells: Vec::new(), width: 0, has_stray_text: false }
    }

    /// The dialect that it reads.
    #[inline]
    pub fn dialect(&self) -> Dialect {
        self.dialect
    }

    /// Whether the last record has several cells among its first `width`, with a blank after each delimiter.
    pub(super) fn is_padded(&self, record: &[u8], width: usize) -> bool {
        width > 1 && self.cells[..width - 1].iter().all(|cell| record.get(cell.end + 1) == Some(&b' '))
    }

    /// Splits the record that starts the text, and returns its length with the first byte of its line break.
    ///
    /// `None` if the text ends within the record. If the input ends with the text (`at_end`), that means within quotes.
    #[inline]
    pub fn split(&mut self, text: &[u8], at_end: bool) -> Option<usize> {
        self.cells.clear();
        (self.width, self.has_stray_text) = (0, false);
        let mut at = 0;
        loop {
            let blanks = text[at..].iter().take_while(|byte| **byte == b' ' && self.dialect.padded).count();
            let cell = match self.dialect.quote {
                Some(quote) if text.get(at + blanks) == Some(&quote) => {
                    let cell = self.quoted(text, at + blanks + 1, quote)?;
                    self.has_stray_text |= !text[cell.text.end + 1..cell.end].trim_ascii().is_empty();
                    cell
                }
                _ => self.plain(text, at),
            };
            let end = cell.end;
            self.width += 1;
            if self.width <= self.max_cells {
                self.cells.push(cell);
            }
            if text.get(end) != Some(&self.dialect.delimiter) {
                return (end < text.len() || at_end).then(|| text.len().min(end + 1));
            }
            at = end + 1;
        }
    }

    #[inline]
    fn plain(&self, text: &[u8], start: usize) -> Cell {
        let (mut at, mut is_escaped) = (start, false);
        loop {
            let end = at + self.length(&text[at..]);
            let Some(escape) = self.dialect.escape.and_then(|escape| memchr::memchr(escape, &text[at..end])) else {
                return Cell { text: start..end, end, is_escaped };
            };
            (at, is_escaped) = (text.len().min(at + escape + 2), true);
        }
    }

    /// The number of bytes before the next delimiter or line break.
    #[inline]
    fn length(&self, text: &[u8]) -> usize {
        let delimiter = self.dialect.delimiter;
        // Most numbers end before a call of `memchr` would have paid off.
        let near = text.iter().take(6).position(|byte| *byte == delimiter || matches!(byte, b'\n' | b'\r'));
        near.or_else(|| memchr::memchr3(delimiter, b'\n', b'\r', text)).unwrap_or(text.len())
    }

    fn quoted(&self, text: &[u8], start: usize, quote: u8) -> Option<Cell> {
        let mut at = start;
        loop {
            let found = at + memchr::memchr2(quote, self.dialect.escape.unwrap_or(quote), text.get(at..)?)?;
            if text[found] == quote && text.get(found + 1) != Some(&quote) {
                return Some(Cell { text: start..found, end: self.plain(text, found + 1).end, is_escaped: at > start });
            }
            at = found + 2;
        }
    }

    /// The cells of the record that was split last.
    #[inline]
    pub fn cells(&self) -> &[Cell] {
        &self.cells
    }

    /// The number of cells, including those that were not kept.
    #[inline]
    pub fn width(&self) -> usize {
        self.width
    }

    /// Whether something other than white space follows a closing quote within its cell.
    #[inline]
    pub fn has_stray_text(&self) -> bool {
        self.has_stray_text
    }

    /// The text of a cell of `record`, without quotes and escapes.
    #[inline]
    pub fn text<'a>(&self, record: &'a [u8], cell: &Cell) -> Cow<'a, [u8]> {
        let text = &record[cell.text.clone()];
        if !cell.is_escaped {
            return Cow::Borrowed(text);
        }
        let mut plain = Vec::with_capacity(text.len());
        self.unescape(text, &mut plain);
        Cow::Owned(plain)
    }

    pub(super) fn unescape(&self, text: &[u8], out: &mut Vec<u8>) {
        let mut bytes = text.iter().copied().peekable();
        while let Some(byte) = bytes.next() {
            if Some(byte) == self.dialect.escape {
                out.extend(bytes.next().map(|escaped| match escaped {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    other => other,
                }));
            } else {
                bytes.next_if(|next| *next == byte && Some(byte) == self.dialect.quote);
                out.push(byte);
            }
        }
    }
}
