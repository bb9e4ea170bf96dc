//! The directory with a peer's trees, and the caches that they share.
//!
//! A tree's files are `<group>-<replica>.manifest` and `<group>-<replica>.<number>.run`. The directory is created with
//! the first of them.

use crate::backend::ReplicaKey;
use crate::disk::{Disk, DiskFile, is_full};
use crate::lsm::block::{Block, Handle};
use bytes::Bytes;
use foldhash::fast::FixedState;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::GroupId;
use parking_lot::Mutex;
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{Equivalent, OptionsBuilder, UnitWeighter, Weighter};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hash;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Leaves room for connections under the common limit of 1,024 descriptors.
const OPEN_FILES: u64 = 384;
/// A cache's slot, its hash table entry, the record of an evicted key, and allocations.
const CACHED_OVERHEAD: usize = 160;
/// A cache has a shard for each of this many bytes, up to `MAX_SHARDS`. No shard takes an item larger than itself.
const SHARD_BYTES: u64 = 4 << 20;
const MAX_SHARDS: u64 = 16;
/// The rest of a cache is for items that were used once. It must hold what is prefetched until that is read.
const HOT_SHARE: f64 = 0.7;

/// Counts since the process began.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Stats {
    /// Bytes written for new rows and changes.
    pub flushed_bytes: AtomicU64,
    /// Bytes written by merges.
    pub merged_bytes: AtomicU64,
    /// Bytes of files that other peers have sent.
    pub received_bytes: AtomicU64,
    /// Blocks that were in no cache, without those of merges.
    pub blocks_read: AtomicU64,
}

/// The prefix that a key shares with the others of its family, if it has one. Every key with that prefix must be of that
/// family. Filters list families too, so that a scan within one skips most runs. That makes it part of the files' format.
pub type Family = fn(&[u8]) -> Option<&[u8]>;

/// A tree's id and a row's key.
pub(crate) type RowKey = (u64, Box<[u8]>);

#[derive(Hash)]
pub(crate) struct RowRef<'a>(pub(crate) u64, pub(crate) &'a [u8]);

impl Equivalent<RowKey> for RowRef<'_> {
    fn equivalent(&self, key: &RowKey) -> bool {
        self.0 == key.0 && self.1 == &*key.1
    }
}

#[derive(Clone)]
pub(crate) struct ByBytes;

impl Weighter<(u64, u64), Block> for ByBytes {
    fn weight(&self, _: &(u64, u64), block: &Block) -> u64 {
        (CACHED_OVERHEAD + block.bytes()) as u64
    }
}

impl Weighter<RowKey, Option<Bytes>> for ByBytes {
    fn weight(&self, key: &RowKey, value: &Option<Bytes>) -> u64 {
        (CACHED_OVERHEAD + key.1.len() + value.as_ref().map_or(0, Bytes::len)) as u64
    }
}

/// The hasher and the number of shards are fixed, so that a simulation repeats.
fn cache<K: Eq + Hash, V: Clone, W: Weighter<K, V> + Clone>(
    capacity: u64,
    item: u64,
    weighter: W,
) -> Result<Cache<K, V, W, FixedState>> {
    let options = OptionsBuilder::new()
        .shards((capacity / SHARD_BYTES).clamp(1, MAX_SHARDS) as usize)
        .weight_capacity(capacity)
        .estimated_items_capacity((capacity / item).max(1) as usize)
        .hot_allocation(HOT_SHARE)
        .build()
        .map_err(|error| Error::internal(format!("a cache cannot be created: {error}")))?;
    Ok(Cache::with_options(options, weighter, FixedState::default(), DefaultLifecycle::default()))
}

/// A peer's trees.
pub struct Store {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) family: Family,
    /// Runs with lower numbers are of earlier processes.
    first_number: u64,
    next_number: AtomicU64,
    /// By run and offset.
    pub(crate) blocks: Cache<(u64, u64), Block, ByBytes, FixedState>,
    /// What a tree's runs say about a key, also that they have no value for it.
    pub(crate) rows: Cache<RowKey, Option<Bytes>, ByBytes, FixedState>,
    pub(crate) files: Cache<u64, Arc<dyn DiskFile>, UnitWeighter, FixedState>,
    /// The run and block at which a read of a tree has last failed. It is read again when the tree is reopened.
    pub(crate) suspects: Mutex<BTreeMap<ReplicaKey, (u64, Handle)>>,
    /// Counts.
    pub stats: Stats,
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store").field("dir", &self.dir).finish_non_exhaustive()
    }
}

pub(crate) fn damaged(what: &str) -> Error {
    Error::new(Code::CorruptRow, format!("a partition on disk is damaged: {what}"))
        .remedy("check the disk; the replica is rebuilt if another peer has the partition")
}

pub(crate) fn failed(path: &Path, error: &io::Error) -> Error {
    let what = || format!("a file of a partition on disk cannot be used: {error}");
    let error = match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof => damaged("a file is missing or too short"),
        _ if is_full(error) => Error::new(Code::DiskFull, what()),
        _ => Error::new(Code::DiskFailed, what()),
    };
    error.at(path.display().to_string())
}

