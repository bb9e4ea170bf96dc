//! SQL types and values, and their encodings.

pub(crate) mod codec;
mod types;
mod value;

pub use types::{Column, SqlType};
pub use value::{Row, Value};
