//! The Kinesis source and sink of pipelines in Rust.

use super::{KinesisMessage, KinesisReader, KinesisRecord, KinesisShards, KinesisWriter};
use keystead_connectors::messages::{Decode, MessageReader, decoded, from_json};
use keystead_connectors::refused::find_refused;
use keystead_stream::{BatchId, Error, Lane, Next, Result, Sink, Source, SplitReader, Timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;

type Encode<T> = Box<dyn Fn(&T) -> Result<KinesisRecord> + Send + Sync>;

/// A source that reads a Kinesis stream exactly once, and each shard only after its parents. Its positions are part
/// of the pipeline's state, and each shard has a watermark of its own.
///
/// ```
/// use keystead_kinesis::{FromKinesis, Kinesis, KinesisShards, KinesisWriter, ToKinesis};
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Order { user: u64, cents: i64 }
///
/// let orders = FromKinesis::<Order>::json(KinesisShards::new(Kinesis::new("orders").region("eu-west-1")));
/// let writer = KinesisWriter::new(Kinesis::new("large").region("eu-west-1"));
/// let large = ToKinesis::json(writer).key(|order: &Order| order.user.to_string());
/// ```
pub struct FromKinesis<T> {
    shards: KinesisShards,
    decode: Decode<KinesisReader, T>,
}

impl<T> FromKinesis<T> {
    /// Decodes each record with a function. It skips one by returning `None`; after an error the error policy applies.
    pub fn new(
        shards: KinesisShards,
        decode: impl Fn(&KinesisMessage<'_>) -> Result<Option<T>> + Send + Sync + 'static,
    ) -> Self {
        FromKinesis { shards, decode: Arc::new(decode) }
    }
}

impl<T: DeserializeOwned + 'static> FromKinesis<T> {
    /// Reads each record as a `T` in JSON.
    pub fn json(shards: KinesisShards) -> Self {
        FromKinesis::new(shards, |message| from_json(message.data, "record").map(Some))
    }
}

impl<T: 'static> Source for FromKinesis<T> {
    type Event = T;

    fn describe(&self) -> String {
        self.shards.to_string()
    }

    fn is_portable(&self) -> bool {
        true
    }

    fn open(&self, _split: u32, checkpoint: Option<&[u8]>) -> Result<Box<dyn SplitReader<T>>> {
        Ok(decoded::<KinesisReader, _>(self.shards.open(checkpoint)?, &self.decode))
    }
}

impl MessageReader for KinesisReader {
    type Message<'a> = KinesisMessage<'a>;

    fn advance_past(&mut self, used: usize, now: Timestamp) -> Result<Next<()>> {
        self.consume(used);
        self.advance(now)
    }

    fn current(&self) -> Option<(KinesisMessage<'_>, &[u8])> {
        let message = self.peek(0)?;
        let content = message.data;
        Some((message, content))
    }

    fn checkpoint_after(&self, used: usize) -> Result<Vec<u8>> {
        self.checkpoint(used)
    }

    fn current_location(&self) -> String {
        self.location(0)
    }

    fn current_lane(&self) -> Lane<'_> {
        self.lane()
    }
}

/// A sink that writes events to a Kinesis stream, at least once. See [`FromKinesis`] for an example.
pub struct ToKinesis<T> {
    writer: KinesisWriter,
    encode: Encode<T>,
}

impl<T: 'static> ToKinesis<T> {
    /// Encodes each event with a function. After an error the error policy applies.
    pub fn new(writer: KinesisWriter, encode: impl Fn(&T) -> Result<KinesisRecord> + Send + Sync + 'static) -> Self {
        ToKinesis { writer, encode: Box::new(encode) }
    }

    /// Gives each record a partition key.
    #[must_use]
    pub fn key(self, key: impl Fn(&T) -> String + Send + Sync + 'static) -> Self {
        let ToKinesis { writer, encode } = self;
        ToKinesis::new(writer, move |event| Ok(KinesisRecord { key: Some(key(event)), ..encode(event)? }))
    }
}

impl<T: Serialize + 'static> ToKinesis<T> {
    /// Writes each event as JSON, spread evenly over the shards.
    pub fn json(writer: KinesisWriter) -> Self {
        ToKinesis::new(writer, |event| Ok(KinesisRecord::new(None, serde_json::to_vec(event)?)))
    }
}

impl<T: 'static> Sink<T> for ToKinesis<T> {
    fn describe(&self) -> String {
        self.writer.to_string()
    }

    fn publish(&self, id: &BatchId, events: Vec<(Timestamp, T)>) -> Result<()> {
        self.writer.publish(id, &events.iter().map(|(_, event)| (self.encode)(event)).collect::<Result<Vec<_>>>()?)
    }

    fn find_refused(&self, _: &BatchId, events: Vec<(Timestamp, T)>) -> Result<Vec<(usize, Error)>> {
        let check = |record: KinesisRecord| KinesisRecord::check(record.key.as_deref(), record.data.len());
        find_refused(&events, |event| (self.encode)(event).and_then(check), |_| Ok(Vec::new()))
    }
}
