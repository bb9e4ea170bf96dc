//! One replica's tree. A key's entry is the newest of: the active memtable, the frozen ones, and the runs.

use crate::backend::ReplicaKey;
use crate::lsm::ahead::{Batch, ReadAhead};
use crate::lsm::block::ENTRY_BYTES;
use crate::lsm::copy::Pinned;
use crate::lsm::gaps::{Gap, Gaps};
use crate::lsm::manifest::Manifest;
use crate::lsm::memtable::Memtable;
use crate::lsm::merge::Merge;
use crate::lsm::merged::{self, Layer};
use crate::lsm::read::{Limit, Range, Reader, Scan};
use crate::lsm::run::{Run, RunFile};
use crate::lsm::store::{RowRef, Store, failed};
use crate::lsm::version::{Files, Version};
use crate::lsm::writer::RunWriter;
use bytes::Bytes;
use keystead_base::error::Result;
use keystead_base::planted::{Bug, planted};
use std::ops::ControlFlow;
use std::sync::Arc;

/// A sorted map of bytes, durable up to its last flush.
pub struct Tree {
    files: Arc<Files>,
    active: Memtable,
    /// Being flushed, or left by failed flushes; oldest first.
    frozen: Vec<Arc<Memtable>>,
    freezes: u64,
    gaps: Gaps,
    live_bytes: u64,
}

impl Tree {
    pub(crate) fn of(store: &Arc<Store>, key: ReplicaKey, version: Version) -> Self {
        let (live_bytes, files) = (version.live_bytes, Files::new(store, key, version));
        Tree { files, active: Memtable::default(), frozen: Vec::new(), freezes: 0, gaps: Gaps::default(), live_bytes }
    }

    /// A replica's tree and the meta of its last flush, if it has one. An earlier instance must have been closed.
    /// Blocks. It reads one block of each run, and the block at which a read has failed in this process.
    ///
    /// # Errors
    /// `CorruptRow`, `UnknownFormat`, `DiskFailed`.
    pub fn open(store: &Arc<Store>, key: ReplicaKey) -> Result<Option<(Tree, Bytes)>> {
        let path = store.manifest_path(key);
        let bytes = match store.disk.read(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|error| failed(&path, &error))?,
        };
        let Manifest { live_bytes, runs, meta } =
            Manifest::decode(&bytes).map_err(|error| error.at(path.display().to_string()))?;
        let numbers = Vec::from_iter(runs.iter().map(|info| info.number));
        let runs = runs.into_iter().map(|info| Run::open(RunFile::new(store, key, info.number, true), info));
        let runs: Arc<[_]> = runs.collect::<Result<_>>()?;
        let suspect = store.suspects.lock().get(&key).copied();
        if let Some((number, block)) = suspect {
            runs.iter().filter(|run| run.info.number == number).try_for_each(|run| run.verify(block))?;
            store.suspects.lock().remove(&key);
        }
        // An earlier instance may have replaced the manifest and then failed to sync it.
        store.sync()?;
        store.remove_unlisted(key, &numbers)?;
        Ok(Some((Tree::of(store, key, Version { runs, flushes: 0, live_bytes, meta: Some(meta.clone()) }), meta)))
    }

    /// Passes a key's value to `read` if RAM knows it, or knows that there is none. Otherwise ask a [`Reader`].
    pub fn peek<T>(&self, key: &[u8], read: impl FnOnce(Option<&[u8]>) -> T) -> Option<T> {
        if let Some(value) = self.files.ahead.read().iter().find_map(|batch| batch.get(key)) {
            return Some(read(value));
        }
        match self.changed(key) {
            Some(value) => Some(read(value)),
            None => self.files.store.rows.get(&RowRef(self.files.id, key)).map(|value| read(value.as_deref())),
        }
    }

    fn changed(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        self.active.get(key).or_else(|| self.frozen.iter().rev().find_map(|frozen| frozen.get(key)))
    }

    /// Begins to read a batch of keys.
    pub fn read_ahead(&self, batch: Batch) -> ReadAhead {
        ReadAhead::begin(self.reader(), batch, |key| self.changed(key).is_some())
    }

    /// Reads the present runs.
    pub fn reader(&self) -> Reader {
        Reader { files: self.files.clone(), version: self.files.current(), places: Vec::new() }
    }

    /// Puts or deletes a row. `before` must be the length of its present value, if it has one.
    pub fn write(&mut self, key: &[u8], value: Option<&[u8]>, before: Option<usize>) {
        let bytes = |length: Option<usize>| length.map_or(0, |length| (ENTRY_BYTES + key.len() + length) as u64);
        self.live_bytes = (self.live_bytes + bytes(value.map(<[u8]>::len))).saturating_sub(bytes(before));
        if value.is_some() && before.is_none() {
            self.gaps.fill(key);
        }
        self.files.ahead.read().iter().for_each(|batch| batch.note_write(key));
        self.active.write((key, value), before.is_some());
    }

    /// Begins a scan of the present rows.
    pub fn scan(&self, mut range: Range, limit: Limit) -> Scan {
        range.from = self.lower_bound(&range.from).to_vec();
        let (mut active, mut left) = (Vec::new(), limit);
        for (key, value) in self.active.range(&range.from, &range.to, range.is_descending) {
            if left.is_reached() {
                break;
            }
            value.inspect(|value| _ = left.admit(key.len() + value.len()));
            active.push((Bytes::copy_from_slice(key), value.map(Bytes::copy_from_slice)));
        }
        let (frozen, version) = (self.frozen.clone(), self.files.current());
        let (memtable, family) = ((self.files.id, self.freezes), self.files.store.family);
        Scan { range, limit, active, frozen, version, memtable, family, reports_any_gap: false }
    }

    /// Lets later scans skip a range, unless a row may have been put there since its scan.
    pub fn remember(&mut self, Gap { from, to, memtable }: Gap) {
        let is_empty = self.active.range(&from, &to, false).all(|(_, value)| value.is_none());
        if is_empty && memtable == (self.files.id, self.freezes) && from < to {
            self.gaps.insert(from, to);
        }
    }

    /// The least key from this one on that may have a row, as far as remembered gaps tell.
    pub fn lower_bound<'a>(&'a self, key: &'a [u8]) -> &'a [u8] {
        self.gaps.skip(key)
    }

    /// Begins a flush of all changes so far. Only one may run at a time.
    pub fn freeze(&mut self) -> Flush {
        if self.active.held() > 0 {
            self.frozen.push(Arc::new(std::mem::take(&mut self.active)));
            self.freezes += 1;
        }
        Flush { files: self.files.clone(), frozen: self.frozen.clone(), live_bytes: self.live_bytes }
    }

    /// Begins a copy of the present rows. It may run beside flushes and merges.
    pub fn pin(&mut self) -> Pinned {
        Pinned { changes: self.freeze(), version: self.files.current() }
    }

    /// Releases the changes of a flush that has been written. Dropping the flush then frees them.
    pub fn flushed(&mut self, flush: &Flush) {
        self.frozen.retain(|frozen| !flush.frozen.iter().any(|written| Arc::ptr_eq(written, frozen)));
    }

    /// The merge that is due, if any.
    pub fn merge(&self) -> Option<Merge> {
        Merge::due(&self.files)
    }

    /// Waits for a commit in progress. Later flushes and merges fail; reads still work.
    pub fn close(&self) {
        self.files.close();
    }

    /// Deletes the runs after their last read, because another tree of the replica has been flushed.
    pub fn discard(self) {
        for run in self.files.current().runs.iter() {
            run.file.is_listed.store(false, std::sync::atomic::Ordering::Relaxed);
        }
    }

    /// Bytes of RAM: in all, and those that a flush frees.
    pub fn held(&self) -> (usize, usize) {
        let changes = self.active.held() + self.frozen.iter().map(|frozen| frozen.held()).sum::<usize>();
        let tops: usize = self.files.version.read().runs.iter().map(|run| run.held()).sum();
        (changes + tops + self.gaps.held(), changes)
    }

    /// The number of runs, and their bytes on disk.
    pub fn runs(&self) -> (usize, u64) {
        let runs = &self.files.version.read().runs;
        (runs.len(), runs.iter().map(|run| run.file_bytes()).sum())
    }
}

