//! Keystead's stream processing API: pipelines, state, windows, sources and sinks.
//!
//! This crate describes pipelines and holds the code that runs inside a step. It does no I/O of its own, reads no
//! clock and does not depend on the grid; the `keystead` crate runs what is described here.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

mod aggregate;
mod collector;
mod connector;
pub mod engine;
mod error;
mod key;
mod time;

pub use aggregate::*;
pub use collector::{Collector, Data};
pub use connector::{BatchId, Next, Progress, Sink, Source, SplitReader};
pub use engine::Metrics;
pub use error::{Error, ErrorKind, Result};
pub use key::{Key, KeyFormat};
pub use time::{DAY, HOUR, MINUTE, SECOND, Timestamp};
