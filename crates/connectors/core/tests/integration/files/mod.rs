//! Tests of the file source and sink, through their public interface and on real files.

mod bad_rows;
mod decimal;
mod json;
mod many;
mod real_data;
mod replay;
mod saved;
mod sink;
mod support;
mod values;
mod watch;
