//! The CSV syntax that pipelines, SQL and the command line share: splitting records, finding the header and writing
//! cells. Pipelines and SQL also share the notations of numbers and times.

pub mod header;
pub mod limits;
pub mod notation;
pub mod record;
mod run;
mod split;
#[cfg(test)]
mod tests;
mod write;

pub use header::{FirstRow, match_first_row};
pub use notation::Notation;
pub use run::Run;
pub use split::{Cell, Splitter};
pub use write::{Guard, Quoting, Style, Unwritable, is_formula};

/// The delimiters that are tried when none is given, in order of preference.
const DELIMITERS: [u8; 4] = *b",;\t|";

/// The characters that give a file its structure. A record ends with CR, LF or both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dialect {
    /// Separates cells.
    pub delimiter: u8,
    /// Encloses a cell, and is doubled within it.
    pub quote: Option<u8>,
    /// Makes the next character text, inside and outside quotes. Before `n`, `r` and `t` it acts as in C.
    pub escape: Option<u8>,
    /// Whether a quote that follows only blanks opens a quoted cell. Ignored if the delimiter is a blank.
    pub padded: bool,
}

impl Dialect {
    /// The dialect of RFC 4180.
    pub const STANDARD: Dialect = Dialect { delimiter: b',', quote: Some(b'"'), escape: None, padded: false };
}

/// Whether a character can separate cells.
pub fn is_delimiter(character: char) -> bool {
    character.is_ascii() && !matches!(character, '"' | '\r' | '\n')
}
