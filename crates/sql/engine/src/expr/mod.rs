//! Scalar expressions: their stored form, their way through DataFusion, and evaluation.

mod convert;
pub(crate) mod parameters;
pub(crate) mod rewrite;
#[cfg(test)]
mod tests;

pub(crate) use convert::from_datafusion;
pub use keystead_sql_streaming::expr::{Expr, RowEvaluator, cast_value};
