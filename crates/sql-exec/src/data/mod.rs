//! SQL types and values, and their encodings.

pub mod arrow;
pub(crate) mod calendar;
pub(crate) mod cells;
pub(crate) mod codec;
pub(crate) mod decimal;
pub mod json;
#[cfg(test)]
pub(crate) mod tests;
pub mod text;
mod types;
mod value;

pub use types::{Column, SqlType};
pub use value::{Row, Value};
