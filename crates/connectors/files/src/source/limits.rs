//! The limits of the file source. docs/FILES.md and docs/LIMITS.md state them.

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
