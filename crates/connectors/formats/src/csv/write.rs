//! Writes cells: quotes those that need it, and keeps spreadsheets from evaluating text.

use super::{DELIMITERS, Dialect};

/// Which cells get quotes, besides those that the dialect could not read otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quoting {
    /// Those that start like a comment. With a guard, also those with a semicolon or tab, where a spreadsheet may split
    /// a cell and evaluate the rest.
    Sparing,
    /// Those with any usual delimiter or with white space at an end, for readers that detect the one and trim the other.
    Portable,
    /// All.
    Always,
}

/// Which text gets a leading apostrophe, so that a spreadsheet does not evaluate it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guard {
    /// None.
    Off,
    /// Text for which [`is_formula`] holds, also after apostrophes, so that [`Guard::remove`] can undo it.
    Reversible,
}

impl Guard {
    fn applies_to(self, text: &str) -> bool {
        self == Guard::Reversible && is_formula(text.trim_start_matches('\''))
    }

    /// As [`Guard::remove`], for bytes that need not be UTF-8.
    #[inline]
    pub fn remove_from(self, text: &[u8]) -> &[u8] {
        match text {
            [b'\'', rest @ ..] if self.applies_to(&String::from_utf8_lossy(rest)) => rest,
            _ => text,
        }
    }

    /// The text without the apostrophe that this guard would have added.
    pub fn remove(self, text: &str) -> &str {
        text.strip_prefix('\'').filter(|rest| self.applies_to(rest)).unwrap_or(text)
    }
}

/// Whether a spreadsheet would run a cell with this text. A leading apostrophe prevents that. A sign or `@` alone
/// does not make a formula: it also starts numbers, phone numbers, handles and the items of lists.
pub fn is_formula(text: &str) -> bool {
    let mut characters = text.trim_start().chars();
    let (first, rest) = (characters.next(), characters.as_str());
    match first {
        Some('=' | '\u{ff1d}') => true,
        Some('+' | '-' | '\u{ff0b}' | '\u{ff0d}') => calls_or_links(rest) || calculates(rest),
        Some('@' | '\u{ff20}') => calls_or_links(rest),
        _ => false,
    }
}

/// Whether it may call a function, as `SUM(` does, start a program, as `cmd|` does, or name another sheet or file.
fn calls_or_links(text: &str) -> bool {
    let calls = text.rsplit_once(['(', '\u{ff08}']).is_some_and(|(before, _)| before.contains(char::is_alphabetic));
    let names_sheet =
        text.split('!').skip(1).any(|after| after.starts_with(|it: char| it.is_alphanumeric() || it == '$'));
    calls || names_sheet || text.contains(['|', '[', '\\']) || text.contains("'#")
}

/// Whether what follows a sign has an operator that no phone number has, or starts with a cell such as `A1`.
fn calculates(text: &str) -> bool {
    let column = text.trim_start_matches(['$', '(', '+', '-']);
    let row = column.trim_start_matches(|it: char| it.is_ascii_alphabetic());
    let is_cell = (1..=3).contains(&(column.len() - row.len()))
        && row.trim_start_matches('$').starts_with(|it: char| it.is_ascii_digit());
    is_cell || (text.contains(['+', '*', '^', '&', '=', '<', '>']) && text.parse::<f64>().is_err())
}

/// A cell has a delimiter or a line break, and the dialect has neither quotes nor escapes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unwritable;

/// How cells are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Style {
    /// Which cells get quotes.
    pub quoting: Quoting,
    /// Which text is guarded.
    pub guard: Guard,
}

impl Style {
    /// Text as a cell of [`Dialect::STANDARD`].
    pub fn cell(self, text: &str) -> String {
        let mut cell = text.as_bytes().to_vec();
        // The dialect has quotes, so this cannot fail, and it only inserts ASCII.
        let _ = self.close_cell(Dialect::STANDARD, &mut cell, 0, true);
        String::from_utf8(cell).unwrap_or_default()
    }

    /// Turns what has been appended from `start` into a cell. Only text is guarded.
    ///
    /// After an error the cell ends before the character that cannot be written.
    #[inline]
    pub fn close_cell(
        self,
        dialect: Dialect,
        out: &mut Vec<u8>,
        start: usize,
        is_text: bool,
    ) -> Result<(), Unwritable> {
        let is_guarded = is_text
            && self.guard != Guard::Off
            && str::from_utf8(&out[start..]).is_ok_and(|text| self.guard.applies_to(text));
        let is_enclosed = out[start..].iter().any(|byte| dialect.ends_cell(*byte) || dialect.is_doubled(*byte))
            || (dialect.quote.is_some() && self.prefers_quotes(&out[start..]));
        if is_guarded {
            out.insert(start, b'\'');
        }
        // The apostrophe may be one of the dialect's characters.
        if is_enclosed || (is_guarded && (dialect.ends_cell(b'\'') || dialect.is_doubled(b'\''))) {
            return dialect.enclose(out, start);
        }
        Ok(())
    }

    #[inline]
    fn prefers_quotes(self, text: &[u8]) -> bool {
        match self.quoting {
            Quoting::Sparing => {
                text.starts_with(b"#") || (self.guard != Guard::Off && memchr::memchr2(b';', b'\t', text).is_some())
            }
            Quoting::Portable => {
                text.iter().any(|byte| DELIMITERS.contains(byte))
                    || str::from_utf8(text).is_ok_and(|text| text.trim() != text)
            }
            Quoting::Always => true,
        }
    }
}

impl Dialect {
    /// Ends the record that has been appended from `start`, without a line break. Readers skip an empty line, so one
    /// empty cell gets quotes.
    #[inline]
    pub fn close_record(self, out: &mut Vec<u8>, start: usize) {
        if out.len() == start {
            out.extend(self.quote.into_iter().flat_map(|quote| [quote; 2]));
        }
    }

    #[inline]
    fn ends_cell(self, byte: u8) -> bool {
        byte == self.delimiter || matches!(byte, b'\r' | b'\n')
    }

    #[inline]
    fn is_doubled(self, byte: u8) -> bool {
        Some(byte) == self.quote || Some(byte) == self.escape
    }

    /// Puts quotes around the cell at `start`; in a dialect without quotes, escapes what would end it.
    fn enclose(self, out: &mut Vec<u8>, start: usize) -> Result<(), Unwritable> {
        let text = out.split_off(start);
        out.extend(self.quote);
        for byte in text {
            if self.is_doubled(byte) {
                out.push(byte);
            } else if self.ends_cell(byte) && self.quote.is_none() {
                out.push(self.escape.ok_or(Unwritable)?);
            }
            out.push(byte);
        }
        out.extend(self.quote);
        Ok(())
    }
}
