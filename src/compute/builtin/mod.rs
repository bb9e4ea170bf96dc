//! The tasks that every peer registers.

pub mod count_entries;
pub mod rolling_total;
#[cfg(feature = "sql")]
pub(crate) mod sql_step;
pub mod top_k;
pub mod word_count;
