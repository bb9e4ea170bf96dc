//! Finds a CSV file's delimiter and header row, below any title rows.

use super::limits::HEADER_ROWS;
use super::record::{Dialect, Record};
use crate::options::is_delimiter;
use crate::values::names::alike;
use crate::values::text;
use std::cmp::Reverse;

const DELIMITERS: [u8; 4] = [b',', b';', b'\t', b'|'];

/// The delimiter that a line such as `sep=;` announces.
pub(super) fn announced_delimiter(line: &[u8]) -> Option<u8> {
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
pub(super) fn find(sample: (&[u8], bool), delimiter: Option<u8>, wanted: &[&str]) -> (Dialect, usize) {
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
    (Dialect { delimiter, padded: delimiter != b' ' && line.windows(2).any(|pair| pair == [delimiter, b' ']) }, start)
}

fn candidates(sample: (&[u8], bool), delimiter: u8, wanted: &[&str]) -> Vec<Candidate> {
    let mut record = Record::new(Dialect { delimiter, padded: delimiter != b' ' });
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
