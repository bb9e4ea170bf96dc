//! Splits a script into statements without tokenising it, so that one that is too long is refused quickly.

use super::limits::MAX_STATEMENT_BYTES;
use super::names::{position, refuse};
use datafusion::sql::sqlparser::tokenizer::Location;
use keystead_stream::Result;
use std::ops::Range;

/// The text of one statement, and where it starts in the script.
pub(super) struct Piece<'a> {
    pub(super) text: &'a str,
    pub(super) start: Location,
}

/// The statements of a script, without their semicolons.
pub fn split(text: &str) -> Result<Vec<&str>> {
    Ok(pieces(text)?.into_iter().map(|piece| piece.text).collect())
}

/// Whether the text ends with a whole statement and its semicolon.
pub fn is_complete(text: &str) -> bool {
    scan(text).1
}

pub(super) fn pieces(text: &str) -> Result<Vec<Piece<'_>>> {
    let (mut start, mut seen) = (Location::new(1, 1), 0);
    let piece = |range: Range<usize>| {
        text[seen..range.start].chars().for_each(|letter| advance(&mut start, letter));
        seen = range.start;
        if range.len() > MAX_STATEMENT_BYTES {
            let cause = format!("the statement has {} bytes; the limit is {MAX_STATEMENT_BYTES}", range.len());
            return Err(refuse(cause, "split it, or load the rows from a file").at(position(start)));
        }
        Ok(Piece { text: text[range].trim_end(), start })
    };
    scan(text).0.into_iter().map(piece).collect()
}

/// Moves a position past a character, as sqlparser's tokenizer does.
pub(super) fn advance(at: &mut Location, letter: char) {
    *at = if letter == '\n' { Location::new(at.line + 1, 1) } else { Location::new(at.line, at.column + 1) };
}

/// The byte ranges of the statements, and whether the last one is terminated.
fn scan(text: &str) -> (Vec<Range<usize>>, bool) {
    let mut ranges = Vec::new();
    let mut start = None;
    let mut at = text.len() - text.trim_start_matches('\u{feff}').len();
    // The previous word, the number of items since the last semicolon, and whether a statement set is open.
    let (mut previous, mut items, mut in_set) = ("", 0, false);
    while let Some(letter) = text[at..].chars().next() {
        let rest = &text[at..];
        let length = if letter.is_whitespace() {
            letter.len_utf8()
        } else if rest.starts_with("--") {
            rest.find('\n').unwrap_or(rest.len())
        } else if let Some(comment) = rest.strip_prefix("/*") {
            let Some(end) = comment.find("*/") else {
                start.get_or_insert(at);
                break;
            };
            end + 4
        } else if letter == ';' {
            in_set &= !(items == 1 && previous.eq_ignore_ascii_case("END"));
            if !in_set {
                ranges.extend(start.take().map(|start| start..at));
            }
            (previous, items) = ("", 0);
            1
        } else {
            start.get_or_insert(at);
            let length = item_length(rest, letter);
            let word = &rest[..length];
            in_set |= items < 6 && previous.eq_ignore_ascii_case("STATEMENT") && word.eq_ignore_ascii_case("SET");
            (previous, items) = (word, items + 1);
            length
        };
        at += length;
    }
    let complete = start.is_none() && !ranges.is_empty();
    ranges.extend(start.map(|start| start..text.len()));
    (ranges, complete)
}

/// The length of the word, quoted text or symbol that `rest` starts with.
fn item_length(rest: &str, first: char) -> usize {
    let in_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    if matches!(first, '\'' | '"' | '`') {
        rest[1..].find(first).map_or(rest.len(), |end| end + 2)
    } else if matches!(first, 'e' | 'E') && rest[1..].starts_with('\'') {
        let mut escaped = false;
        let is_end = |byte: u8| {
            let ends = byte == b'\'' && !escaped;
            escaped = byte == b'\\' && !escaped;
            ends
        };
        rest.bytes().skip(2).position(is_end).map_or(rest.len(), |end| end + 3)
    } else if in_word(first) {
        rest.find(|letter| !in_word(letter)).unwrap_or(rest.len())
    } else {
        first.len_utf8()
    }
}
