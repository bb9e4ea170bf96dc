//! Opens, flushes and merges the files of a replica on disk.
//!
//! The first flush of a tree makes it the replica's state, and the backend's checkpoint is removed after that.

use super::super::checkpoint::{FuzzyScan, Position, encode_meta};
use super::super::memory::{MAX_STALL, Memory};
use super::super::migrate::has_newer_checkpoint;
use super::super::replica::ReplicaState;
use super::super::{State, StateBuilder};
use super::KEPT;
use super::summary::Summary;
use bytes::Bytes;
use keystead_base::clock::{self, ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_base::failpoint;
use keystead_storage::backend::{ReplicaKey, Rows, StateBackend};
use keystead_storage::lsm::{Flush, Limit, Range, Tree};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// With more runs than this, `apply` waits for merges.
const MAX_RUNS: usize = 24;

/// A replica's state as its last flush has left it.
pub(in crate::state) struct Stored {
    pub(in crate::state) state: State,
    pub(in crate::state) position: Position,
}

impl Stored {
    /// `None` if the backend has the replica, or nothing has. Blocks.
    pub(in crate::state) fn open(key: ReplicaKey, backend: &dyn StateBackend, memory: &Memory) -> Result<Option<Self>> {
        let Some(store) = memory.store() else { return Ok(None) };
        let Some((tree, summary)) = Tree::open(store, key)? else { return Ok(None) };
        let summary = Summary::decode(&summary)?;
        let position = summary.position()?;
        if has_newer_checkpoint(key, backend, &position)? {
            return store.remove(key).map(|()| None);
        }
        backend.remove(key)?;
        Ok(Some(Stored { state: State::of_tree(tree, summary, memory)?, position }))
    }
}

impl State {
    /// Reads the kept rows. Blocks.
    pub(super) fn of_tree(tree: Tree, summary: Summary, memory: &Memory) -> Result<State> {
        let kept = Range { from: vec![KEPT], to: vec![KEPT + 1], is_descending: false };
        let mut filling = StateBuilder::kept(memory);
        tree.scan(kept, Limit::rows(usize::MAX)).run()?.0.iter().for_each(|(key, value)| filling.add(&key[1..], value));
        let mut state = filling.finish();
        summary.restore(&mut state, tree);
        Ok(state)
    }

    /// Makes a new tree the replica's, at a position. Blocks.
    pub(super) fn commit(mut self, position: Position) -> Result<State> {
        self.position = position;
        let (flush, summary) = self.freeze()?;
        flush.write(summary).map(|()| self)
    }

    /// Begins a flush of all that has been applied.
    pub(super) fn freeze(&mut self) -> Result<(Flush, Bytes)> {
        let in_ram = || Error::internal("a replica in RAM has nothing to flush");
        let summary = Summary::of(self, self.disk.as_ref().ok_or_else(in_ram)?).encode()?;
        Ok((self.disk.as_mut().ok_or_else(in_ram)?.tree.freeze(), summary))
    }
}

impl ReplicaState {
    /// The checkpoint of a replica on disk. Blocks; the caller holds `writing`.
    pub(in crate::state) fn flush(&self, requested_by_raft: bool) -> Result<Position> {
        let (position, log_bytes, (flush, summary)) = {
            let mut state = self.write();
            (state.position.clone(), if requested_by_raft { state.log_bytes } else { 0 }, state.freeze()?)
        };
        flush.write(summary)?;
        *self.last_checkpoint() = Some(position.clone());
        {
            let mut state = self.write();
            state.log_bytes -= log_bytes;
            state.disk.iter_mut().for_each(|disk| disk.tree.flushed(&flush));
            self.report(&mut state);
        }
        drop(flush);
        self.after_flush();
        Ok(position)
    }

    pub(super) fn after_flush(&self) {
        self.note_runs();
        self.memory.files_changed.notify_one();
        if self.read().disk.as_ref().is_some_and(|disk| disk.has_checkpoint) {
            match self.backend.remove(self.key) {
                Ok(()) => self.write().disk.iter_mut().for_each(|disk| disk.has_checkpoint = false),
                Err(error) => tracing::warn!(replica = %self.key, %error, "an outdated checkpoint is removed later"),
            }
        }
    }

    /// Hands the rows back to the backend, for a peer that no longer has a memory limit. Blocks.
    pub(in crate::state) fn leave_disk(self: Arc<Self>) -> Result<()> {
        tracing::info!(replica = %self.key, "a partition returns from disk to RAM, because there is no memory limit");
        let meta = encode_meta(&self.last_checkpoint().clone().unwrap_or_default(), 0);
        self.backend.checkpoint(self.key, Rows::All(&mut FuzzyScan::of(&self)), &mut || meta.clone())?;
        self.memory.store().map_or(Ok(()), |store| store.remove(self.key))
    }

    /// The number of runs and their bytes, if the replica is on disk.
    pub fn runs(&self) -> Option<(usize, u64)> {
        self.read().disk.as_ref().map(|disk| disk.tree.runs())
    }

    /// Whether the replica has so many runs that its writes wait for merges.
    pub fn awaits_merge(&self) -> bool {
        self.has_too_many_runs.load(Relaxed)
    }

    fn note_runs(&self) {
        self.has_too_many_runs.store(self.runs().is_some_and(|(runs, _)| runs > MAX_RUNS), Relaxed);
    }

    /// Waits for a merge, but no longer than for memory.
    pub(in crate::state) async fn wait_for_merge(&self) {
        self.memory.stats.stalls.fetch_add(1, Relaxed);
        let mut room = self.memory.room.subscribe();
        let _ = clock::timeout(MAX_STALL, room.wait_for(|_| !self.awaits_merge())).await;
    }

    /// Whether [`ReplicaState::merge`] has work.
    pub fn wants_merge(&self) -> bool {
        self.check().is_ok() && self.read().disk.as_ref().is_some_and(|disk| disk.tree.merge().is_some())
    }

    /// Merges runs if that is due. Only one call may run at a time.
    ///
    /// # Errors
    /// Disk errors; `CorruptRow`, which also stops the replica; `ShuttingDown`.
    pub async fn merge(self: &Arc<Self>) -> Result<()> {
        let Some(merge) = self.read().disk.as_ref().and_then(|disk| disk.tree.merge()) else { return Ok(()) };
        let state = self.clone();
        let work = move || {
            let mut breath = state.breath(true);
            merge.run(&mut || breath.take())?;
            failpoint::reach("tree-after-merge");
            Ok(())
        };
        // Flushes pile up behind a merge that gets no CPU time.
        let merged: Result<()> = run_on(&self.threads, ThreadKind::Backend, work).await?;
        self.note_runs();
        self.report(&mut self.write());
        self.memory.made_room();
        merged.inspect_err(|error| {
            if error.code == Code::CorruptRow {
                self.fail(error);
            }
        })
    }
}
