//! Apache Avro.
//!
//! `apache-avro` maps Rust types, validates the schemas that are written, and compresses blocks. Its schemas lose the
//! attributes in which Debezium names its units, its maps have no order, and a few bytes can make it allocate 512 MiB.
//! So `schema` and `binary` read and write SQL's rows, and check each value before the library gets it.

pub(crate) mod binary;
pub mod codec;
pub mod container;
pub mod file;
mod resolve;
pub(crate) mod schema;