/// The replica of a file, and its number if it is a run.
fn parse_name(name: &str) -> Option<(ReplicaKey, Option<u64>)> {
    let (key, rest) = name.split_once('.')?;
    let (group, replica) = key.split_once('-')?;
    let key = ReplicaKey { group: GroupId(group.parse().ok()?), replica: replica.parse().ok()? };
    match rest {
        "manifest" | "tmp" => Some((key, None)),
        _ => Some((key, Some(rest.strip_suffix(".run")?.parse().ok()?))),
    }
}

impl Store {
    /// Opens a directory, with caches of this many bytes in all. Blocks.
    ///
    /// # Errors
    /// `DiskFailed`.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, cache_bytes: u64, family: Family) -> Result<Arc<Self>> {
        let mut store = Store {
            disk,
            dir: dir.to_owned(),
            family,
            first_number: 0,
            next_number: AtomicU64::new(0),
            blocks: cache(cache_bytes / 4 * 3, 3 << 10, ByBytes)?,
            rows: cache(cache_bytes / 4, 300, ByBytes)?,
            files: cache(OPEN_FILES, 1, UnitWeighter)?,
            suspects: Mutex::default(),
            stats: Stats::default(),
        };
        let names = store.names()?;
        if !names.is_empty() {
            // A killed process may have replaced a manifest without a sync, and log purges are about to rely on it.
            store.sync()?;
        }
        let last = names.iter().filter_map(|(_, _, number)| *number).max();
        store.first_number = last.map_or(0, |last| last.saturating_add(1));
        store.next_number = AtomicU64::new(store.first_number);
        Ok(Arc::new(store))
    }

    fn names(&self) -> Result<Vec<(String, ReplicaKey, Option<u64>)>> {
        let names = match self.disk.list(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            listed => listed.map_err(|error| failed(&self.dir, &error))?,
        };
        Ok(names.into_iter().filter_map(|name| parse_name(&name).map(|(key, number)| (name, key, number))).collect())
    }

    pub(crate) fn sync(&self) -> Result<()> {
        self.disk.sync_dir(&self.dir).map_err(|error| failed(&self.dir, &error))
    }

    pub(crate) fn create_dir(&self) -> Result<()> {
        self.disk.create_dir_all(&self.dir).map_err(|error| failed(&self.dir, &error))
    }

    /// A number that no run or tree of this process has.
    pub(crate) fn next_number(&self) -> u64 {
        self.next_number.fetch_add(1, Relaxed)
    }

    pub(crate) fn run_path(&self, key: ReplicaKey, number: u64) -> PathBuf {
        self.dir.join(format!("{key}.{number}.run"))
    }

    pub(crate) fn manifest_path(&self, key: ReplicaKey) -> PathBuf {
        self.dir.join(format!("{key}.manifest"))
    }

    /// Bytes of RAM in the caches.
    pub fn cached_bytes(&self) -> u64 {
        self.blocks.weight() + self.rows.weight()
    }

    /// The replicas that have any file, sorted. Blocks.
    ///
    /// # Errors
    /// `DiskFailed`.
    pub fn replicas(&self) -> Result<Vec<ReplicaKey>> {
        Ok(BTreeSet::from_iter(self.names()?.into_iter().map(|(_, key, _)| key)).into_iter().collect())
    }

    /// Deletes a replica's tree, if it has one. Blocks.
    ///
    /// # Errors
    /// `DiskFailed`.
    pub fn remove(&self, key: ReplicaKey) -> Result<()> {
        self.remove_file(&self.manifest_path(key))?;
        self.suspects.lock().remove(&key);
        self.remove_unlisted(key, &[])
    }

    /// Deletes the runs that earlier processes have left of a replica which has no tree. They are from an interrupted
    /// load, unless the manifest was lost: call it once the replica has proved whole without them. Blocks.
    ///
    /// # Errors
    /// `DiskFailed`.
    pub fn remove_abandoned(&self, key: ReplicaKey) -> Result<()> {
        let mut names = self.names()?;
        names.retain(|(_, of, number)| *of == key && number.is_some_and(|number| number < self.first_number));
        names.iter().try_for_each(|(name, _, _)| self.remove_file(&self.dir.join(name)))
    }

    /// Whether the directory had runs when it was opened.
    pub fn had_runs(&self) -> bool {
        self.first_number > 0
    }

    /// Deletes what an interrupted flush, merge or removal has left.
    pub(crate) fn remove_unlisted(&self, key: ReplicaKey, listed: &[u64]) -> Result<()> {
        let mut names = self.names()?;
        names.retain(|(name, of, number)| {
            *of == key && number.map_or(name.ends_with(".tmp"), |number| !listed.contains(&number))
        });
        if !names.is_empty() {
            // The manifest that lists them must not come back after a power loss.
            self.sync()?;
        }
        names.iter().try_for_each(|(name, _, number)| {
            number.inspect(|number| drop(self.files.remove(number)));
            self.remove_file(&self.dir.join(name))
        })
    }

    pub(crate) fn remove_file(&self, path: &Path) -> Result<()> {
        match self.disk.remove(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(path, &error)),
            _ => Ok(()),
        }
    }
}
