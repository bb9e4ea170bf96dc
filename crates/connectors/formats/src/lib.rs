//! The formats that connectors read and write.
//!
//! [`csv`] and [`values`] are the rules for text. The feature `schemas` adds Avro, Protobuf and the schema registry:
//! `AvroCodec` and `ProtobufCodec` turn events into messages and back, for any source or sink that takes a function.
//! The feature `sql` adds the formats of SQL's tables.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]
#![cfg_attr(not(feature = "sql"), allow(dead_code, reason = "only SQL uses all that a schema says"))]

#[cfg(feature = "schemas")]
pub mod avro;
#[cfg(feature = "schemas")]
mod cache;
#[allow(missing_docs, reason = "it serves only other crates of Keystead")]
pub mod csv;
#[cfg(feature = "schemas")]
#[allow(missing_docs, reason = "it serves only other crates of Keystead")]
pub mod errors;
#[cfg(feature = "schemas")]
mod local;
#[cfg(feature = "schemas")]
mod protobuf;
#[cfg(feature = "schemas")]
mod registry;
#[cfg(feature = "sql")]
#[allow(missing_docs, reason = "it serves only other crates of Keystead")]
pub mod rows;
#[cfg(feature = "sql")]
#[allow(missing_docs, reason = "it serves only other crates of Keystead")]
pub mod sql;
#[cfg(feature = "sql")]
#[cfg(test)]
mod tests;
#[allow(missing_docs, reason = "it serves only other crates of Keystead")]
pub mod values;
#[cfg(feature = "schemas")]
mod wire;

pub use values::notations::{DateOrder, DecimalMark, TimeUnit};
#[cfg(feature = "schemas")]
pub use {
    apache_avro, avro::codec::AvroCodec, avro::container::AvroCompression, prost, protobuf::codec::ProtobufCodec,
    protobuf::schema::ProtobufSchema, registry::SchemaRegistry,
};
