//! The Kinesis source and sink of pipelines in Rust.

use super::{KinesisMessage, KinesisReader, KinesisRecord, KinesisShards, KinesisWriter};
use keystead_stream::engine::contain;
use keystead_stream::{BatchId, Error, ErrorKind, Lane, Next, Result, Sink, Source, SplitReader, Timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;

type Decode<T> = Arc<dyn Fn(&KinesisMessage<'_>) -> Result<Option<T>> + Send + Sync>;
type Encode<T> = Box<dyn Fn(&T) -> Result<KinesisRecord> + Send + Sync>;

/// A source that reads a Kinesis stream exactly once, and each shard only after its parents. Its positions are part
/// of the pipeline's state, and each shard has a watermark of its own.
///
/// ```
/// use keystead_connectors::kinesis::{FromKinesis, Kinesis, KinesisShards, KinesisWriter, ToKinesis};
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
    decode: Decode<T>,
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
        FromKinesis::new(shards, |message| {
            serde_json::from_slice(message.data).map(Some).map_err(|error| {
                let cause = format!("the record is not the expected JSON: {}", error.to_string().escape_debug());
                Error::new(ErrorKind::BadInput, cause).with_remedy("correct the producer or the event's type")
            })
        })
    }
}

impl<T: 'static> Source for FromKinesis<T> {
    type Event = T;

    fn describe(&self) -> String {
        self.shards.to_string()
    }

    fn open(&self, _split: u32, checkpoint: Option<&[u8]>) -> Result<Box<dyn SplitReader<T>>> {
        Ok(Box::new(Split { reader: self.shards.open(checkpoint)?, decode: Arc::clone(&self.decode), used: 0 }))
    }
}

struct Split<T> {
    reader: KinesisReader,
    decode: Decode<T>,
    /// 1 while the reader still stands at the record that was returned last.
    used: usize,
}

impl<T> SplitReader<T> for Split<T> {
    fn next(&mut self, now: Timestamp) -> Result<Next<T>> {
        loop {
            self.reader.consume(std::mem::take(&mut self.used));
            let message = match (self.reader.advance(now)?, self.reader.peek(0)) {
                (Next::Event(()), Some(message)) => message,
                (Next::Commit, _) => return Ok(Next::Commit),
                _ => return Ok(Next::Pending),
            };
            self.used = 1;
            match contain(|| (self.decode)(&message)) {
                Ok(Some(event)) => return Ok(Next::Event(event)),
                Ok(None) => {}
                Err(error) if error.is_about_one_event() => {
                    let text = String::from_utf8_lossy(message.data).into_owned();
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

    fn lane(&self) -> Option<Lane<'_>> {
        Some(self.reader.lane())
    }
}

/// A sink that writes events to a Kinesis stream, at least once. See [`FromKinesis`] for an example.
pub struct ToKinesis<T> {
    writer: KinesisWriter,
    encode: Encode<T>,
}

impl<T: 'static> ToKinesis<T> {
    /// Encodes each event with a function. An error stops the pipeline.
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
}
