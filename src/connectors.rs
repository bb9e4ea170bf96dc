//! More connectors, beside those in [`stream`](crate::stream). There a name such as `http` would hide the crate of that
//! name from a program that imports `stream::*`.

pub use keystead_connectors::secrets;
#[cfg(feature = "http")]
pub use keystead_http as http;
#[cfg(feature = "iceberg")]
pub use keystead_iceberg as iceberg;
#[cfg(feature = "mysql")]
pub use keystead_mysql as mysql;

#[cfg(feature = "cdc")]
pub mod cdc {
    //! Change data capture: the rows of a database's tables, and then every change to them, exactly once.
    //!
    //! [`PostgresCdc`] says where and how to capture, and [`FromCdc`] is the source for a pipeline.

    pub use keystead_cdc::{Change, FromCdc};
    pub use keystead_postgres::PostgresCdc;
}

#[cfg(feature = "schemas")]
pub mod schemas {
    //! Avro, Protobuf and the schema registry.
    //!
    //! [`AvroCodec`] and [`ProtobufCodec`] turn events into messages and back, for any source or sink that takes a
    //! function. [`AvroFiles`] and [`ToAvroFiles`] read and write container files.

    pub use keystead_files::avro::{AvroFiles, ToAvroFiles};
    pub use keystead_formats::{AvroCodec, AvroCompression, ProtobufCodec, ProtobufSchema, SchemaRegistry};
    pub use keystead_formats::{apache_avro, prost};
}
