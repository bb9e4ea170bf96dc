//! Protocol Buffers: `protox` compiles schemas, and `prost` and `prost-reflect` read messages.

mod built_in;
pub(crate) mod codec;
pub(crate) mod schema;
mod sources;
pub(crate) mod widths;

/// Of the definitions in a schema.
pub(crate) const MAX_NESTING: usize = 32;
