//! The limits of rows in text files. docs/FILES.md and docs/LIMITS.md state them.

/// The longest row or line, in bytes of UTF-8, without its line break.
pub const ROW_BYTES: usize = 1 << 20;
/// The most cells in a CSV row, which is the width of a spreadsheet.
pub const COLUMNS: usize = 16_384;
/// The header is among this many first rows.
pub const HEADER_ROWS: usize = 100;
/// This many first rows of a file settle the decimal mark and date order of a column.
pub const SAMPLE_ROWS: usize = 1_000;
