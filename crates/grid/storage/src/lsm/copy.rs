//! Copies a tree to another store as its files.
//!
//! ```text
//! copy = manifest | the bytes of its runs, in its order and in pieces of any size
//! ```
//!
//! The sender verifies each block, so that damage does not spread. The transport must protect the pieces.

use crate::backend::ReplicaKey;
use crate::lsm::manifest::{Manifest, RunInfo};
use crate::lsm::run::Run;
use crate::lsm::store::{Store, damaged};
use crate::lsm::tree::{Flush, Tree};
use crate::lsm::version::Version;
use crate::lsm::writer::Appender;
use bytes::{Buf, BufMut, Bytes};
use keystead_base::error::{Error, Result};
use std::collections::VecDeque;
use std::sync::Arc;

/// A larger block is sent in several pieces.
const LARGEST_PART: usize = if cfg!(test) { 3 << 10 } else { 4 << 20 };

/// A tree at one moment, with changes that are still in RAM.
pub struct Pinned {
    pub(crate) changes: Flush,
    pub(crate) version: Version,
}

impl Pinned {
    /// Writes the changes as a run that no manifest lists, so that a slow copy holds no RAM. Blocks.
    ///
    /// # Errors
    /// Disk errors.
    pub fn export(self, meta: Bytes) -> Result<Export> {
        let newest = self.changes.write_run(self.version.runs.is_empty())?;
        let runs = Vec::from_iter(newest.into_iter().chain(self.version.runs.iter().cloned()));
        let infos = runs.iter().map(|run| run.info).collect();
        let manifest = Manifest { live_bytes: self.changes.live_bytes, runs: infos, meta }.encode();
        Ok(Export { runs, manifest })
    }
}

/// The files of a tree. They stay on disk while it lives, also if merges replace them.
pub struct Export {
    runs: Vec<Arc<Run>>,
    manifest: Vec<u8>,
}

#[derive(Default)]
struct Place {
    run: usize,
    group: usize,
    offset: u64,
}

impl Place {
    fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        [self.run as u64, self.group as u64, self.offset].into_iter().for_each(|number| out.put_u64(number));
        out.into()
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut next = || bytes.try_get_u64().ok();
        Some(Place { run: next()? as usize, group: next()? as usize, offset: next()? })
    }
}

impl Export {
    /// The bytes of its runs.
    pub fn bytes(&self) -> u64 {
        self.runs.iter().map(|run| run.file_bytes()).sum()
    }

    /// Appends the piece at a cursor, or else the first, and returns the next cursor. A piece ends with the block that
    /// brings `out` to `bytes`. Blocks.
    ///
    /// # Errors
    /// `CorruptRow`, `DiskFailed`.
    pub fn read(&self, cursor: Option<&[u8]>, bytes: usize, out: &mut Vec<u8>) -> Result<Option<Bytes>> {
        let Some(cursor) = cursor else {
            out.extend_from_slice(&self.manifest);
            return Ok((!self.runs.is_empty()).then(|| Place::default().encode()));
        };
        let mut at = Place::decode(cursor).ok_or_else(|| Error::internal("the cursor of a copy is malformed"))?;
        let start = out.len();
        while let Some(run) = self.runs.get(at.run) {
            for handle in run.blocks_of(at.group)? {
                while at.offset < handle.offset + u64::from(handle.length) {
                    if out.len() >= bytes.max(start + 1) {
                        return Ok(Some(at.encode()));
                    }
                    let (block, gap) = (run.file.read(handle)?, || damaged("an index leaves out a block"));
                    let rest = &block.raw()[at.offset.checked_sub(handle.offset).ok_or_else(gap)? as usize..];
                    let part = &rest[..rest.len().min(LARGEST_PART)];
                    out.extend_from_slice(part);
                    at.offset += part.len() as u64;
                }
            }
            at = match at.offset < run.file_bytes() {
                true => Place { group: at.group + 1, ..at },
                false => Place { run: at.run + 1, ..Place::default() },
            };
        }
        Ok(None)
    }
}

/// Takes the pieces of an [`Export`]. Its methods block.
pub struct Import {
    store: Arc<Store>,
    key: ReplicaKey,
    missing: VecDeque<RunInfo>,
    /// The first of the missing runs.
    partial: Option<Appender>,
    runs: Vec<Arc<Run>>,
    live_bytes: u64,
    meta: Bytes,
}

impl Import {
    /// Begins a tree with the first piece. It replaces the replica's present one at its first flush.
    ///
    /// # Errors
    /// `CorruptRow`, `UnknownFormat`.
    pub fn new(store: &Arc<Store>, key: ReplicaKey, first: &[u8]) -> Result<Self> {
        let Manifest { live_bytes, runs, meta } = Manifest::decode(first)?;
        let (store, missing) = (store.clone(), runs.into());
        Ok(Import { store, key, missing, partial: None, runs: Vec::new(), live_bytes, meta })
    }

    /// Takes the next piece.
    ///
    /// # Errors
    /// `CorruptRow`, disk errors.
    pub fn write(&mut self, mut piece: &[u8]) -> Result<()> {
        while !piece.is_empty() {
            let info = *self.missing.front().ok_or_else(|| damaged("its copy is too long"))?;
            let create = || Appender::create(&self.store, self.key, |stats| &stats.received_bytes);
            let mut file = self.partial.take().map_or_else(create, Ok)?;
            let left = info.file_bytes() - file.written();
            let (part, rest) = piece.split_at(left.min(piece.len() as u64) as usize);
            file.append(part)?;
            piece = rest;
            if file.written() < info.file_bytes() {
                self.partial = Some(file);
            } else {
                self.runs.push(file.finish(info.entry_bytes, info.top)?);
                self.missing.pop_front();
            }
        }
        Ok(())
    }

    /// The tree and the export's meta. Its files are deleted with it unless it has been flushed.
    ///
    /// # Errors
    /// `CorruptRow` if a piece is missing.
    pub fn finish(self) -> Result<(Tree, Bytes)> {
        if !self.missing.is_empty() {
            return Err(damaged("its copy is too short"));
        }
        let version = Version { runs: self.runs.into(), live_bytes: self.live_bytes, ..Version::default() };
        Ok((Tree::of(&self.store, self.key, version), self.meta))
    }
}
