//! Sends a replica on disk as its files, and installs them.
//!
//! The first chunk of a snapshot always has rows, because only its answer tells whether the receiver takes files. If it
//! does, the later chunks are version (1) = 2 | a piece of the tree's copy, and the receiver ignores the first.

use super::super::State;
use super::super::checkpoint::Position;
use super::super::replica::ReplicaState;
use super::summary::Summary;
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_raft::{Chunk, SnapshotSource};
use keystead_storage::lsm::{Export, Import};
use std::sync::Arc;

const CHUNK_VERSION: u8 = 2;

pub(in crate::state) fn has_files(chunk: &[u8]) -> bool {
    chunk.first() == Some(&CHUNK_VERSION)
}

/// The files are newer than the snapshot's log id, as the rows of a fuzzy scan are.
struct Files {
    state: Arc<ReplicaState>,
    export: Export,
    /// It retains the log and has the trailer.
    scan: Arc<dyn SnapshotSource>,
}

impl SnapshotSource for Files {
    fn chunk(&self, cursor: Option<&[u8]>, max_bytes: usize) -> Result<Chunk> {
        let mut out = Vec::with_capacity(max_bytes + max_bytes / 8);
        out.push(CHUNK_VERSION);
        let next = self.export.read(cursor, max_bytes, &mut out).inspect_err(|error| self.state.fail(error))?;
        Ok(Chunk { rows: out.into(), next })
    }

    fn bytes(&self) -> u64 {
        self.export.bytes()
    }

    fn trailer(&self) -> Bytes {
        self.scan.trailer()
    }
}

impl ReplicaState {
    /// What takes the place of a scan; `None` if the replica is in RAM. Blocks.
    pub(in crate::state) fn files_for(
        self: Arc<Self>,
        scan: Arc<dyn SnapshotSource>,
    ) -> Result<Option<Arc<dyn SnapshotSource>>> {
        let (summary, pinned) = {
            let mut state = self.write();
            let summary = state.disk.as_ref().map(|disk| Summary::of(&state, disk));
            let Some(found) = summary.zip(state.disk.as_mut().map(|disk| disk.tree.pin())) else { return Ok(None) };
            found
        };
        let export = pinned.export(summary.encode()?)?;
        Ok(Some(Arc::new(Files { state: self, export, scan })))
    }

    /// Makes received files durable, and returns their state. Blocks.
    pub(in crate::state) fn receive_files(
        &self,
        chunks: impl Iterator<Item = Result<Bytes>>,
        position: Position,
    ) -> Result<State> {
        let damaged = || Error::new(Code::CorruptRow, "a snapshot has both rows and files");
        let store = self.memory.store().filter(|_| self.evictable);
        let store = store.ok_or_else(|| Error::internal("this peer has not asked for files"))?;
        let mut pieces =
            chunks.map(|chunk| chunk.and_then(|it| has_files(&it).then(|| it.slice(1..)).ok_or_else(damaged)));
        let mut import = Import::new(store, self.key, &pieces.next().ok_or_else(damaged)??)?;
        pieces.try_for_each(|piece| import.write(&piece?))?;
        let (tree, summary) = import.finish()?;
        let mut state = State::of_tree(tree, Summary::decode(&summary)?, &self.memory)?;
        self.memory.account(std::mem::take(&mut state.reported.0), 0);
        state.disk.iter_mut().for_each(|disk| disk.has_checkpoint = true);
        // A merge of the old tree must not replace the new manifest.
        self.close_tree();
        state.commit(position)
    }
}
