//! Reads runs: immutable files of entries in key order.
//!
//! ```text
//! run    = group* | top
//! group  = data block* | index | filter
//! index  = a block that maps the last key of each data block to its handle
//! filter = a block with one entry, whose value is the Bloom filter of the group's keys and their families
//! top    = a block that maps the last key of each group to the handles of its index and its filter
//! ```
//!
//! Only the top block stays in RAM, about 50 bytes for each 2,048 rows. The others pass through the block cache.

use crate::backend::ReplicaKey;
use crate::disk::{DiskFile, OpenMode};
use crate::lsm::block::{Block, Entry, Handle};
use crate::lsm::filter;
use crate::lsm::manifest::RunInfo;
use crate::lsm::store::{Store, damaged, failed};
use bytes::Bytes;
use keystead_base::error::{Code, Result};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// A run's file. Unless a manifest may list it, it is deleted with its last reader.
pub(crate) struct RunFile {
    pub(crate) store: Arc<Store>,
    key: ReplicaKey,
    pub(crate) number: u64,
    pub(crate) is_listed: AtomicBool,
}

impl RunFile {
    pub(crate) fn new(store: &Arc<Store>, key: ReplicaKey, number: u64, is_listed: bool) -> Self {
        RunFile { store: store.clone(), key, number, is_listed: AtomicBool::new(is_listed) }
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.store.run_path(self.key, self.number)
    }

    fn open(&self) -> std::io::Result<Arc<dyn DiskFile>> {
        if let Some(file) = self.store.files.get(&self.number) {
            return Ok(file);
        }
        let file: Arc<dyn DiskFile> = self.store.disk.open(&self.path(), OpenMode::Read)?.into();
        self.store.files.insert(self.number, file.clone());
        Ok(file)
    }

    pub(crate) fn read(&self, Handle { offset, length }: Handle) -> Result<Block> {
        let mut bytes = vec![0; length as usize];
        let read = self.open().and_then(|file| file.read_exact_at(&mut bytes, offset));
        let wrong = || damaged(&format!("the block at byte {offset} has a wrong checksum"));
        let block = read.map_err(|error| failed(&self.path(), &error)).and_then(|()| {
            Block::verify(bytes.into(), offset).ok_or_else(|| wrong().at(self.path().display().to_string()))
        });
        block.inspect_err(|_| {
            self.store.files.remove(&self.number);
            self.store.suspects.lock().insert(self.key, (self.number, Handle { offset, length }));
        })
    }
}

impl Drop for RunFile {
    fn drop(&mut self) {
        self.store.files.remove(&self.number);
        if !*self.is_listed.get_mut()
            && let Err(error) = self.store.remove_file(&self.path())
        {
            tracing::warn!(%error, "an unused file stays until the replica starts again");
        }
    }
}

/// How a read uses the block cache.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caching {
    Keep,
    /// It takes a cached block, but adds none.
    Borrow,
    Bypass,
}

pub(crate) struct Run {
    pub(crate) file: RunFile,
    pub(crate) info: RunInfo,
    top: Block,
}

/// The blocks that the previous lookup has used in a run. Keys in order often share them.
pub(crate) struct Place {
    group: usize,
    filter: Block,
    index: Option<Block>,
    data: Option<(Handle, Block)>,
}

impl Run {
    pub(crate) fn open(file: RunFile, info: RunInfo) -> Result<Arc<Self>> {
        Ok(Arc::new(Run { top: file.read(info.top)?, file, info }))
    }

    pub(crate) fn held(&self) -> usize {
        self.top.bytes()
    }

    pub(crate) fn file_bytes(&self) -> u64 {
        self.info.file_bytes()
    }

    /// A group's blocks in the order of the file. The top block stands for the group after the last.
    pub(crate) fn blocks_of(&self, group: usize) -> Result<Vec<Handle>> {
        if group >= self.top.len() {
            return Ok(vec![self.info.top]);
        }
        let [index, filter] = [0, 1].map(|which| self.handle(&self.top, group, which));
        let entries = self.file.read(index.clone()?)?;
        (0..entries.len()).map(|at| self.handle(&entries, at, 0)).chain([index, filter]).collect()
    }

    /// The first or second handle in an entry of the top block or an index.
    fn handle(&self, block: &Block, at: usize, which: usize) -> Result<Handle> {
        let handle = block.value(at).and_then(|value| Handle::take(&mut value.get(which * Handle::BYTES..)?));
        handle.ok_or_else(|| damaged("an index is malformed").at(self.file.path().display().to_string()))
    }

