//! Aggregate functions with Flink's semantics and result types. Streaming and batch queries share them.

mod accumulator;
mod call;
mod declare;
mod function;
mod numbers;
#[cfg(test)]
mod tests;

pub(crate) use accumulator::Accumulator;
pub(crate) use call::{Call, State};
pub(crate) use declare::{declarations, declare};
#[cfg(test)]
pub(crate) use function::result_type;
pub(crate) use function::{Function, is_built_in};
