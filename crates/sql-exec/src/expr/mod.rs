//! Scalar expressions: their stored form, their way through DataFusion, and evaluation.

pub(crate) mod batch;
mod convert;
pub(crate) mod node;
pub(crate) mod rewrite;
mod row;
mod stored;
#[cfg(test)]
mod tests;
mod tree;

pub use crate::functions::cast::cast_value;
pub use row::RowEvaluator;
pub use tree::Expr;
