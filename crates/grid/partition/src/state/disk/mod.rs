//! Replicas on disk: the rows of slots live in a log-structured merge tree, and RAM holds only their latest changes.
//!
//! A replica moves to disk when its peer's keys outgrow memory. That is a local choice: the log is the same for both
//! kinds, and either sends a snapshot to the other. `docs/design/storage.md` has the design.
//!
//! | Key in the tree | Value |
//! |---|---|
//! | a slot's row | its value |
//! | 0xE0, an expiry time (8, big-endian), the row | nothing |
//! | 0xE1, a timer's id (4), domain (1) and time (8, big-endian, with the sign bit inverted), its row | nothing |
//! | 0xF0, a kept row | its value |
//!
//! *Kept* rows also stay in the replica's table in RAM: those of shards and the partition, and deduplication records.

mod apply;
mod files;
mod read;
mod send;
mod spill;
mod summary;
#[cfg(test)]
mod tests;

pub(super) use apply::Prepared;
pub(super) use files::Stored;
pub(super) use read::with_prefix;
pub(super) use send::has_files;
pub(super) use spill::TreeBuilder;

use super::State;
use super::replica::ReplicaState;
use crate::rows;
use bytes::Bytes;
use keystead_base::error::{Error, Result};
use keystead_storage::disk::Disk;
use keystead_storage::lsm::{Store, Tree};
use keystead_stream::engine::rows::{self as stream_rows, Table};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

const EXPIRY: u8 = 0xE0;
const TIMERS: u8 = 0xE1;
const KEPT: u8 = 0xF0;

/// The part of a state that is on disk.
pub(crate) struct OnDisk {
    pub(super) tree: Tree,
    /// The rows that are not kept: their number, their bytes, and how many of them expire.
    pub(super) rows: u64,
    pub(super) bytes: u64,
    expiring: u64,
    /// Whether the backend may still have an older checkpoint of the replica.
    has_checkpoint: bool,
}

fn is_kept(row: &[u8]) -> bool {
    rows::is_resident(row) || rows::is_answer(row)
}

fn kept_key(row: &[u8]) -> Vec<u8> {
    [&[KEPT], row].concat()
}

fn expiry_key(expires_ms: u64, row: &[u8]) -> Vec<u8> {
    [&[EXPIRY][..], &expires_ms.to_be_bytes(), row].concat()
}

/// The rows of one key in one state of a pipeline, which joins, lists and maps scan.
fn family(key: &[u8]) -> Option<&[u8]> {
    key.get(2).filter(|table| **table == Table::State as u8 && key[0] < EXPIRY)?;
    stream_rows::split(key).map(|(_, sub)| &key[..key.len() - sub.len()])
}

/// Opens the directory of a peer's replicas on disk, with caches of this many bytes. Blocks.
///
/// # Errors
/// `DiskFailed`.
pub fn open_store(disk: Arc<dyn Disk>, dir: &Path, cache_bytes: u64) -> Result<Arc<Store>> {
    Store::open(disk, dir, cache_bytes, family)
}

/// `None` unless the row is a timer's.
fn timer_key(row: &[u8]) -> Option<Vec<u8>> {
    stream_rows::timer_order(row).map(|order| [&[TIMERS], &order[..]].concat())
}

impl State {
    /// A row's value, or that there is no row; `None` if only the disk can tell.
    #[inline]
    pub(crate) fn peek(&self, row: &[u8]) -> Option<Option<Bytes>> {
        match self.tree_of(row) {
            Some(tree) => tree.peek(row, |value| value.map(Bytes::copy_from_slice)),
            None => self.rows.get(row).map_or(Some(None), |found| found.value().map(Some)),
        }
    }

    /// The tree, if only that has the row.
    fn tree_of(&self, row: &[u8]) -> Option<&Tree> {
        self.disk.as_ref().filter(|_| !is_kept(row)).map(|disk| &disk.tree)
    }
}

impl ReplicaState {
    /// Whether the replica has moved to disk. It stays there while it runs.
    #[inline]
    pub fn is_on_disk(&self) -> bool {
        self.is_on_disk.load(SeqCst)
    }

    /// Reads in the way that fits the replica, and again if it has moved to disk meanwhile.
    #[inline]
    pub(super) fn either<T>(&self, in_ram: impl FnOnce() -> T, on_disk: impl FnOnce() -> T) -> T {
        match (!self.is_on_disk()).then(in_ram) {
            Some(found) if !self.is_on_disk() => found,
            _ => on_disk(),
        }
    }

    /// Fails permanently once rows on disk could not be read. Methods that cannot return an error then report no row, so
    /// call this before acting on what they returned. The replica applies no further entry, and its peer restarts it.
    ///
    /// # Errors
    /// That of the first failed read.
    #[inline]
    pub fn check(&self) -> Result<()> {
        self.failure.get().map_or(Ok(()), |error| Err(error.clone()))
    }

    pub(crate) fn fail(&self, error: &Error) {
        if self.failure.set(error.clone()).is_ok() {
            tracing::error!(replica = %self.key, %error, "a replica stops, because its rows cannot be read");
        }
    }
}
