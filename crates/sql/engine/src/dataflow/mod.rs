//! Builds the pipeline that runs a plan.

#[cfg(test)]
mod tests;

#[cfg(test)]
pub(crate) use keystead_sql_streaming::dataflow::testing;
pub use keystead_sql_streaming::dataflow::{RESULT, build, decode_change};
