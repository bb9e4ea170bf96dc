//! Amazon Kinesis Data Streams as an exactly-once source and an at-least-once sink.
//!
//! [`FromKinesis`] and [`ToKinesis`] are for pipelines. They decode and encode on top of [`KinesisReader`] and
//! [`KinesisWriter`], which SQL uses too.

#![cfg(feature = "client")]
#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

mod api;
mod position;
mod reader;
mod shard;
#[cfg(feature = "sql")]
#[doc(hidden)]
pub mod sql;
mod stream;
mod typed;
mod writer;

pub use reader::{KinesisMessage, KinesisReader, KinesisShards, KinesisStart};
pub use stream::Kinesis;
pub use typed::{FromKinesis, ToKinesis};
pub use writer::{KinesisRecord, KinesisWriter};

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "the servers are real")]
mod tests {
    mod kinesis;
}
