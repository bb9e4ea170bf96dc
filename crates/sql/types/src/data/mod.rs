//! SQL types and values, and their encodings.

pub mod arrow;
pub mod calendar;
pub mod cells;
pub mod codec;
pub mod decimal;
mod details;
pub mod instants;
pub mod json;
pub mod multiset;
#[cfg(any(test, feature = "test-util"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod text;
mod types;
mod value;

pub use details::{DefaultValue, Details};
pub use types::{Column, SqlType};
pub use value::{Row, Value};
