//! The messages of a change.

use bytes::Bytes;
use futures::future::BoxFuture;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::transaction::Step;
use keystead_base::types::{HybridTime, PartitionId, RunId, SlotRange, msgpack};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const VERSION: u8 = 1;

/// A version byte and MessagePack.
pub fn encode(content: &impl Serialize) -> Bytes {
    let mut out = vec![VERSION];
    // A vector takes all bytes, and these types have no part that MessagePack cannot encode.
    let _ = rmp_serde::encode::write(&mut out, content);
    out.into()
}

/// Reads what [`encode`] wrote.
///
/// # Errors
/// `UnknownFormat`.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let content = bytes.strip_prefix(&[VERSION]).and_then(|rest| msgpack::from_slice(rest).ok());
    content.ok_or_else(|| Error::new(Code::UnknownFormat, "a message or row of a split or merge cannot be decoded"))
}

/// The way to the partitions of a change.
pub trait Courier: Send + Sync + 'static {
    /// Sends a step to a partition's leader, with retries, and returns the encoded reply.
    fn send(&self, partition: PartitionId, step: Step, within: Duration) -> BoxFuture<'static, Result<Bytes>>;

    /// The longest usual round trip between peers.
    fn round_trip(&self) -> Duration {
        Duration::ZERO
    }
}

/// A parent or a child.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// Its partition.
    pub id: PartitionId,
    /// Its slots.
    pub slots: SlotRange,
}

/// A change. It has one parent or one child, so every child gets rows from every parent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// Its number, which no other change has.
    pub change: u64,
    /// The partitions that it retires.
    pub parents: Vec<Part>,
    /// The partitions that replace them.
    pub children: Vec<Part>,
}

/// What a partition is asked. Each message may be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// To a parent: begins the copy, unless it runs. Answered with [`Progress`].
    Copy(Plan),
    /// To a parent: starts no transaction for a while. Answered with whether none is left.
    Drain {
        /// The change.
        change: u64,
        /// For how long.
        lease: Duration,
        /// Whether the staged parts of a large commit are given up.
        is_urgent: bool,
    },
    /// To a parent: stops serving. Answered with [`Sealed`] once the children have all its rows, or at once with
    /// nothing if it has a transaction again.
    Seal(u64),
    /// To a child.
    Piece(Piece),
}

impl Message {
    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        courier: &dyn Courier,
        to: Part,
        within: Duration,
    ) -> Result<T> {
        let is_read = matches!(self, Message::Copy(_) | Message::Drain { .. });
        let step = Step { slot: to.slots.first, is_read, is_once: false, message: encode(self) };
        let reply = courier.send(to.id, step, within).await;
        decode(&reply.map_err(|error| Error { what: format!("partition {}: {}", to.id, error.what), ..error })?)
    }
}

/// A row with its value, or without one if it was deleted.
pub type Row = (Bytes, Option<Bytes>);

/// Rows of a parent, under the keys that they have in the child.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    /// The sender.
    pub parent: PartitionId,
    /// The run of its executor.
    pub run: RunId,
    /// Counts the run's pieces for this child, from 0.
    pub number: u64,
    /// How many parents the change has.
    pub parents: usize,
    /// In the order in which they are written.
    pub rows: Vec<Row>,
    /// Set in the last piece.
    pub end: Option<End>,
}

/// A parent at its seal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    /// Its time.
    pub time: HybridTime,
    /// Its newest revision.
    pub revision: u64,
}

/// How far a parent's copy has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Whether so little is left that a seal would be short.
    pub is_close: bool,
}

/// A parent whose rows have all reached the children.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    /// Its last revision.
    pub revision: u64,
    /// The size of its rows.
    pub bytes: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_messages_keep_their_bytes() {
        let part = |id, first, last| Part { id: PartitionId(id), slots: SlotRange::new(first, last) };
        let (rows, end) =
            (vec![("a".into(), Some("v".into())), ("b".into(), None)], End { time: HybridTime(8), revision: 9 });
        let messages: [(Message, &[u8]); 4] = [
            (
                Message::Copy(Plan { change: 7, parents: vec![part(1, 0, 9)], children: vec![part(2, 0, 4)] }),
                b"\x01\x81\xa4Copy\x93\x07\x91\x92\x01\x92\0\x09\x91\x92\x02\x92\0\x04",
            ),
            (
                Message::Drain { change: 7, lease: Duration::from_secs(2), is_urgent: true },
                b"\x01\x81\xa5Drain\x93\x07\x92\x02\0\xc3",
            ),
            (Message::Seal(7), b"\x01\x81\xa4Seal\x07"),
            (
                Message::Piece(Piece {
                    parent: PartitionId(1),
                    run: RunId(2),
                    number: 3,
                    parents: 4,
                    rows,
                    end: Some(end),
                }),
                b"\x01\x81\xa5Piece\x96\x01\x02\x03\x04\x92\x92\xc4\x01a\xc4\x01v\x92\xc4\x01b\xc0\x92\x08\x09",
            ),
        ];
        for (message, bytes) in messages {
            assert_eq!(encode(&message), bytes);
            assert_eq!(decode(bytes), Ok(message));
        }
        assert_eq!(decode::<Message>(b"\x02\x81\xa4Seal\x07").map_err(|error| error.code), Err(Code::UnknownFormat));
    }
}
