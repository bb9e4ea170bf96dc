//! SQL types and values, and their encodings.

pub mod arrow;
#[doc(hidden)]
pub mod calendar;
#[doc(hidden)]
pub mod cells;
#[doc(hidden)]
pub mod codec;
#[doc(hidden)]
pub mod decimal;
mod details;
#[doc(hidden)]
pub mod instants;
pub mod json;
#[doc(hidden)]
pub mod multiset;
#[cfg(any(test, feature = "test-util"))]
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod text;
mod types;
mod value;

pub use details::{DefaultValue, Details};
pub use types::{Column, SqlType};
pub use value::{Row, Value};
