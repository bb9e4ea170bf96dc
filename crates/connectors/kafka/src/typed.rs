//! The Kafka source and sink of pipelines in Rust.

use super::{KafkaMessage, KafkaReader, KafkaRecord, KafkaTopics, KafkaWriter};
use keystead_connectors::messages::{Decode, MessageReader, decoded, from_json};
use keystead_connectors::refused::find_refused;
use keystead_stream::{BatchId, Error, Lane, Next, Progress, Result, Sink, Source, SplitReader, Timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;

type Encode<T> = Box<dyn Fn(&T) -> Result<KafkaRecord> + Send + Sync>;

/// A source that reads Kafka topics exactly once. Its offsets are part of the pipeline's state, and each partition
/// has a watermark of its own.
///
/// ```
/// use keystead_kafka::{FromKafka, Kafka, KafkaTopics, KafkaWriter, ToKafka};
/// use keystead_stream::Pipeline;
///
/// #[derive(Clone, serde::Serialize, serde::Deserialize)]
/// struct Order { user: u64, cents: i64 }
///
/// fn large_orders(pipeline: &Pipeline, kafka: Kafka) {
///     let orders = FromKafka::<Order>::json(KafkaTopics::new(kafka.clone(), ["orders"]));
///     let large = ToKafka::json(KafkaWriter::new(kafka, "large")).key(|order: &Order| order.user.to_string());
///     pipeline.source("orders", orders).filter(|order| order.cents > 100_000).sink("large", large);
/// }
/// ```
pub struct FromKafka<T> {
    topics: KafkaTopics,
    decode: Decode<KafkaReader, T>,
}

impl<T> FromKafka<T> {
    /// Decodes each message with a function. It skips one by returning `None`; after an error the error policy applies.
    pub fn new(
        topics: KafkaTopics,
        decode: impl Fn(&KafkaMessage<'_>) -> Result<Option<T>> + Send + Sync + 'static,
    ) -> Self {
        FromKafka { topics, decode: Arc::new(decode) }
    }
}

impl<T: DeserializeOwned + 'static> FromKafka<T> {
    /// Reads each value as a `T` in JSON, and skips tombstones.
    pub fn json(topics: KafkaTopics) -> Self {
        FromKafka::new(topics, |message| message.value.map(|value| from_json(value, "message")).transpose())
    }
}

impl<T: 'static> Source for FromKafka<T> {
    type Event = T;

    fn describe(&self) -> String {
        self.topics.to_string()
    }

    fn splits(&self) -> u32 {
        self.topics.splits
    }

    fn is_portable(&self) -> bool {
        true
    }

    fn open(&self, split: u32, checkpoint: Option<&[u8]>) -> Result<Box<dyn SplitReader<T>>> {
        Ok(decoded::<KafkaReader, _>(self.topics.open(split, checkpoint)?, &self.decode))
    }
}

impl MessageReader for KafkaReader {
    type Message<'a> = KafkaMessage<'a>;

    fn advance_past(&mut self, used: usize, now: Timestamp) -> Result<Next<()>> {
        self.consume(used);
        self.advance(now)
    }

    fn current(&self) -> Option<(KafkaMessage<'_>, &[u8])> {
        let message = self.peek(0)?;
        let content = message.value.unwrap_or_default();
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

    fn progress_so_far(&self) -> Option<Progress> {
        self.progress()
    }
}

/// A sink that writes events to a Kafka topic, by default exactly once. See [`FromKafka`] for an example.
pub struct ToKafka<T> {
    writer: KafkaWriter,
    encode: Encode<T>,
}

impl<T: 'static> ToKafka<T> {
    /// Encodes each event with a function. After an error the error policy applies.
    pub fn new(writer: KafkaWriter, encode: impl Fn(&T) -> Result<KafkaRecord> + Send + Sync + 'static) -> Self {
        ToKafka { writer, encode: Box::new(encode) }
    }

    /// Gives each message a key. Messages with one key keep their order if the stream is keyed by it.
    #[must_use]
    pub fn key<K: Into<Vec<u8>>>(self, key: impl Fn(&T) -> K + Send + Sync + 'static) -> Self {
        let ToKafka { writer, encode } = self;
        ToKafka::new(writer, move |event| Ok(KafkaRecord { key: Some(key(event).into()), ..encode(event)? }))
    }

    /// Adds a header to each message.
    #[must_use]
    pub fn header<V: Into<Vec<u8>>>(
        self,
        name: impl Into<String>,
        value: impl Fn(&T) -> V + Send + Sync + 'static,
    ) -> Self {
        let (ToKafka { writer, encode }, name) = (self, name.into());
        ToKafka::new(writer, move |event| {
            let mut record = encode(event)?;
            record.headers.push((name.clone(), Some(value(event).into())));
            Ok(record)
        })
    }
}

impl<T: Serialize + 'static> ToKafka<T> {
    /// Writes each event as JSON, without a key.
    pub fn json(writer: KafkaWriter) -> Self {
        ToKafka::new(writer, |event| Ok(KafkaRecord::new(None, Some(serde_json::to_vec(event)?))))
    }
}

impl<T: 'static> Sink<T> for ToKafka<T> {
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
