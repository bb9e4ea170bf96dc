//! Tests of the file source and sink, through their public interface and on real files.

#[cfg(feature = "avro")]
mod avro;
mod bad_rows;
mod decimal;
mod json;
mod many;
mod real_data;
mod replay;
mod saved;
mod sink;
mod stores;
mod support;
mod values;
mod watch;
