//! The tasks that every peer registers.

pub mod count_entries;
pub mod rolling_total;
pub mod top_k;
pub mod word_count;
