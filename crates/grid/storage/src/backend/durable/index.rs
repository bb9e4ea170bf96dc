//! Reads single rows from runs, through an index in a disposable database.
//!
//! The database holds index blocks and no values, because sled's memory grows with what it stores, whatever its cache
//! limit (`docs/design/storage.md`). RAM holds the first key of each block.

use super::super::memory::format::SnapshotReader;
use super::super::{PackedRows, ReplicaKey, Rows, StateBackend};
use super::block::{self, BlockBuilder, Page};
use super::files::{OpenRun, RunFiles, unread};
use super::run::{Span, corrupt, decode_value};
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::failpoint;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

pub(super) struct RunIndex {
    database: Box<dyn StateBackend>,
    replicas: Mutex<BTreeMap<ReplicaKey, Arc<Replica>>>,
    next_id: AtomicU64,
}

#[derive(Default)]
struct Replica {
    /// The runs that are served, oldest first; `None` before the first update. Reads hold the lock throughout, so
    /// that no file is removed under them.
    served: RwLock<Option<Vec<Arc<IndexedRun>>>>,
    /// Locked throughout an update.
    unused: Mutex<Unused>,
}

/// The number of blocks of each run that is in the database but not served, by its id. The next write deletes them.
type Unused = BTreeMap<u64, usize>;

struct IndexedRun {
    span: Span,
    /// Unique in this process, so that the blocks of a failed attempt are never read.
    id: u64,
    /// The first key of each block.
    first_rows: Vec<Box<[u8]>>,
}

fn block_key(id: u64, number: usize) -> Bytes {
    [id.to_be_bytes(), (number as u64).to_be_bytes()].concat().into()
}

impl RunIndex {
    pub(super) fn new(database: Box<dyn StateBackend>) -> Self {
        RunIndex { database, replicas: Mutex::default(), next_id: AtomicU64::new(0) }
    }

    fn replica(&self, key: ReplicaKey) -> Arc<Replica> {
        self.replicas.lock().entry(key).or_default().clone()
    }

    /// The number of the checkpoint that follows the served runs.
    pub(super) fn next(&self, key: ReplicaKey) -> u64 {
        self.replica(key).served.read().iter().flatten().next_back().map_or(0, |run| run.span.last + 1)
    }

    /// Serves the replica's current runs. After an error the previous ones are still served, and must not be removed.
    pub(super) fn update(&self, files: &RunFiles, key: ReplicaKey) -> Result<()> {
        let replica = self.replica(key);
        let mut unused = replica.unused.lock();
        let (old, mut new) = (replica.served.read().clone().unwrap_or_default(), Vec::new());
        let indexed = files.chain(key)?.into_iter().try_for_each(|span| {
            new.push(match old.iter().find(|run| run.span == span) {
                Some(run) => run.clone(),
                None => Arc::new(self.add(key, &files.open_run(key, span)?, &mut unused)?),
            });
            Ok(())
        });
        let (kept, dropped) = if indexed.is_ok() { (&new, &old) } else { (&old, &new) };
        let dropped = dropped.iter().filter(|run| kept.iter().all(|kept| kept.id != run.id));
        unused.extend(dropped.map(|run| (run.id, run.first_rows.len())));
        indexed.map(|()| *replica.served.write() = Some(new))
    }

    /// Reads and verifies a run, and writes its blocks to the database.
    fn add(&self, key: ReplicaKey, run: &OpenRun, unused: &mut Unused) -> Result<IndexedRun> {
        let (id, mut first_rows) = (self.next_id.fetch_add(1, Relaxed), Vec::new());
        let mut reader = Some(SnapshotReader::begin(run.file.as_ref(), &run.path, key)?);
        let (mut builder, mut ready) = (BlockBuilder::default(), VecDeque::new());
        let mut next_block = || {
            while let Some(mut open) = reader.take_if(|_| ready.is_empty()) {
                if let Some(rows) = open.next_rows()? {
                    ready.extend(builder.add(open.position() - rows.bytes().len() as u64, &rows));
                    reader = Some(open);
                } else {
                    open.finish()?;
                    ready.extend(builder.end_block());
                }
            }
            Ok(ready.pop_front().map(|block| {
                first_rows.push(block.first_row);
                (block_key(id, first_rows.len() - 1), Some(block.bytes))
            }))
        };
        if !unused.is_empty() {
            failpoint::reach("sled-before-drop");
        }
        let deletes = unused.iter().flat_map(|(id, blocks)| (0..*blocks).map(|at| Ok((block_key(*id, at), None))));
        let mut changes = deletes.chain(std::iter::from_fn(|| next_block().transpose()));
        if let Err(error) = self.database.checkpoint(key, Rows::Changed(&mut changes), &mut Bytes::new) {
            unused.insert(id, first_rows.len());
            return Err(error);
        }
        unused.clear();
        first_rows.shrink_to_fit();
        Ok(IndexedRun { span: run.span, id, first_rows })
    }

