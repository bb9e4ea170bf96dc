//! The checkpoint of a Kafka split: a version byte, then its partitions as positional MessagePack.

use crate::migrate;
use keystead_connectors::errors::quoted;
use keystead_stream::{Error, ErrorKind, Result};
use rdkafka::{Offset, TopicPartitionList};
use serde::{Deserialize, Serialize};
use std::fmt;

const VERSION: u8 = 4;

/// Tells a topic from a later one of its name. Both parts are hashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    pub(super) servers: u32,
    pub(super) topic_id: u64,
}

/// Where a split is in one partition, and what the current round takes from it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) topic: String,
    pub(super) partition: i32,
    /// The round has `count` messages from `offset` up to `end`, which is exclusive.
    pub(super) offset: i64,
    pub(super) end: i64,
    pub(super) count: usize,
    /// Where a bounded source ends, exclusive.
    pub(super) stop: Option<i64>,
    /// Not known with brokers that give topics no ids.
    pub(super) origin: Option<Origin>,
    /// The cluster does not list the partition. Its offset is kept, since it may only be hidden for a while.
    #[serde(skip)]
    pub(super) is_absent: bool,
    /// Where a replay began to go without this partition's messages, because their topic seemed to be deleted.
    pub(super) skipped: Option<i64>,
}

impl Position {
    pub(super) fn has_ended(&self) -> bool {
        self.stop.is_some_and(|stop| self.offset >= stop)
    }

    /// Whether messages after the current round are wanted.
    pub(super) fn continues(&self) -> bool {
        !self.is_absent && self.stop.is_none_or(|stop| self.end < stop)
    }

    /// Whether the offsets are those of an earlier topic. A mirror on other servers has the offsets, but not the id.
    pub(super) fn is_replaced(&self, now: Option<Origin>) -> bool {
        self.origin.zip(now).is_some_and(|(old, now)| old.servers == now.servers && old.topic_id != now.topic_id)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the partition {} of {}", self.partition, quoted(&self.topic))
    }
}

/// Partitions with an offset each, for the client.
pub(super) fn list<'a>(offsets: impl IntoIterator<Item = (&'a Position, i64)>) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    for (position, offset) in offsets {
        // Only a negative offset is refused.
        let _ = list.add_partition_offset(&position.topic, position.partition, Offset::Offset(offset));
    }
    list
}

pub(super) fn encode(positions: &[Position]) -> Result<Vec<u8>> {
    let mut bytes = vec![VERSION];
    rmp_serde::encode::write(&mut bytes, positions)?;
    Ok(bytes)
}

pub(super) fn decode(bytes: &[u8]) -> Result<Vec<Position>> {
    let positions = match bytes {
        [VERSION, rest @ ..] => rmp_serde::from_slice(rest).ok(),
        _ => migrate::positions(bytes),
    };
    positions.ok_or_else(|| {
        Error::new(ErrorKind::Fatal, "the checkpoint was not written by this version of the Kafka source")
            .with_remedy("run the version that launched the pipeline, or launch it again")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_has_golden_bytes() {
        let plain =
            Position { topic: "t".to_owned(), partition: 1, offset: 2, end: 5, count: 3, ..Position::default() };
        let full = Position { origin: Some(Origin { servers: 7, topic_id: 9 }), skipped: Some(2), ..plain.clone() };
        let positions = [plain, full];
        let bytes = b"\x04\x92\x98\xa1t\x01\x02\x05\x03\xc0\xc0\xc0\x98\xa1t\x01\x02\x05\x03\xc0\x92\x07\x09\x02";
        assert_eq!(encode(&positions).unwrap(), bytes);
        assert_eq!(decode(bytes).unwrap(), positions);
        assert!(decode(&bytes[..6]).is_err());
        assert!(decode(&[&[5], &bytes[1..]].concat()).is_err());
    }
}
