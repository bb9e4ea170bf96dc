//! Scalar expressions: their stored form, Flink's functions, and evaluation.

mod tree;

pub use tree::Expr;
