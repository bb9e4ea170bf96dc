//! Finds a file's delimiter and header row.
//!
//! Where a header is required, [`find`] takes the likeliest of the first rows. Where it is optional, a wrong guess would
//! drop data, so [`match_first_row`] asks for more.

use super::record::Record;
use super::{DELIMITERS, Dialect, Splitter};
use crate::csv::is_delimiter;
use crate::csv::limits::HEADER_ROWS;
use crate::values::names::alike;
use crate::values::text;
use std::cmp::Reverse;
use std::collections::HashMap;

/// The delimiter that a line such as `sep=;` announces.
pub fn announced_delimiter(line: &[u8]) -> Option<u8> {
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
pub fn find(sample: (&[u8], bool), delimiter: Option<u8>, wanted: &[&str]) -> (Dialect, usize) {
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

/// The header of a file that need not have one.
pub struct FirstRow {
    /// The dialect with the delimiter that the row uses.
    pub dialect: Dialect,
    /// Where it ends, with the first byte of its line break.
    pub length: usize,
    /// For each cell up to the last that has a name, the index of its column.
    pub columns: Vec<Option<usize>>,
    /// The text of those cells.
    pub names: Vec<String>,
    /// Whether a blank follows each delimiter.
    pub is_padded: bool,
}

impl FirstRow {
    /// The number of columns that it names.
    pub fn matches(&self) -> usize {
        self.columns.iter().flatten().count()
    }
}

/// The row that names the most `columns`, if it looks like a header.
///
/// It must name all of them, or else at least half of them or two, and have no number. Only titles may precede it,
/// which have fewer cells than it has and than there are columns.
pub fn match_first_row(text: &[u8], dialect: Dialect, detects_delimiter: bool, columns: &[&str]) -> Option<FirstRow> {
    let delimiters = if detects_delimiter { &DELIMITERS[..] } else { std::slice::from_ref(&dialect.delimiter) };
    let rows_by = |delimiter: u8| {
        let (mut splitter, mut start) = (Splitter::new(Dialect { delimiter, ..dialect }), 0);
        std::iter::from_fn(move || {
            let rest = Some(&text[start..]).filter(|rest| !rest.is_empty())?;
            let length = splitter.split(rest, true)?;
            start += length;
            let name = |cell| text::decode(&splitter.text(rest, cell)).map(|name| name.trim().to_owned());
            let mut names: Vec<String> = splitter.cells().iter().map(|cell| name(cell).unwrap_or_default()).collect();
            names.truncate(names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1));
            let is_padded = splitter.is_padded(rest, names.len());
            Some(FirstRow {
                dialect: splitter.dialect(),
                length: start,
                columns: place(columns, &names),
                names,
                is_padded,
            })
        })
    };
    let filled = |row: &FirstRow| row.names.iter().filter(|name| !name.is_empty()).count();
    let first_rows = |delimiter| rows_by(delimiter).take(2 * HEADER_ROWS).filter(|row| filled(row) > 0);
    // A row that fills the table's columns as it is may be the header, but is no title under any delimiter.
    let titles_end = first_rows(dialect.delimiter).take_while(|row| filled(row) < columns.len()).last();
    let titles_end = titles_end.map_or(0, |title| title.length);
    let mut partial: Option<FirstRow> = None;
    for delimiter in delimiters {
        let mut widest_title = 0;
        for row in first_rows(*delimiter) {
            let (matches, width, is_narrow) = (row.matches(), filled(&row), row.length <= titles_end);
            if matches == columns.len() && width > widest_title {
                return Some(row);
            }
            let is_partial = (matches >= 2 || matches * 2 >= columns.len() && widest_title == 0)
                && width > widest_title.max(1)
                && (is_narrow || *delimiter == dialect.delimiter)
                && !row.names.iter().any(|name| name.parse().is_ok_and(f64::is_finite));
            if is_partial {
                partial = partial.filter(|best| best.matches() >= matches).or(Some(row));
                break;
            }
            widest_title = widest_title.max(width);
            if !is_narrow || widest_title >= columns.len() {
                break;
            }
        }
    }
    partial
}

/// The column of each name. Exact names go first, then those that differ in letter case, blanks, `_` and `-`, and then
/// those that differ in any punctuation.
fn place(columns: &[&str], names: &[String]) -> Vec<Option<usize>> {
    let plain = |name: &str| name.to_lowercase().replace([' ', '_', '-'], "");
    let letters = |name: &str| name.to_lowercase().replace(|character: char| !character.is_alphanumeric(), "");
    let (mut placed, mut open) = (vec![None; names.len()], Vec::from_iter(0..columns.len()));
    for form in [&str::to_owned as &dyn Fn(&str) -> String, &plain, &letters] {
        let mut cells = HashMap::new();
        for (cell, name) in names.iter().enumerate().rev().filter(|(cell, _)| placed[*cell].is_none()) {
            cells.insert(form(name), cell);
        }
        cells.remove("");
        open.retain(|at| cells.remove(&form(columns[*at])).map(|cell| placed[cell] = Some(*at)).is_none());
    }
    placed
}
