//! Writes a run, in memory that does not grow with it beyond its top block. `run.rs` has the format.

use crate::backend::ReplicaKey;
use crate::disk::{DiskFile, OpenMode};
use crate::lsm::block::{self, BlockBuilder, ENTRY_BYTES, Entry, Handle};
use crate::lsm::filter;
use crate::lsm::manifest::RunInfo;
use crate::lsm::run::{Run, RunFile};
use crate::lsm::store::{Stats, Store, failed};
use keystead_base::error::{Error, Result};
use keystead_base::failpoint;
use keystead_base::planted::{Bug, planted};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A data block or an index ends with the entry that brings it to this size.
const BLOCK_BYTES: usize = 4 << 10;
/// A group also ends at this many keys, so that a filter is quick to read.
const GROUP_KEYS: usize = 2048;
const WRITE_BYTES: usize = 256 << 10;
/// The log's syncs wait behind dirty pages. Direct I/O would avoid that too, but a new run is read soon.
const SYNC_BYTES: u64 = 4 << 20;

type Counter = fn(&Stats) -> &AtomicU64;

/// The file of a new run.
pub(crate) struct Appender {
    /// Declared first, so that it is closed before an abandoned run is deleted.
    out: Box<dyn DiskFile>,
    file: RunFile,
    counter: Counter,
    written: u64,
    synced: u64,
}

impl Appender {
    pub(crate) fn create(store: &Arc<Store>, key: ReplicaKey, counter: Counter) -> Result<Self> {
        store.create_dir()?;
        let file = RunFile::new(store, key, store.next_number(), false);
        let out = store.disk.open(&file.path(), OpenMode::Truncate).map_err(|error| failed(&file.path(), &error))?;
        Ok(Appender { out, file, counter, written: 0, synced: 0 })
    }

    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) -> Result<()> {
        let mut result = failpoint::disk("state-room").and_then(|()| self.out.write_all_at(bytes, self.written));
        (self.counter)(&self.file.store.stats).fetch_add(bytes.len() as u64, Relaxed);
        self.written += bytes.len() as u64;
        if self.written - self.synced >= SYNC_BYTES {
            self.synced = self.written;
            result = result.and_then(|()| self.out.sync_data());
        }
        result.map_err(|error| failed(&self.file.path(), &error))
    }

    /// Makes the content durable, but not the name.
    pub(crate) fn finish(self, entry_bytes: u64, top: Handle) -> Result<Arc<Run>> {
        self.out.sync_data().map_err(|error| failed(&self.file.path(), &error))?;
        let info = RunInfo { number: self.file.number, entry_bytes, top };
        Run::open(self.file, info)
    }
}

pub(crate) struct RunWriter {
    out: Appender,
    buffer: Vec<u8>,
    data: BlockBuilder,
    index: BlockBuilder,
    top: BlockBuilder,
    hashes: Vec<u64>,
    entry_bytes: u64,
}

impl RunWriter {
    pub(crate) fn create(store: &Arc<Store>, key: ReplicaKey, is_merge: bool) -> Result<Self> {
        let counter: Counter = if is_merge { |stats| &stats.merged_bytes } else { |stats| &stats.flushed_bytes };
        let (out, (buffer, data, index, top, hashes)) = (Appender::create(store, key, counter)?, Default::default());
        Ok(RunWriter { out, buffer, data, index, top, hashes, entry_bytes: 0 })
    }

    pub(crate) fn push(&mut self, (key, value): Entry<'_>) -> Result<()> {
        let bytes = ENTRY_BYTES + key.len() + value.map_or(0, <[u8]>::len);
        let last = self.data.last_key().or(self.index.last_key()).or(self.top.last_key());
        if last.is_some_and(|last| last >= key) || bytes > block::MAX_BYTES - BLOCK_BYTES {
            return Err(Error::internal("a row of a run is out of order or too large"));
        }
        // A key that is its family's prefix is the first of it, and stands for it.
        let is_listed = |family: &[u8]| {
            family.len() == key.len() || !self.hashes.is_empty() && last.is_some_and(|last| last.starts_with(family))
        };
        let family = (self.out.file.store.family)(key).filter(|family| !is_listed(family));
        self.entry_bytes += bytes as u64;
        self.data.push((key, value));
        self.hashes.push(filter::hash(key));
        self.hashes.extend(family.map(filter::hash));
        if self.data.bytes() >= BLOCK_BYTES {
            self.end_block();
            if self.index.bytes() >= BLOCK_BYTES || self.hashes.len() >= GROUP_KEYS {
                self.end_group();
            }
        }
        if self.buffer.len() >= WRITE_BYTES { self.write() } else { Ok(()) }
    }

    fn offset(&self) -> u64 {
        self.out.written + self.buffer.len() as u64
    }

    fn end_block(&mut self) {
        let Some(last) = self.data.last_key().map(<[u8]>::to_vec) else { return };
        let (offset, mut handle) = (self.offset(), Vec::with_capacity(Handle::BYTES));
        self.data.finish(&mut self.buffer, offset).put(&mut handle);
        self.index.push((&last, Some(&handle)));
    }

    fn end_group(&mut self) {
        let Some(last) = self.index.last_key().map(<[u8]>::to_vec) else { return };
        let (offset, mut handles) = (self.offset(), Vec::with_capacity(2 * Handle::BYTES));
        self.index.finish(&mut self.buffer, offset).put(&mut handles);
        if planted(Bug::FilterMissesRow) {
            self.hashes.remove(0);
        }
        let (offset, mut bits) = (self.offset(), BlockBuilder::default());
        bits.push((&[], Some(&filter::build(&self.hashes))));
        bits.finish(&mut self.buffer, offset).put(&mut handles);
        self.hashes.clear();
        self.top.push((&last, Some(&handles)));
    }

    fn write(&mut self) -> Result<()> {
        self.out.append(&self.buffer).map(|()| self.buffer.clear())
    }

    /// Makes the content durable, but not the name. `None` if there is no entry.
    pub(crate) fn finish(mut self) -> Result<Option<Arc<Run>>> {
        self.end_block();
        self.end_group();
        if self.top.last_key().is_none() {
            return Ok(None);
        }
        let offset = self.offset();
        let top = self.top.finish(&mut self.buffer, offset);
        self.write()?;
        self.out.finish(self.entry_bytes, top).map(Some)
    }
}
