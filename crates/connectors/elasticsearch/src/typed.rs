//! The Elasticsearch and OpenSearch sink of pipelines in Rust.

use super::{DocumentChange, IndexWriter};
use keystead_connectors::refused::find_refused;
use keystead_stream::{BatchId, Error, Result, Sink, Timestamp};
use serde::Serialize;

type Encode<T> = Box<dyn Fn(&T) -> Result<DocumentChange> + Send + Sync>;

/// A sink that writes events to an Elasticsearch or OpenSearch index. A failover duplicates no document.
///
/// ```
/// use keystead_elasticsearch::{Elasticsearch, IndexWriter, ToElasticsearch};
///
/// #[derive(serde::Serialize)]
/// struct Product { sku: String, stock: u32 }
///
/// let writer = IndexWriter::new(Elasticsearch::new(["http://localhost:9200"]), "products");
/// let sink = ToElasticsearch::json(writer).id(|product: &Product| product.sku.clone());
/// ```
pub struct ToElasticsearch<T> {
    writer: IndexWriter,
    encode: Encode<T>,
}

impl<T: 'static> ToElasticsearch<T> {
    /// Turns each event into an append, an upsert or a delete. After an error the error policy applies.
    pub fn new(writer: IndexWriter, encode: impl Fn(&T) -> Result<DocumentChange> + Send + Sync + 'static) -> Self {
        ToElasticsearch { writer, encode: Box::new(encode) }
    }

    /// Gives each document an id, so that it replaces an earlier one. Key the stream by it to keep their order.
    #[must_use]
    pub fn id(self, id: impl Fn(&T) -> String + Send + Sync + 'static) -> Self {
        let ToElasticsearch { writer, encode } = self;
        ToElasticsearch::new(writer, move |event| Ok(DocumentChange { id: Some(id(event)), ..encode(event)? }))
    }
}

impl<T: Serialize + 'static> ToElasticsearch<T> {
    /// Writes each event as a new document.
    pub fn json(writer: IndexWriter) -> Self {
        ToElasticsearch::new(writer, |event| Ok(DocumentChange::append(serde_json::to_vec(event)?)))
    }
}

impl<T: 'static> Sink<T> for ToElasticsearch<T> {
    fn describe(&self) -> String {
        self.writer.to_string()
    }

    fn publish(&self, id: &BatchId, events: Vec<(Timestamp, T)>) -> Result<()> {
        self.writer.publish(id, &events.iter().map(|(_, event)| (self.encode)(event)).collect::<Result<Vec<_>>>()?)
    }

    fn find_refused(&self, id: &BatchId, events: Vec<(Timestamp, T)>) -> Result<Vec<(usize, Error)>> {
        find_refused(&events, &self.encode, |encoded| self.writer.find_refused(id, encoded))
    }
}
