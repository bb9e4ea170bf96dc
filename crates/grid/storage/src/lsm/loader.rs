//! Builds a tree from all its rows, without holding them in RAM.

use crate::backend::ReplicaKey;
use crate::lsm::block::ENTRY_BYTES;
use crate::lsm::memtable::Memtable;
use crate::lsm::merge;
use crate::lsm::run::Run;
use crate::lsm::store::Store;
use crate::lsm::tree::Tree;
use crate::lsm::version::Version;
use crate::lsm::writer::RunWriter;
use keystead_base::error::Result;
use std::sync::Arc;

/// Unsorted rows are written out when they take this much RAM.
const SORT_BYTES: usize = if cfg!(test) { 4 << 10 } else { 4 << 20 };

/// Takes each key once. Its methods block.
pub struct Loader {
    store: Arc<Store>,
    key: ReplicaKey,
    sorted: RunWriter,
    unsorted: Memtable,
    runs: Vec<Arc<Run>>,
    live_bytes: u64,
}

impl Loader {
    /// Begins a tree, which replaces the replica's present one at its first flush.
    ///
    /// # Errors
    /// Disk errors.
    pub fn new(store: &Arc<Store>, key: ReplicaKey) -> Result<Self> {
        let sorted = RunWriter::create(store, key, false)?;
        Ok(Loader { store: store.clone(), key, sorted, unsorted: Memtable::default(), runs: Vec::new(), live_bytes: 0 })
    }

    /// Adds a row whose key is above those of all earlier calls.
    ///
    /// # Errors
    /// Disk errors.
    pub fn push(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.live_bytes += (ENTRY_BYTES + key.len() + value.len()) as u64;
        self.sorted.push((key, Some(value)))
    }

    /// Adds a row with any key.
    ///
    /// # Errors
    /// Disk errors.
    pub fn insert(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.live_bytes += (ENTRY_BYTES + key.len() + value.len()) as u64;
        self.unsorted.write((key, Some(value)), false);
        if self.unsorted.held() >= SORT_BYTES { self.write_unsorted() } else { Ok(()) }
    }

    fn write_unsorted(&mut self) -> Result<()> {
        let mut writer = RunWriter::create(&self.store, self.key, false)?;
        std::mem::take(&mut self.unsorted).iter().try_for_each(|entry| writer.push(entry))?;
        self.runs.splice(..0, writer.finish()?);
        while let Some(runs) = merge::choose(&merge::sizes(&self.runs), u64::MAX) {
            let merged = merge::rewrite((&self.store, self.key), &self.runs[runs.clone()], false, &mut || Ok(()))?;
            self.runs.splice(runs, merged);
        }
        Ok(())
    }

    /// The tree. Its files are deleted with it unless it has been flushed.
    ///
    /// # Errors
    /// Disk errors.
    pub fn finish(mut self) -> Result<Tree> {
        self.write_unsorted()?;
        self.runs.extend(self.sorted.finish()?);
        let version = Version { runs: self.runs.into(), live_bytes: self.live_bytes, ..Version::default() };
        Ok(Tree::of(&self.store, self.key, version))
    }
}
