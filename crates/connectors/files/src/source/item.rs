//! What the parser of a format makes of one row.

use super::limits::DEAD_LETTER_BYTES;
use keystead_formats::csv::limits::ROW_BYTES;
use keystead_formats::values::{Problem, text};
use keystead_stream::ErrorKind;

pub(super) enum Item<T> {
    Event(T),
    Bad {
        kind: ErrorKind,
        problem: Problem,
        text: String,
    },
    /// A row that is blank or left out.
    Skipped,
    End,
}

impl<T> Item<T> {
    pub(super) fn bad(problem: Problem, row: &[u8]) -> Self {
        Item::Bad { kind: ErrorKind::BadInput, problem, text: excerpt(row) }
    }

    pub(super) fn too_large(cause: String, row: &[u8]) -> Self {
        Item::Bad { kind: ErrorKind::TooLarge, problem: Problem::new(cause), text: excerpt(row) }
    }

    pub(super) fn too_long(row: &[u8]) -> Self {
        Item::too_large(format!("the row is longer than {} MiB", ROW_BYTES >> 20), row)
    }
}

fn excerpt(row: &[u8]) -> String {
    let is_boundary = |at: &usize| row.get(*at).is_none_or(|byte| byte & 0xC0 != 0x80);
    let most = row.len().min(DEAD_LETTER_BYTES);
    let end = (most.saturating_sub(3)..=most).rev().find(is_boundary).unwrap_or(most);
    text::lossy(&row[..end]).trim_end_matches(['\r', '\n']).to_owned()
}

/// Counts the rows of a source as they are read.
#[derive(Clone, Copy, Default)]
pub(super) struct Count {
    /// Data rows in all files, including bad and skipped ones but not empty lines.
    pub(super) rows: u64,
    /// The line on which the last row starts.
    pub(super) line: u64,
}
