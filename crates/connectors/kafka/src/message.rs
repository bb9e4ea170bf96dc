//! The messages that are read and written, and the buffer that holds those of one partition.

use keystead_stream::engine::contain;
use rdkafka::Message;
use rdkafka::message::{BorrowedHeaders, BorrowedMessage, Headers};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// A header's name and value.
type Header = (String, Option<Vec<u8>>);

/// A message that has been read.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct KafkaMessage<'a> {
    /// Its topic.
    pub topic: &'a str,
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// Its timestamp in milliseconds since 1970, if it has one.
    pub timestamp: Option<i64>,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value; `None` in a tombstone.
    pub value: Option<&'a [u8]>,
    /// Its headers, if the source was asked for them.
    pub headers: &'a [Header],
}

/// A message to write.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KafkaRecord {
    /// Its key, which picks the partition as it does in the Java client.
    pub key: Option<Vec<u8>>,
    /// Its value; `None` for a tombstone.
    pub value: Option<Vec<u8>>,
    /// Its timestamp in milliseconds since 1970. Default: the time of writing.
    pub timestamp: Option<i64>,
    /// Its headers.
    pub headers: Vec<Header>,
}

impl KafkaRecord {
    /// A message with this key and value.
    pub fn new(key: Option<Vec<u8>>, value: Option<Vec<u8>>) -> Self {
        KafkaRecord { key, value, ..KafkaRecord::default() }
    }
}

/// Messages of one partition, in order.
#[derive(Default)]
pub(super) struct Buffer {
    bytes: Vec<u8>,
    pub(super) messages: Vec<Buffered>,
}

pub(super) struct Buffered {
    pub(super) offset: i64,
    timestamp: Option<i64>,
    key: Option<Range<usize>>,
    value: Option<Range<usize>>,
    headers: Vec<Header>,
}

impl Buffer {
    /// Copies a message, and returns the memory that it takes.
    pub(super) fn push(&mut self, message: &BorrowedMessage<'_>, with_headers: bool) -> usize {
        let before = self.bytes.len();
        let mut copy = |bytes: &[u8]| {
            self.bytes.extend_from_slice(bytes);
            self.bytes.len() - bytes.len()..self.bytes.len()
        };
        let (key, value) = (message.key().map(&mut copy), message.payload().map(&mut copy));
        let headers = with_headers.then(|| message.headers()).flatten().map(copy_headers).unwrap_or_default();
        let in_headers: usize =
            headers.iter().map(|(name, value)| name.len() + value.as_ref().map_or(0, Vec::len)).sum();
        let (offset, timestamp) = (message.offset(), message.timestamp().to_millis());
        self.messages.push(Buffered { offset, timestamp, key, value, headers });
        self.bytes.len() - before + in_headers + size_of::<Buffered>()
    }

    pub(super) fn get<'a>(&'a self, at: usize, topic: &'a str, partition: i32) -> Option<KafkaMessage<'a>> {
        let Buffered { offset, timestamp, key, value, headers } = self.messages.get(at)?;
        let bytes = |range: &Option<Range<usize>>| range.clone().map(|range| &self.bytes[range]);
        let (offset, timestamp) = (*offset, *timestamp);
        Some(KafkaMessage { topic, partition, offset, timestamp, key: bytes(key), value: bytes(value), headers })
    }
}

/// The bindings panic at a name that is not UTF-8, which would stop the source at that message for good.
fn copy_headers(headers: &BorrowedHeaders) -> Vec<Header> {
    let copy = |at| match contain(|| Ok(headers.get(at))) {
        Ok(header) => (header.key.to_owned(), header.value.map(Vec::from)),
        Err(_) => (char::REPLACEMENT_CHARACTER.to_string(), None),
    };
    (0..headers.count()).map(copy).collect()
}
