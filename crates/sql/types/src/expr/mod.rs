//! Scalar expressions: their stored form and their evaluation.

pub mod batch;
mod lists;
pub(crate) mod node;
mod row;
mod stored;
#[cfg(test)]
mod tests;
mod tree;

pub use crate::functions::cast::cast_value;
pub use row::RowEvaluator;
pub use tree::Expr;
