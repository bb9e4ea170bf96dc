//! The checkpoint of a Kafka split: a version byte, then its partitions as positional MessagePack.
//!
//! A second version byte and each partition's [`Origin`] follow, and a third with each [`Position::skipped`]. Both parts
//! are optional, and readers of version 1 ignore them.

use keystead_connectors::errors::quoted;
use keystead_stream::{Error, ErrorKind, Result};
use rdkafka::{Offset, TopicPartitionList};
use serde::{Deserialize, Serialize};
use std::fmt;

const VERSION: u8 = 1;
const ORIGINS_VERSION: u8 = 2;
const SKIPPED_VERSION: u8 = 3;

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
    #[serde(skip)]
    pub(super) origin: Option<Origin>,
    /// The cluster does not list the partition. Its offset is kept, since it may only be hidden for a while.
    #[serde(skip)]
    pub(super) is_absent: bool,
    /// Where a replay began to go without this partition's messages, because their topic seemed to be deleted.
    #[serde(skip)]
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
    if positions.iter().any(|position| position.origin.is_some()) {
        bytes.push(ORIGINS_VERSION);
        rmp_serde::encode::write(&mut bytes, &Vec::from_iter(positions.iter().map(|position| position.origin)))?;
    }
    if positions.iter().any(|position| position.skipped.is_some()) {
        bytes.push(SKIPPED_VERSION);
        rmp_serde::encode::write(&mut bytes, &Vec::from_iter(positions.iter().map(|position| position.skipped)))?;
    }
    Ok(bytes)
}

pub(super) fn decode(bytes: &[u8]) -> Result<Vec<Position>> {
    let read = || {
        let mut rest = bytes.strip_prefix(&[VERSION])?;
        let mut positions: Vec<Position> = rmp_serde::from_read(&mut rest).ok()?;
        if let Some(part) = rest.strip_prefix(&[ORIGINS_VERSION]) {
            rest = part;
            let origins: Vec<Option<Origin>> = rmp_serde::from_read(&mut rest).ok()?;
            positions.iter_mut().zip(origins).for_each(|(position, origin)| position.origin = origin);
        }
        if let Some(part) = rest.strip_prefix(&[SKIPPED_VERSION]) {
            let offsets: Vec<Option<i64>> = rmp_serde::from_slice(part).ok()?;
            positions.iter_mut().zip(offsets).for_each(|(position, offset)| position.skipped = offset);
        }
        Some(positions)
    };
    read().ok_or_else(|| {
        Error::new(ErrorKind::Fatal, "the checkpoint was not written by this version of the Kafka source")
            .with_remedy("run the version that launched the pipeline, or launch it again")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_has_golden_bytes() {
        let positions =
            [Position { topic: "t".to_owned(), partition: 1, offset: 2, end: 5, count: 3, ..Position::default() }];
        let bytes = b"\x01\x91\x96\xa1t\x01\x02\x05\x03\xc0";
        assert_eq!(encode(&positions).unwrap(), bytes);
        assert_eq!(decode(bytes).unwrap(), positions);
        assert!(decode(&bytes[..6]).is_err());

        let known = [Position { origin: Some(Origin { servers: 7, topic_id: 9 }), ..positions[0].clone() }];
        let bytes = [&bytes[..], b"\x02\x91\x92\x07\x09"].concat();
        assert_eq!(encode(&known).unwrap(), bytes);
        assert_eq!(decode(&bytes).unwrap(), known);
        assert_eq!(rmp_serde::from_slice::<Vec<Position>>(&bytes[1..]).unwrap(), positions, "as version 1 reads it");

        let skipped = [Position { skipped: Some(2), ..known[0].clone() }];
        let bytes = [&bytes[..], b"\x03\x91\x02"].concat();
        assert_eq!(encode(&skipped).unwrap(), bytes);
        assert_eq!(decode(&bytes).unwrap(), skipped);
    }
}
