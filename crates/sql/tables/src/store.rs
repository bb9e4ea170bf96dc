//! What these statements need from the peer.

use crate::Transaction;
use bytes::Bytes;
use futures::stream::BoxStream;
use keystead_index::Search;
use keystead_stream::{MapCodec, Result};
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The code of a duplicate key.
pub const UNIQUE_VIOLATION: u16 = 2010;
/// The code of a statement that lost a race for a row, and may be repeated.
pub const WRITE_CONFLICT: u16 = 2005;
/// The code of a map that does not exist.
pub const NO_SUCH_MAP: u16 = 2001;
/// The code of a refusal for a missing role.
pub const ACCESS_DENIED: u16 = 6004;

/// The code of pushed rows that would leave a gap.
pub const RESEND_FROM: u16 = 3010;
/// The code of a watch whose next changes are no longer kept.
pub const COMPACTED: u16 = 7001;
/// The code of a token of another map or grid.
pub const INVALID_TOKEN: u16 = 7002;

/// An entry of a map.
#[derive(Clone, Debug)]
pub struct Entry {
    /// Its key.
    pub key: Bytes,
    /// The codec of its value.
    pub codec: MapCodec,
    /// Its value.
    pub value: Bytes,
}

/// The value of an entry, as it was read for a change.
#[derive(Clone, Debug)]
pub struct Version {
    /// The revision of its last write.
    pub revision: u64,
    /// The codec of its value.
    pub codec: MapCodec,
    /// Its value.
    pub value: Bytes,
}

/// What must hold of an entry for its change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// Nothing.
    Any,
    /// There is none.
    Absent,
    /// It has this revision.
    Revision(u64),
}

/// A conditional put or delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The entry's key; empty in an append-only table.
    pub key: Bytes,
    /// Its condition.
    pub expected: Expected,
    /// `None` deletes it.
    pub value: Option<Bytes>,
}

/// The keys of a statement that has lost a race. They stay locked for a moment, so that its next round wins.
pub struct Reserved {
    /// Their entries.
    pub entries: BTreeMap<Bytes, Option<Version>>,
    /// Dropping it unlocks them.
    pub locks: Box<dyn Any + Send + Sync>,
}

/// One partition's answer to a [`Search`].
#[derive(Clone, Debug)]
pub enum Found {
    /// The entries that may be in the ranges, as they were at one moment.
    Entries {
        /// In the order of the search.
        sorted: Vec<Entry>,
        /// Those whose place in the index is unknown.
        irregular: Vec<Entry>,
        /// Whether the ranges have entries behind the search's top.
        has_more: bool,
    },
    /// There are more than one answer takes.
    TooMany,
    /// The index is not complete. The number changes while it is being built.
    Building(u64),
}

/// Numbered rows of one producer.
#[derive(Clone, Debug)]
pub struct Batch {
    /// The hash of the producer's name.
    pub producer: u128,
    /// The producer is remembered for at least this long.
    pub keep_ms: u64,
    /// If the producer sends only this batch, its hash, and else 0.
    pub request: u64,
    /// Set for an append-only table.
    pub shard: Option<u32>,
    /// The number of the first row.
    pub first: u64,
    /// The puts.
    pub rows: Vec<Change>,
    /// The hash of each row as it was sent, without its defaults.
    pub hashes: Vec<u32>,
}

/// Where a watch begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// With the map's entries.
    Snapshot,
    /// Behind all writes so far.
    Now,
    /// Behind a [`Page`].
    Token(Bytes),
}

/// A change of a map.
#[derive(Clone, Debug)]
pub enum Watched {
    /// An entry, with its shard and number if its key is that of an appended row.
    Put(Entry, Option<(Bytes, u64)>),
    /// The key of an entry that is gone.
    Removed(Bytes),
}

/// Changes of a map. Those of one key are in order.
#[derive(Clone, Debug)]
pub struct Page {
    /// None, if it only shows progress.
    pub changes: Vec<Watched>,
    /// Resumes behind them.
    pub token: Bytes,
    /// Whether the snapshot is complete.
    pub is_live: bool,
}

