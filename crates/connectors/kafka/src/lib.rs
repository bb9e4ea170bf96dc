//! Apache Kafka as a source and an exactly-once sink, on librdkafka.
//!
//! [`FromKafka`] and [`ToKafka`] are for pipelines. They decode and encode on top of [`KafkaReader`] and
//! [`KafkaWriter`], which SQL uses too.

// One test needs a `String` that is not UTF-8.
#![cfg_attr(not(test), forbid(unsafe_code))]
#![deny(clippy::unwrap_used, clippy::expect_used)]

mod client;
mod continuity;
mod message;
mod migrate;
mod position;
mod properties;
mod reader;
mod refusals;
mod replay;
#[cfg(feature = "sql")]
#[doc(hidden)]
pub mod sql;
#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "the servers are real")]
mod tests;
mod topics;
mod typed;
mod writer;

pub use message::{KafkaMessage, KafkaRecord};
pub use properties::Kafka;
pub use reader::KafkaReader;
pub use topics::{KafkaOffset, KafkaTopics};
pub use typed::{FromKafka, ToKafka};
pub use writer::{Delivery, KafkaWriter};