/// The changes up to one moment, on their way to the disk.
pub struct Flush {
    files: Arc<Files>,
    frozen: Vec<Arc<Memtable>>,
    pub(crate) live_bytes: u64,
}

impl Flush {
    /// Makes the changes durable together with `meta`. Blocks.
    ///
    /// # Errors
    /// Disk errors; `ShuttingDown` if the tree is closed. The next flush then includes these changes.
    pub fn write(&self, meta: Bytes) -> Result<()> {
        let Files { store, id, .. } = &*self.files;
        let run = self.write_run(self.files.current().runs.is_empty())?;
        self.files.commit(|version| {
            let runs = run.into_iter().chain(version.runs.iter().cloned()).collect();
            Ok(Version { runs, flushes: version.flushes + 1, live_bytes: self.live_bytes, meta: Some(meta) })
        })?;
        // The frozen memtables hide the outdated rows of the cache until this is done.
        self.each(|key, value| {
            if !planted(Bug::StaleCachedRow)
                && let Some((cached, _)) = store.rows.remove(&RowRef(*id, key))
                && let Some(value) = value
            {
                store.rows.insert(cached, Some(Bytes::copy_from_slice(value)));
            }
            Ok(())
        })
    }

    pub(crate) fn write_run(&self, is_oldest: bool) -> Result<Option<Arc<Run>>> {
        let mut writer = RunWriter::create(&self.files.store, self.files.key, false)?;
        self.each(|key, value| if is_oldest && value.is_none() { Ok(()) } else { writer.push((key, value)) })?;
        writer.finish()
    }

    fn each(&self, mut visitor: impl FnMut(&[u8], Option<&[u8]>) -> Result<()>) -> Result<()> {
        let layers = self.frozen.iter().rev().map(|frozen| Layer::of(frozen.iter())).collect();
        merged::visit(layers, false, |(key, value)| visitor(key, value).map(ControlFlow::Continue))
    }
}
