//! Apache Kafka as a source and an exactly-once sink, on librdkafka.
//!
//! [`FromKafka`] and [`ToKafka`] are for pipelines. They decode and encode on top of [`KafkaReader`] and
//! [`KafkaWriter`], which SQL uses too.

mod client;
mod continuity;
mod message;
mod position;
mod properties;
mod reader;
mod refusals;
mod replay;
mod topics;
mod typed;
mod writer;

pub use message::{KafkaMessage, KafkaRecord};
pub use properties::Kafka;
pub use reader::KafkaReader;
pub use topics::{KafkaOffset, KafkaTopics};
pub use typed::{FromKafka, ToKafka};
pub use writer::{Delivery, KafkaWriter};
