//! Aggregate functions with Flink's semantics and result types. Streaming and batch queries share them.

mod accumulator;
mod call;
mod function;
mod groups;
mod numbers;
#[cfg(test)]
mod tests;

pub(crate) use accumulator::Accumulator;
pub(crate) use call::{Call, State};
pub(crate) use function::is_built_in;
pub use function::{DECLARED, Function, result_type};
pub use groups::Groups;