    fn block(&self, handle: Handle, caching: Caching) -> Result<Block> {
        if caching == Caching::Bypass {
            return self.file.read(handle);
        }
        let (store, place) = (&self.file.store, (self.info.number, handle.offset));
        if let Some(block) = store.blocks.get(&place) {
            return Ok(block);
        }
        store.stats.blocks_read.fetch_add(1, Relaxed);
        let block = self.file.read(handle)?;
        if caching == Caching::Keep {
            store.blocks.insert(place, block.clone());
        }
        Ok(block)
    }

    /// The run's entry for a key, if it has one.
    pub(crate) fn get(&self, key: &[u8], hash: u64, last: &mut Option<Place>) -> Result<Option<Option<Bytes>>> {
        let is_in = |group: usize| key <= self.top.key(group) && (group == 0 || key > self.top.key(group - 1));
        let place = match last {
            Some(place) if is_in(place.group) => place,
            _ => {
                let Some(group) = self.top.seek(key) else { return Ok(None) };
                let filter = self.block(self.handle(&self.top, group, 1)?, Caching::Keep)?;
                last.insert(Place { group, filter, index: None, data: None })
            }
        };
        if !filter::may_contain(place.filter.value(0).unwrap_or_default(), hash) {
            return Ok(None);
        }
        let index = match &mut place.index {
            Some(index) => index,
            none => none.insert(self.block(self.handle(&self.top, place.group, 0)?, Caching::Keep)?),
        };
        let handle = self.handle(index, index.seek(key).unwrap_or(0), 0)?;
        let (_, data) = match &mut place.data {
            Some(same) if same.0 == handle => same,
            // The row cache keeps the row, in a fraction of the space.
            other => other.insert((handle, self.block(handle, Caching::Borrow)?)),
        };
        let found = data.seek(key).filter(|at| data.key(*at) == key);
        Ok(found.map(|at| data.value(at).map(Bytes::copy_from_slice)))
    }

    /// Whether the first entry from `key` on may be of the family with this hash.
    pub(crate) fn may_have_family(&self, key: &[u8], hash: u64) -> Result<bool> {
        let Some(group) = self.top.seek(key) else { return Ok(false) };
        let filter = self.block(self.handle(&self.top, group, 1)?, Caching::Keep)?;
        Ok(filter::may_contain(filter.value(0).unwrap_or_default(), hash))
    }

    /// Reads a block again that has failed before. If the disk still cannot give it, the run counts as damaged.
    pub(crate) fn verify(&self, handle: Handle) -> Result<()> {
        self.file.read(handle).map(drop).map_err(|error| match error.code {
            Code::CorruptRow => error,
            _ => damaged(&error.what).at(error.place),
        })
    }
}

/// A position in a run.
pub(crate) struct Cursor<'a> {
    run: &'a Run,
    /// The top block, an index and a data block, each with a position. Empty at the end.
    path: Vec<(Block, usize)>,
    is_descending: bool,
    caching: Caching,
}

const DEPTH: usize = 3;

impl<'a> Cursor<'a> {
    /// Begins at the first entry from `key` on or, if descending, at the last one before it.
    pub(crate) fn seek(run: &'a Run, key: &[u8], is_descending: bool, caching: Caching) -> Result<Self> {
        let mut cursor = Cursor { run, path: Vec::with_capacity(DEPTH), is_descending, caching };
        let Some(group) = run.top.seek(key).or(is_descending.then(|| run.top.len() - 1)) else { return Ok(cursor) };
        cursor.path.push((run.top.clone(), group));
        cursor.descend(|block| block.seek(key).unwrap_or(block.len() - 1))?;
        if is_descending && cursor.entry().is_some_and(|(found, _)| found >= key) {
            cursor.advance()?;
        }
        // A long scan must not displace the indexes.
        if caching == Caching::Keep {
            cursor.caching = Caching::Borrow;
        }
        Ok(cursor)
    }

    fn descend(&mut self, position: impl Fn(&Block) -> usize) -> Result<()> {
        while let Some((parent, at)) = self.path.last().filter(|_| self.path.len() < DEPTH) {
            let block = self.run.block(self.run.handle(parent, *at, 0)?, self.caching)?;
            let at = position(&block);
            self.path.push((block, at));
        }
        Ok(())
    }

    pub(crate) fn entry(&self) -> Option<Entry<'_>> {
        self.path.last().map(|(block, at)| (block.key(*at), block.value(*at)))
    }

    pub(crate) fn advance(&mut self) -> Result<()> {
        let is_descending = self.is_descending;
        while let Some((block, at)) = self.path.last_mut() {
            match if is_descending { at.checked_sub(1) } else { Some(*at + 1).filter(|next| *next < block.len()) } {
                Some(next) => {
                    *at = next;
                    break;
                }
                None => drop(self.path.pop()),
            }
        }
        self.descend(|block| if is_descending { block.len() - 1 } else { 0 })
    }
}
