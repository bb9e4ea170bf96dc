//! Scalar expressions: their way through DataFusion, to their stored form.

mod convert;
pub mod parameters;
pub mod rewrite;
#[cfg(test)]
mod tests;

pub use convert::from_datafusion;