    /// Each row's value in the newest run that has the row.
    pub(super) fn get_many(&self, files: &RunFiles, key: ReplicaKey, rows: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        let replica = self.replica(key);
        if replica.served.read().is_none() {
            self.update(files, key)?;
        }
        let mut values = vec![None; rows.len()];
        let mut wanted: Vec<usize> = (0..rows.len()).collect();
        wanted.sort_unstable_by_key(|at| &rows[*at]);
        let served = replica.served.read();
        for run in served.iter().flatten().rev() {
            let mut lookup = Lookup { database: &*self.database, files, key, run, open: None, block: None, page: None };
            for at in std::mem::take(&mut wanted) {
                match lookup.find(&rows[at])? {
                    Some(value) => values[at] = value,
                    None => wanted.push(at),
                }
            }
        }
        Ok(values)
    }

    pub(super) fn remove(&self, key: ReplicaKey) -> Result<()> {
        self.replicas.lock().remove(&key);
        self.database.remove(key)
    }
}

/// Finds rows in one run. It keeps the last block and page, so rows in key order read each of them once.
struct Lookup<'a> {
    database: &'a dyn StateBackend,
    files: &'a RunFiles,
    key: ReplicaKey,
    run: &'a IndexedRun,
    /// Not kept between calls: a peer can have more runs than file descriptors.
    open: Option<OpenRun>,
    block: Option<(usize, Bytes)>,
    page: Option<(Page, PackedRows)>,
}

impl Lookup<'_> {
    /// The run's change of a row, if it has one: the value, or `None` for a delete.
    fn find(&mut self, row: &[u8]) -> Result<Option<Option<Bytes>>> {
        for page in self.pages_of(row)? {
            let rows = match self.page.take() {
                Some((last, rows)) if last == page => rows,
                _ => self.read(page)?,
            };
            let (_, rows) = self.page.insert((page, rows));
            if let Some((_, value)) = rows.slices().find(|(found, _)| *found == row) {
                // A slice would keep the whole page in RAM.
                return decode_value(&Bytes::copy_from_slice(value)).map(Some);
            }
        }
        Ok(None)
    }

    fn pages_of(&mut self, row: &[u8]) -> Result<Vec<Page>> {
        let Some(number) = self.run.first_rows.partition_point(|first| **first <= *row).checked_sub(1) else {
            return Ok(Vec::new());
        };
        if self.block.as_ref().is_none_or(|(last, _)| *last != number) {
            self.block = self.database.get(self.key, &block_key(self.run.id, number))?.map(|block| (number, block));
        }
        self.block.as_ref().and_then(|(_, block)| block::pages_of(block, row)).ok_or_else(|| {
            Error::new(Code::CorruptRow, "the index of a checkpoint file is damaged")
                .at(self.run.span.name(self.key))
                .remedy("check the disk and restart the peer, which rebuilds the index")
        })
    }

    fn read(&mut self, page: Page) -> Result<PackedRows> {
        let OpenRun { file, path, .. } = match &mut self.open {
            Some(open) => open,
            closed => closed.insert(self.files.open_run(self.key, self.run.span)?),
        };
        let mut bytes = vec![0; page.length as usize];
        file.read_exact_at(&mut bytes, page.offset).map_err(|error| unread(path, &error))?;
        let intact = Some(bytes).filter(|bytes| crc32fast::hash(bytes) == page.crc);
        intact.and_then(|bytes| PackedRows::read(bytes.into(), |_, _| {})).ok_or_else(|| {
            corrupt(&format!("has a wrong checksum near byte {}", page.offset)).at(path.display().to_string())
        })
    }
}

#[cfg(test)]
mod tests;
