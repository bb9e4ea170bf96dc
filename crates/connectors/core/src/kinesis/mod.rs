//! Amazon Kinesis Data Streams as an exactly-once source and an at-least-once sink.
//!
//! [`FromKinesis`] and [`ToKinesis`] are for pipelines. They decode and encode on top of [`KinesisReader`] and
//! [`KinesisWriter`], which SQL uses too.

mod api;
mod position;
mod reader;
mod shard;
mod stream;
mod typed;
mod writer;

pub use reader::{KinesisMessage, KinesisReader, KinesisShards, KinesisStart};
pub use stream::Kinesis;
pub use typed::{FromKinesis, ToKinesis};
pub use writer::{KinesisRecord, KinesisWriter};
