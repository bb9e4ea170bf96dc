//! An HTTP sink and lookup for Keystead pipelines.
//!
//! [`ToHttp`] encodes events on top of [`HttpWriter`], and [`HttpLookup`] enriches them. Both take an [`Endpoint`].

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

mod client;
mod endpoint;
mod join;
mod lookup;
mod pause;
mod progress;
mod sink;
#[cfg(feature = "sql")]
#[doc(hidden)]
pub mod sql;
mod template;
#[cfg(test)]
mod tests;
mod urls;
mod writer;

pub use endpoint::{Endpoint, Method};
pub use lookup::HttpLookup;
pub use sink::ToHttp;
pub use writer::HttpWriter;

use keystead_stream::{Error, ErrorKind};

fn invalid(cause: impl Into<String>, remedy: &str) -> Error {
    Error::new(ErrorKind::Invalid, cause).with_remedy(remedy)
}

fn fatal(cause: impl Into<String>, remedy: &str) -> Error {
    Error::new(ErrorKind::Fatal, cause).with_remedy(remedy)
}
