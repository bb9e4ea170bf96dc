//! Finds a file's delimiter and header row.
//!
//! Where a header is required, [`find`] takes the likeliest of the first rows. Where it is optional, a wrong guess would
//! drop data, so [`match_first_row`] accepts only a first row that names every column.

use super::record::Record;
use super::{DELIMITERS, Dialect, Splitter};
use crate::files::limits::HEADER_ROWS;
use crate::options::is_delimiter;
use crate::values::names::alike;
use crate::values::text;
use std::cmp::Reverse;

/// The delimiter that a line such as `sep=;` announces.
pub(crate) fn announced_delimiter(line: &[u8]) -> Option<u8> {
    let (start, rest) = line.strip_prefix(b"\"").unwrap_or(line).split_at_checked(4)?;
    let (&delimiter, rest) = rest.split_first()?;
    let is_alone = rest.iter().all(|byte| *byte == delimiter || matches!(byte, b'"' | b' '));
    (start.eq_ignore_ascii_case(b"sep=") && is_alone && is_delimiter(delimiter.into())).then_some(delimiter)
}

/// One of the first rows, split by one delimiter.
struct Candidate {
    start: usize,
    width: usize,
    filled: usize,
    /// How many of the wanted names it has.
    matches: usize,
}

/// The dialect and the offset of the table's first row.
///
/// That is the row with the most of the `wanted` names. If no row has any, it is the first that fills more than half
/// of the table's width.
pub(crate) fn find(sample: (&[u8], bool), delimiter: Option<u8>, wanted: &[&str]) -> (Dialect, usize) {
    let delimiters = delimiter.as_ref().map_or(&DELIMITERS[..], std::slice::from_ref);
    let best = delimiters.iter().filter_map(|&delimiter| {
        let rows = candidates(sample, delimiter, wanted);
        let agreeing = |width: usize| if width > 1 { rows.iter().filter(|row| row.width == width).count() } else { 0 };
        let named = rows.iter().filter(|row| row.matches > 0).min_by_key(|row| Reverse((row.matches, row.width > 1)));
        let width = rows.iter().map(|row| row.width).max_by_key(|width| (agreeing(*width), *width))?;
        let row = named.or_else(|| rows.iter().find(|row| row.filled * 2 > width)).or(rows.first())?;
        Some(((row.matches, row.width > 1, agreeing(row.width), row.width), delimiter, row.start))
    });
    let (_, delimiter, start) =
        best.min_by_key(|(score, ..)| Reverse(*score)).unwrap_or((Default::default(), delimiters[0], 0));
    let line = sample.0[start..].split(|byte| matches!(byte, b'\r' | b'\n')).next().unwrap_or_default();
    let padded = line.windows(2).any(|pair| pair == [delimiter, b' ']);
    (Dialect { delimiter, padded, ..Dialect::STANDARD }, start)
}

fn candidates(sample: (&[u8], bool), delimiter: u8, wanted: &[&str]) -> Vec<Candidate> {
    let mut record = Record::new(Dialect { delimiter, padded: true, ..Dialect::STANDARD });
    let (mut rows, mut at) = (Vec::new(), 0);
    while rows.len() < HEADER_ROWS
        && let Some(start) = record.next_in(sample, &mut at)
    {
        let names: Vec<_> = record.cells().filter(|cell| !cell.is_empty()).map(text::lossy).collect();
        let matches = wanted.iter().filter(|wanted| names.iter().any(|name| alike(name, wanted))).count();
        if !names.is_empty() {
            rows.push(Candidate { start, width: record.width(), filled: names.len(), matches });
        }
    }
    rows
}

/// A first row that is a header.
pub struct FirstRow {
    /// The dialect with the delimiter that the row uses.
    pub dialect: Dialect,
    /// Its length, with the first byte of its line break.
    pub length: usize,
    /// For each cell up to the last that has a name, the index of its column.
    pub columns: Vec<Option<usize>>,
}

/// The record that starts the text, if it has a cell for each of the `columns`. Names are compared exactly, or else
/// without letter case, blanks, `_` and `-`.
pub fn match_first_row(text: &[u8], dialect: Dialect, detects_delimiter: bool, columns: &[&str]) -> Option<FirstRow> {
    let delimiters = if detects_delimiter { &DELIMITERS[..] } else { std::slice::from_ref(&dialect.delimiter) };
    delimiters.iter().find_map(|&delimiter| {
        let mut splitter = Splitter::new(Dialect { delimiter, ..dialect });
        let length = splitter.split(text, true)?;
        let name = |cell| text::decode(&splitter.text(text, cell), false).map(|name| name.trim().to_owned());
        let names: Vec<String> = splitter.cells().iter().map(|cell| name(cell).unwrap_or_default()).collect();
        Some(FirstRow { dialect: splitter.dialect(), length, columns: place(columns, &names)? })
    })
}

/// The column of each name. `None` if a column has no name, or shares one with another.
fn place(columns: &[&str], names: &[String]) -> Option<Vec<Option<usize>>> {
    let plain = |name: &str| name.to_lowercase().replace([' ', '_', '-'], "");
    let mut placed = vec![None; names.iter().rposition(|name| !name.is_empty())? + 1];
    for (at, column) in columns.iter().enumerate() {
        let exact = names.iter().position(|name| name == column);
        let cell = exact.or_else(|| names.iter().position(|name| plain(name) == plain(column)))?;
        placed.get_mut(cell)?.replace(at).is_none().then_some(())?;
    }
    Some(placed)
}
