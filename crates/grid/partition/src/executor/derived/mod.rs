//! Rows that follow from the changes of entries, and are written in the same batch.

pub(super) mod indexes;
pub(super) mod journals;