/// It ends with its first error.
pub type Watch = BoxStream<'static, Result<Page>>;

/// A partition's first and last slot. They stay valid for a scan when the partition is split or merged.
pub type Slots = (u16, u16);

/// The rows of tables, as a statement or a transaction has them.
#[async_trait::async_trait]
pub trait RowStore: Send + Sync {
    /// The partitions.
    fn partitions(&self) -> Vec<Slots>;

    /// The entries that these keys have, as a query reads them.
    async fn entries(&self, map: &str, keys: Vec<Bytes>) -> Result<Vec<Entry>>;

    /// The entries of these keys, for a change.
    async fn read(&self, map: &str, keys: Vec<Bytes>) -> Result<Vec<Option<Version>>>;

    /// Searches an index in these partitions. One that has been split or merged since counts as still building it.
    async fn find(&self, map: &str, partitions: &[Slots], search: &Search) -> Result<Vec<Found>>;

    /// Changes distinct entries. Returns the indexes of the changes whose conditions failed.
    async fn change(&self, map: &str, codec: MapCodec, changes: Vec<Change>) -> Result<Vec<usize>>;

    /// Appends the changes' values to a shard, in order.
    async fn append(&self, map: &str, codec: MapCodec, shard: u32, changes: Vec<Change>) -> Result<()>;
}

/// The maps of tables. A write takes effect once, also through a failover. After an error, a part of it may have.
#[async_trait::async_trait]
pub trait Store: RowStore {
    /// The wall clock, in Unix milliseconds.
    fn clock_ms(&self) -> u64;

    /// Counts a statement that a cached plan has served.
    fn count_cached(&self);

    /// A number that grows with this peer's copy of the metadata.
    fn known_version(&self) -> u64;

    /// The same after the copy has caught up.
    async fn metadata_version(&self) -> Result<u64>;

    /// A new transaction.
    fn begin(&self) -> Arc<dyn Transaction>;

    /// Makes all changes at one moment, or none if a condition fails. With a shard, it appends their values.
    /// It takes what is `reserved`, and may put a new reservation there after a failure.
    async fn change_all(
        &self,
        map: &str,
        codec: MapCodec,
        shard: Option<u32>,
        changes: Vec<Change>,
        reserved: &mut Option<Reserved>,
    ) -> Result<bool>;

    /// Writes the rows that are new, unless they would leave a gap. Returns the producer's next number before and after.
    async fn push(&self, map: &str, codec: MapCodec, batch: Batch) -> Result<[u64; 2]>;

    /// The number of the next row of each shard, by the shard's name. A table may have a Redis `stream`'s entries.
    async fn next_numbers(&self, map: &str, shards: u32, stream: Option<&str>) -> Result<BTreeMap<Bytes, u64>>;

    /// Starts a watch.
    async fn watch(&self, map: &str, start: Start) -> Result<Watch>;

    /// Takes the next numbers of a column's sequence, and returns the first.
    async fn reserve(&self, map: &str, column: &str, count: u64) -> Result<u64>;
}

/// What a caller needs a role for.
#[derive(Clone, Copy, Debug)]
pub enum Need<'a> {
    /// What names no map.
    Session,
    /// Reading this map.
    Read(&'a str),
    /// Writing this map.
    Write(&'a str),
}

/// The store as one caller may use it.
pub trait Gate: Send + Sync {
    /// The store, for calls that need no more than this.
    fn open(&self, need: Need<'_>) -> Result<&dyn Store>;

    /// The caller's open transaction.
    fn transaction(&self) -> Option<&dyn Transaction>;

    /// As [`Gate::open`], through that transaction.
    fn rows(&self, need: Need<'_>) -> Result<&dyn RowStore> {
        let store = self.open(need)?;
        Ok(self.transaction().map_or(store, |transaction| transaction))
    }
}
