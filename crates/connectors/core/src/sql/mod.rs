//! What a connector needs to serve SQL: a [`Table`] with its options, and the trait [`Connector`].
//!
//! A connector's crate implements the trait in its module `sql`, and `keystead-sql` lists it under its names.

pub mod changelog;
mod connector;
pub mod jdbc;
pub mod lookup;
pub mod lookup_cache;
pub mod options;
pub mod sink;
pub mod source;
mod table;

pub use connector::{Access, Capabilities, Connector, Metadata, names};
pub use table::Table;
