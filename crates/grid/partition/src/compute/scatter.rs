//! Scatter-gather: a step on every partition, combined on each peer, and reduced on the peer that received the request.
//! Steps are read-only and run on their own threads, outside the partitions' turns, so they may take long. If a peer
//! fails, its steps are re-run on the next leader.

use super::context::{Entries, Handled};
use super::registry::Invocation;
use super::{Cursor, payload};
use crate::SlotView;
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{KeyCodec, PartitionId, Slot, TaskPayload, Value, ValueCodec};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// User code in three steps. `Part` is sent between them and should stay small.
pub trait Scatter: Send + Sync + 'static {
    /// The caller's input.
    type Input: DeserializeOwned;
    /// The partial result of one or more partitions.
    type Part: Serialize + DeserializeOwned;
    /// The final result.
    type Output: Serialize;

    /// Reads one partition.
    ///
    /// # Errors
    /// Application errors and read errors.
    fn map(&self, partition: &mut PartitionScan<'_>, input: &Self::Input) -> Handled<Self::Part>;

    /// Merges two parts. Parts arrive in any order and any grouping.
    fn combine(&self, input: &Self::Input, into: &mut Self::Part, other: Self::Part);

    /// Computes the result. `all` is `None` if no partition produced a part. Entries added to `into` are written,
    /// possibly more than once, before the result is returned.
    ///
    /// # Errors
    /// Application errors.
    fn reduce(&self, input: &Self::Input, all: Option<Self::Part>, into: &mut Vec<ResultMap>) -> Handled<Self::Output>;
}

/// Entries that a reduction writes to a map, which is created if there is none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResultMap {
    /// The map.
    pub map: String,
    /// The key codec, used if the map has to be created.
    pub key_codec: KeyCodec,
    /// Its values' codec.
    pub value_codec: ValueCodec,
    /// The entries to write.
    pub entries: Entries,
}

/// A result, and the map writes that must complete before it is returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reduced {
    /// The result.
    pub answer: TaskPayload,
    /// The map writes.
    pub writes: Vec<ResultMap>,
}

/// Called between pages. An error aborts the scan.
pub type CancellationCheck<'a> = &'a (dyn Fn() -> Result<()> + Send + Sync);

/// One partition's entries, read outside its turns. Each entry is as of the read of its page, and no older than the
/// start of the scatter. The scan is not a snapshot: concurrent writes may or may not be visible.
pub struct PartitionScan<'a> {
    view: &'a dyn SlotView,
    partition: PartitionId,
    slots: (Slot, Slot),
    check_cancelled: CancellationCheck<'a>,
    reads: u64,
}

/// Page size of [`PartitionScan::each`].
const PAGE: usize = 256;

impl<'a> PartitionScan<'a> {
    /// Reads `view`, which holds these slots.
    pub fn new(
        view: &'a dyn SlotView,
        partition: PartitionId,
        slots: (Slot, Slot),
        check_cancelled: CancellationCheck<'a>,
    ) -> Self {
        PartitionScan { view, partition, slots, check_cancelled, reads: 0 }
    }

    /// The partition's id.
    pub fn partition(&self) -> PartitionId {
        self.partition
    }

    /// Its first and last slot.
    pub fn slots(&self) -> (Slot, Slot) {
        self.slots
    }

    /// Entries read so far.
    pub fn reads(&self) -> u64 {
        self.reads
    }

    /// The next entries of a map, at most `limit` and about 256 KiB, ordered by slot and key.
    ///
    /// # Errors
    /// `NoSuchMap`, `CorruptRow`; `TaskCancelled` and others if the scan is aborted.
    pub fn page(&mut self, map: &str, cursor: &mut Cursor, limit: usize) -> Result<Entries> {
        if cursor.ended {
            return Ok(Entries::new());
        }
        (self.check_cancelled)()?;
        let page = self.view.page(self.slots, map, cursor.after.as_ref(), limit.max(1))?;
        self.reads += page.entries.len() as u64;
        let end = page.entries.last().map(|(place, _)| place.clone()).filter(|_| page.more);
        cursor.advance(end);
        Ok(page.entries.into_iter().map(|((_, key), stored)| (key, stored.value)).collect())
    }

    /// Visits every entry of a map, holding a bounded part of them at a time.
    ///
    /// # Errors
    /// As [`PartitionScan::page`]; the visitor's.
    pub fn each(&mut self, map: &str, mut visit: impl FnMut(&[u8], &Value) -> Handled<()>) -> Handled<()> {
        let mut cursor = Cursor::default();
        while !cursor.ended() {
            for (key, value) in self.page(map, &mut cursor, PAGE)? {
                visit(&key, &value)?;
            }
        }
        Ok(())
    }
}

/// A type-erased [`Scatter`].
pub(super) trait AnyScatter: Send + Sync {
    fn map(&self, scan: &mut PartitionScan<'_>, invocation: &Invocation<'_>) -> Handled<Bytes>;
    fn combine(&self, invocation: &Invocation<'_>, parts: Vec<Bytes>) -> Handled<Bytes>;
    fn reduce(&self, invocation: &Invocation<'_>, all: Option<Bytes>) -> Handled<Reduced>;
}

/// Parts travel as MessagePack with field names.
fn encode_part<P: Serialize>(part: &P) -> Result<Bytes> {
    let encoded = rmp_serde::to_vec_named(part);
    encoded.map(Bytes::from).map_err(|error| Error::new(Code::TaskCodec, format!("a part cannot be encoded: {error}")))
}

fn decode_part<P: DeserializeOwned>(bytes: &[u8]) -> Result<P> {
    let decoded = keystead_base::types::msgpack::from_slice(bytes);
    decoded.map_err(|error| Error::new(Code::TaskCodec, format!("another peer's part cannot be read: {error}")))
}

impl<S: Scatter> AnyScatter for S {
    fn map(&self, scan: &mut PartitionScan<'_>, invocation: &Invocation<'_>) -> Handled<Bytes> {
        Ok(encode_part(&Scatter::map(self, scan, &invocation.decode()?)?)?)
    }

    fn combine(&self, invocation: &Invocation<'_>, parts: Vec<Bytes>) -> Handled<Bytes> {
        let input = invocation.decode()?;
        let mut parts = parts.into_iter();
        let Some(first) = parts.next() else { return Err(Error::internal("no parts to combine").into()) };
        if parts.len() == 0 {
            return Ok(first);
        }
        let mut all = decode_part(&first)?;
        for part in parts {
            Scatter::combine(self, &input, &mut all, decode_part(&part)?);
        }
        Ok(encode_part(&all)?)
    }

    fn reduce(&self, invocation: &Invocation<'_>, all: Option<Bytes>) -> Handled<Reduced> {
        let all = all.map(|all| decode_part(&all)).transpose()?;
        let mut writes = Vec::new();
        let output = Scatter::reduce(self, &invocation.decode()?, all, &mut writes)?;
        Ok(Reduced { answer: payload::encode(invocation.payload.codec, &output)?, writes })
    }
}
