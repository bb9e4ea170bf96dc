//! Change data capture: the rows of a database's tables, and then every change to them, exactly once.
//!
//! [`PostgresCdc`] says where and how to capture, and [`FromCdc`] is the source for a pipeline.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

#[doc(hidden)]
pub mod change;
mod postgres;
#[doc(hidden)]
pub mod text;
mod typed;

pub use postgres::PostgresCdc;
pub use typed::{Change, FromCdc};
