//! The limits of the file source. docs/FILES.md and docs/LIMITS.md state them.

/// The longest row or line, in bytes of UTF-8, without its line break.
pub(crate) const ROW_BYTES: usize = 1 << 20;
/// The most cells in a CSV row, which is the width of a spreadsheet.
pub(crate) const COLUMNS: usize = 16_384;
/// The header is among this many first rows.
pub(crate) const HEADER_ROWS: usize = 100;
/// This many first rows of a file settle the decimal mark and date order of a column.
pub(crate) const SAMPLE_ROWS: usize = 1_000;
/// The most files in a checkpoint. With [`NAME_BYTES`] it keeps a checkpoint under 1 MiB.
pub(super) const FILES: usize = 10_000;
/// The most files in a listing.
pub(super) const LISTED_FILES: usize = 1_000_000;
/// The most bytes of file names in a checkpoint.
pub(super) const NAME_BYTES: usize = 640 << 10;
/// The most bytes of a bad row that go into its dead letter.
pub(super) const DEAD_LETTER_BYTES: usize = 64 << 10;
/// A file that has lost its ending and more than this many bytes counts as cut off, not as corrected.
pub(super) const CUT_BYTES: u64 = 1 << 10;
