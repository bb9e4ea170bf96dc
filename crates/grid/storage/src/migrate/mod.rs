//! Directories that an earlier release has written: converts their layout, and reads them without changing them.

mod inspect;
pub(crate) mod sled_layout;

pub use inspect::checkpoint_rows;
