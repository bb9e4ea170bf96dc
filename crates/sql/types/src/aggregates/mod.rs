//! Aggregate functions with Flink's semantics and result types. Streaming and batch queries share them.

mod accumulator;
mod bag;
mod call;
mod collections;
mod function;
mod groups;
mod numbers;
pub mod percentile;
#[cfg(test)]
mod tests;

pub use accumulator::Accumulator;
pub use call::{Call, State};
pub(crate) use function::is_built_in;
pub use function::{DECLARED, Function, LATER, SORTED, result_type};
pub use groups::Groups;

use crate::data::SqlType;
use serde::{Deserialize, Serialize};

/// A call of an aggregate function.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Aggregate {
    /// The function's name in lower case.
    pub function: String,
    /// The argument columns; none for `COUNT(*)`.
    pub arguments: Vec<usize>,
    /// Whether each value counts once.
    pub distinct: bool,
    /// A boolean column; only rows where it is true count.
    pub filter: Option<usize>,
    /// The type of the result.
    pub ty: SqlType,
}
