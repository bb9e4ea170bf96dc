//! The Kafka source and sink of pipelines in Rust.

use super::{KafkaMessage, KafkaReader, KafkaRecord, KafkaTopics, KafkaWriter};
use keystead_stream::engine::contain;
use keystead_stream::{BatchId, Error, ErrorKind, Lane, Next, Progress, Result, Sink, Source, SplitReader, Timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;

type Decode<T> = Arc<dyn Fn(&KafkaMessage<'_>) -> Result<Option<T>> + Send + Sync>;
type Encode<T> = Box<dyn Fn(&T) -> Result<KafkaRecord> + Send + Sync>;

/// A source that reads Kafka topics exactly once. Its offsets are part of the pipeline's state, and each partition
/// has a watermark of its own.
///
/// ```
/// use keystead_connectors::kafka::{FromKafka, Kafka, KafkaTopics, KafkaWriter, ToKafka};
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
    decode: Decode<T>,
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
        FromKafka::new(topics, |message| {
            message.value.map(serde_json::from_slice).transpose().map_err(|error| {
                let cause = format!("the message is not the expected JSON: {}", error.to_string().escape_debug());
                Error::new(ErrorKind::BadInput, cause).with_remedy("correct the producer or the event's type")
            })
        })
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

    fn open(&self, split: u32, checkpoint: Option<&[u8]>) -> Result<Box<dyn SplitReader<T>>> {
        Ok(Box::new(Split { reader: self.topics.open(split, checkpoint)?, decode: Arc::clone(&self.decode), used: 0 }))
    }
}

struct Split<T> {
    reader: KafkaReader,
    decode: Decode<T>,
    /// 1 while the reader still stands at the message that was returned last.
    used: usize,
}

impl<T> SplitReader<T> for Split<T> {
    fn next(&mut self, now: Timestamp) -> Result<Next<T>> {
        loop {
            self.reader.consume(std::mem::take(&mut self.used));
            let message = match (self.reader.advance(now)?, self.reader.peek(0)) {
                (Next::Event(()), Some(message)) => message,
                (Next::Commit, _) => return Ok(Next::Commit),
                (Next::End, _) => return Ok(Next::End),
                _ => return Ok(Next::Pending),
            };
            self.used = 1;
            match contain(|| (self.decode)(&message)) {
                Ok(Some(event)) => return Ok(Next::Event(event)),
                Ok(None) => {}
                Err(error) if error.is_about_one_event() => {
                    let text = String::from_utf8_lossy(message.value.unwrap_or_default()).into_owned();
                    return Ok(Next::Bad { error: error.at(self.location()), text });
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        self.reader.checkpoint(self.used)
    }

    fn location(&self) -> String {
        self.reader.location(0)
    }

    fn progress(&self) -> Option<Progress> {
        self.reader.progress()
    }

    fn lane(&self) -> Option<Lane<'_>> {
        Some(self.reader.lane())
    }
}

/// A sink that writes events to a Kafka topic, by default exactly once. See [`FromKafka`] for an example.
pub struct ToKafka<T> {
    writer: KafkaWriter,
    encode: Encode<T>,
}

impl<T: 'static> ToKafka<T> {
    /// Encodes each event with a function. An error stops the pipeline.
    pub fn new(writer: KafkaWriter, encode: impl Fn(&T) -> Result<KafkaRecord> + Send + Sync + 'static) -> Self {
        ToKafka { writer, encode: Box::new(encode) }
    }

    /// Gives each message a key. Messages with one key keep their order if the stream is keyed by it.
    #[must_use]
    pub fn key<K: Into<Vec<u8>>>(self, key: impl Fn(&T) -> K + Send + Sync + 'static) -> Self {
        let ToKafka { writer, encode } = self;
        ToKafka::new(writer, move |event| Ok(KafkaRecord { key: Some(key(event).into()), ..encode(event)? }))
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
}
