//! Elasticsearch and OpenSearch as a sink, through the bulk API.
//!
//! [`ToElasticsearch`] is for pipelines. It encodes on top of [`IndexWriter`], which SQL uses too.

mod cluster;
mod condition;
mod typed;
mod writer;

pub use cluster::Elasticsearch;
pub use typed::ToElasticsearch;
pub use writer::{DocumentChange, IndexWriter, check_id, check_index};
