//! Avro, Protobuf and the schema registry for Keystead pipelines.
//!
//! [`AvroCodec`] and [`ProtobufCodec`] turn events into messages and back, for any source or sink that takes a function.
//! [`AvroFiles`] and [`ToAvroFiles`] read and write container files.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]
#![cfg_attr(not(feature = "sql"), allow(dead_code, reason = "only SQL uses all that a schema says"))]

mod avro;
mod cache;
mod errors;
mod local;
mod protobuf;
mod registry;
#[cfg(feature = "sql")]
#[doc(hidden)]
pub mod rows;
#[cfg(feature = "sql")]
#[cfg(test)]
mod tests;
mod wire;

pub use avro::codec::AvroCodec;
pub use avro::container::AvroCompression;
pub use avro::files::{AvroFiles, ToAvroFiles};
pub use protobuf::codec::ProtobufCodec;
pub use protobuf::schema::ProtobufSchema;
pub use registry::SchemaRegistry;
pub use {apache_avro, prost};
