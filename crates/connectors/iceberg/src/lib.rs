//! An Apache Iceberg sink: appends and upserts through a REST catalogue, each batch once.
//!
//! The crate `iceberg` encodes data files and manifests. Its transactions cannot add delete files, and retry without
//! asking whether a batch is there already, so the commit is made here. Files go through Keystead's own stores.

#![cfg(feature = "sink")]
#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

mod arrays;
mod catalog;
mod client;
mod commit;
mod data_files;
mod definition;
mod layout;
mod literals;
mod manifests;
mod row;
mod sink;
#[cfg(feature = "sql")]
#[doc(hidden)]
pub mod sql;
#[cfg(test)]
mod tests;
mod uuids;
mod warehouse;
mod writer;

pub use catalog::RestCatalog;
pub use definition::{Column, ColumnType, IcebergTable};
pub use row::{Row, RowChange, Value};
pub use sink::ToIceberg;
pub use writer::IcebergWriter;

use keystead_connectors::errors::printable;
use keystead_stream::{Error, ErrorKind};

fn fatal(cause: impl Into<String>, remedy: impl Into<String>) -> Error {
    Error::new(ErrorKind::Fatal, cause).with_remedy(remedy)
}

fn invalid(cause: impl Into<String>, remedy: impl Into<String>) -> Error {
    Error::new(ErrorKind::Invalid, cause).with_remedy(remedy)
}

/// An error of the libraries that encode and decode files.
fn unsupported(error: impl std::fmt::Display) -> Error {
    let cause = format!("a file of the table cannot be encoded or decoded: {}", printable(&error.to_string(), 300));
    fatal(cause, "compare the table with the limits in docs/ICEBERG.md")
}
