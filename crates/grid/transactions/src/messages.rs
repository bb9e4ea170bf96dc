//! The messages between partitions.

use crate::snapshots::Order;
use crate::tables::{Check, Commit, Parts};
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::transaction::Step;
use keystead_base::types::{HybridTime, MapDescriptor, MapId, Op, RunId, Slot, SlotRange, StoredValue, msgpack};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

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

/// Encodes its content with the names of its fields. A map's options leave out their defaults, so the positions of
/// their fields say nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Named<T>(pub T);

impl<T: Serialize> Serialize for Named<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&rmp_serde::to_vec_named(&self.0).map_err(ser::Error::custom)?)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Named<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        msgpack::from_slice(&Bytes::deserialize(deserializer)?).map(Named).map_err(de::Error::custom)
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
    /// Writes and unlocks. Answered with whether staged parts remain, in which case it is sent again.
    Finish(Finish),
    /// Unlocks without writing. The time is that at which the transaction has read.
    Release(ClaimId, HybridTime),
    /// To the home. Answered with whether the claim is aborted, which is final.
    Ask(ClaimId),
    /// From the attempt with this number to the executor of its own run: it has a result.
    Decide(RunId, u64),
    /// Answered with a [`Mark`] and the operation's reply.
    Look(Box<Look>),
    /// About the snapshot with this number.
    Snapshot(u64, Order),
    /// Stores one part of a large commit.
    Stage {
        /// The commit's.
        id: u128,
        /// The part's.
        number: u32,
        /// The encoded [`Part`](crate::tables::Part).
        part: Bytes,
        /// Whether it adds no row.
        frees: bool,
    },
    /// Deletes the parts of a commit that has failed, or releases the locks that are reserved for it.
    Discard(u128),
    /// To the home. Answered with an [`Outcome`](crate::tables::Outcome).
    Commit(Box<Commit>),
    /// To the home's executor: these claims have their place in the order, although they have no decision yet.
    Seal(Vec<ClaimId>),
    /// Answered with a [`Verdict`](crate::tables::Verdict).
    Check(Box<Check>),
}

impl Message {
    /// The message as an operation for a slot's partition.
    pub fn to(&self, slot: Slot) -> Step {
        use Message::{Ask, Check, Commit, Look, Read, Snapshot, Stage, Unchanged};
        let is_read = matches!(self, Ask(_) | Read(_) | Unchanged(..) | Look(_) | Snapshot(..) | Check(_));
        Step { slot, is_read, is_once: matches!(self, Stage { .. } | Commit(_)), message: encode(self) }
    }
}

/// A moment in the writes of a partition. It is valid for one run of its executor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The run.
    pub run: RunId,
    /// Later writes have higher numbers.
    pub number: u64,
}

/// A read of one partition whose result a commit may depend on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Look {
    /// Without one, it waits for the partition's locks and reads the newest rows.
    pub snapshot: Option<u64>,
    /// The slots that the partition must have, or the read would miss rows.
    pub slots: SlotRange,
    /// Without one, only the mark is wanted.
    pub read: Named<Option<(MapDescriptor, Op)>>,
}

/// Locks the slots of some rows, all or none, and reads the rows. Sent again, it reads further rows of these slots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lock {
    /// The claim.
    pub claim: ClaimId,
    /// Rows of one partition, in order.
    pub rows: Vec<Bytes>,
    /// The maps that the transaction uses.
    pub maps: Named<Vec<MapDescriptor>>,
    /// Whether it waits for slots that are taken.
    pub waits: bool,
    /// How often the attempt has fetched before. The more often, the more rows are sent ahead; without it, none.
    pub fetches: Option<u32>,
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

impl Finish {
    /// Whether it takes several log entries.
    pub fn is_staged(&self) -> bool {
        self.writes.iter().flat_map(|writes| &writes.tables).any(|(_, parts)| matches!(parts, Parts::Staged(..)))
    }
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
    /// What SQL writes, each with one of its slots.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<(Slot, Parts)>,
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
