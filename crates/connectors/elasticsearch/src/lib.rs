//! Elasticsearch and OpenSearch as a sink, through the bulk API.
//!
//! [`ToElasticsearch`] is for pipelines. It encodes on top of [`IndexWriter`], which SQL uses too.

#![cfg(feature = "client")]
#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

mod cluster;
mod condition;
#[cfg(feature = "sql")]
#[doc(hidden)]
pub mod sql;
mod typed;
mod writer;

pub use cluster::Elasticsearch;
pub use typed::ToElasticsearch;
pub use writer::{DocumentChange, IndexWriter, check_id, check_index};

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "the servers are real")]
mod tests {
    mod opensearch;
}
