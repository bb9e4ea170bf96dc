//! Files as a source and a sink: [`Files`] reads CSV, JSON lines and text, and [`ToFiles`] writes files.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

#[cfg(feature = "avro")]
pub mod avro;
mod options;
mod sink;
mod source;
#[cfg(feature = "sql")]
pub mod sql;

pub use options::{FileFormat, FileOptions};
pub use sink::ToFiles;
pub use source::Files;
pub use source::raw::{BinaryFiles, TextFiles};
