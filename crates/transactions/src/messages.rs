//! The messages between partitions. They belong to the grid's format version 3.

use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::transaction::Step;
use keystead_base::types::{HybridTime, MapDescriptor, MapId, RunId, Slot, StoredValue, msgpack};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const VERSION: u8 = 1;

/// A version byte and MessagePack.
pub fn encode(content: &impl Serialize) -> Bytes {
    let mut out = Vec::with_capacity(256);
    out.push(VERSION);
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
    content.ok_or_else(|| Error::new(Code::UnknownFormat, "a transaction's message or row cannot be decoded"))
}

/// A map's options leave out their defaults, so the positions of their fields say nothing.
mod by_name {
    use super::{Bytes, Deserialize, MapDescriptor, msgpack};
    use serde::{Deserializer, Serializer, de, ser};

    pub(super) fn serialize<S: Serializer>(maps: &[MapDescriptor], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&rmp_serde::to_vec_named(maps).map_err(ser::Error::custom)?)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<MapDescriptor>, D::Error> {
        msgpack::from_slice(&Bytes::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}

/// Names one request for locks. An attempt that has given up a claim never uses it again, so a late message about it
/// is harmless.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClaimId {
    /// A slot of the home's partition.
    pub home: Slot,
    /// The run of the home's executor.
    pub run: RunId,
    /// Counts the claims of that run.
    pub number: u64,
}

/// What one partition asks of another, or of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Answered with [`Granted`], or with nothing if a slot is taken and the request does not wait.
    Lock(Lock),
    /// As `Lock`, but takes no lock and waits for those of others. The reply's token is for `Unchanged`.
    Read(Lock),
    /// Answered with whether these slots are free, and have not been written since the reply with this run and token.
    Unchanged(Vec<Slot>, RunId, HybridTime),
    /// Writes and unlocks.
    Finish(Finish),
    /// Unlocks without writing. The time is that at which the transaction has read.
    Release(ClaimId, HybridTime),
    /// To the home. Answered with whether the claim is aborted, which is final.
    Ask(ClaimId),
    /// From the attempt with this number to the executor of its own run: it has a result.
    Decide(RunId, u64),
}

impl Message {
    /// The message as an operation for a slot's partition.
    pub fn to(&self, slot: Slot) -> Step {
        Step {
            slot,
            is_read: matches!(self, Message::Ask(_) | Message::Read(_) | Message::Unchanged(..)),
            message: encode(self),
        }
    }
}

/// Locks the slots of some rows, all or none, and reads the rows. Sent again, it reads further rows of these slots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lock {
    /// The claim.
    pub claim: ClaimId,
    /// Rows of one partition, in order.
    pub rows: Vec<Bytes>,
    /// The maps that the transaction uses.
    #[serde(with = "by_name")]
    pub maps: Vec<MapDescriptor>,
    /// Whether it waits for slots that are taken.
    pub waits: bool,
    /// How often the attempt has fetched before. The more often, the more rows are sent ahead.
    pub fetches: u32,
    /// The attempt's time.
    pub time: HybridTime,
}

/// The reply to a [`Lock`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Granted {
    /// The time at which the lock was taken. A late copy of the request can take it again, but only at a later time.
    /// For a `Read`, it counts the run's writes.
    pub token: HybridTime,
    /// The run of the partition's executor.
    pub run: RunId,
    /// The partition's time.
    pub time: HybridTime,
    /// The partition's newest revision.
    pub revision: u64,
    /// At least one of the requested rows, and others that are likely to be needed. Expired ones are included.
    pub rows: Vec<(Bytes, Option<Bytes>)>,
    /// For the maps that do not take every write.
    pub rooms: Vec<Room>,
}

/// What may be written to a map in one partition. A participant cannot refuse a decision, so the home checks this.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Room {
    /// The map.
    pub map: MapId,
    /// By how many entries and bytes it may grow, with the error for more.
    pub growth: Option<(i64, i64, Error)>,
    /// The error for any write.
    pub refusal: Option<Error>,
    /// Whether a pipeline follows it. Its entries are then written twice.
    pub is_followed: bool,
    /// Whether a table may get the entries of a Redis stream in the slots.
    pub is_mirrored: bool,
}

/// A decision to commit, for one claim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finish {
    /// The claim.
    pub claim: ClaimId,
    /// One of its slots.
    pub slot: Slot,
    /// [`Granted::token`].
    pub token: HybridTime,
    /// The time at which the transaction has run.
    pub time: HybridTime,
    /// In order.
    pub writes: Vec<Writes>,
}

/// The writes of one command. A partition gives its share of them one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Writes {
    /// The rows of entries, each at most once; `None` deletes.
    pub entries: Vec<(Bytes, Option<StoredValue>)>,
    /// The rows of the pages of Redis collections; `None` deletes.
    pub pages: Vec<(Bytes, Option<Bytes>)>,
    /// What they add to Redis streams.
    pub appended: Vec<Appended>,
}

/// A new entry of a Redis stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Appended {
    /// The stream's slot.
    pub slot: Slot,
    /// The stream's key.
    pub key: Bytes,
    /// The entry's id.
    pub id: u128,
    /// Its fields and values.
    pub fields: Bytes,
}
