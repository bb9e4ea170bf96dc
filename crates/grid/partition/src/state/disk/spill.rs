//! Builds states on disk: from a replica that goes on serving, from a received snapshot, and in a forced recovery.

use super::super::capture::{Capture, Changes};
use super::super::cells::ROW_OVERHEAD;
use super::super::checkpoint::{FuzzyScan, Position};
use super::super::indexes::Indexes;
use super::super::replica::ReplicaState;
use super::super::{State, StateBuilder};
use super::{OnDisk, expiry_key, is_kept, kept_key, timer_key};
use keystead_base::clock::{ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_base::failpoint;
use keystead_storage::backend::ReplicaKey;
use keystead_storage::lsm::Loader;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};

/// A move catches up with the log until at most this many rows are left, which it then writes under the state's lock.
const FEW_CHANGES: usize = 4096;
const CATCH_UP_ROUNDS: usize = 8;
/// While it catches up, writes wait beyond about that many changes.
const FEW_BYTES: usize = 256 << 10;

/// Takes all rows of a state in order.
pub(in crate::state) struct TreeBuilder<'a> {
    kept: StateBuilder<'a>,
    loader: Loader,
    rows: u64,
    bytes: u64,
    expiring: u64,
}

impl<'a> TreeBuilder<'a> {
    pub(in crate::state) fn new(replica: &'a ReplicaState, key: ReplicaKey) -> Result<Self> {
        let store = replica.memory.store().ok_or_else(|| Error::internal("this peer keeps no partitions on disk"))?;
        let (kept, loader) = (StateBuilder::kept(&replica.memory), Loader::new(store, key)?);
        Ok(TreeBuilder { kept, loader, rows: 0, bytes: 0, expiring: 0 })
    }

    pub(in crate::state) fn add(&mut self, row: &[u8], value: &[u8]) -> Result<()> {
        if is_kept(row) {
            self.kept.add(row, value);
            return self.loader.insert(&kept_key(row), value);
        }
        self.kept.indexes.resize(row, None, Some(value.len()));
        self.rows += 1;
        self.bytes += (row.len() + value.len()) as u64;
        let expires_ms = Indexes::expiry_of(row, value);
        if expires_ms != 0 {
            self.expiring += 1;
            self.loader.insert(&expiry_key(expires_ms, row), &[])?;
        }
        if let Some(key) = timer_key(row) {
            self.loader.insert(&key, &[])?;
        }
        self.loader.push(row, value)
    }

    /// The state, which is not durable yet. Its memory is counted once it replaces another.
    fn finish(self) -> Result<State> {
        let TreeBuilder { kept, loader, rows, bytes, expiring } = self;
        let (disk, memory) =
            (OnDisk { tree: loader.finish()?, rows, bytes, expiring, has_checkpoint: true }, kept.memory);
        let mut state = State { disk: Some(Box::new(disk)), ..kept.finish() };
        memory.account(std::mem::take(&mut state.reported.0), 0);
        Ok(state)
    }

    /// The state at a position, durably.
    pub(in crate::state) fn commit(self, position: Position) -> Result<State> {
        self.finish()?.commit(position)
    }
}

impl State {
    fn catch_up(&mut self, changes: &Changes) -> Result<()> {
        let writes = Vec::from_iter(changes.iter().map(|(row, value)| (&row[..], value.as_deref())));
        let before = self.look_up_writes(&writes).finish(false)?;
        self.write_on_disk(&writes, before);
        Ok(())
    }
}

impl ReplicaState {
    /// Bytes of RAM that only a move to disk frees: keys and their indexes. 0 if the replica cannot move.
    pub fn key_bytes(&self) -> usize {
        let state = self.read();
        if self.may_spill() && state.disk.is_none() { state.rows.key_bytes() + state.indexes.held() } else { 0 }
    }

    fn may_spill(&self) -> bool {
        self.evictable && self.memory.may_spill() && !self.closed.load(Relaxed)
    }

    /// From how many rows on a snapshot is to be installed on disk, if at all.
    pub(in crate::state) fn installs_on_disk_from(&self) -> Option<u64> {
        let fitting = |room: u64| (room + self.key_bytes() as u64) / ROW_OVERHEAD as u64 + 1;
        match self.is_on_disk() {
            true => Some(0),
            false => self.may_spill().then(|| self.memory.room_for_keys().map_or(0, fitting)),
        }
    }

    /// Moves the replica to disk, while it goes on serving.
    ///
    /// # Errors
    /// Disk errors; `Overloaded` if its rows change too fast or are replaced by a snapshot; `ShuttingDown`.
    pub async fn spill(self: &Arc<Self>) -> Result<()> {
        let state = self.clone();
        let (fresh, capture) = run_on(&self.threads, ThreadKind::Backend, move || state.copy_to_disk()).await??;
        let _one = self.writing.lock().await;
        let state = self.clone();
        run_on(&self.threads, ThreadKind::Backend, move || state.switch_to_disk(fresh, &capture)).await?
    }

    /// Whether `apply` should wait for a move to disk. If writes outran that, it would start again with more to copy.
    pub(in crate::state) fn outruns_spill(&self) -> bool {
        self.memory.is_spilling() && self.read().captures.hold_up_writes()
    }

    fn check_running(&self) -> Result<()> {
        match self.ending.load(Relaxed) {
            true => Err(Error::new(Code::ShuttingDown, "the replica has stopped")),
            false => Ok(()),
        }
    }

    fn copy_to_disk(self: &Arc<Self>) -> Result<(State, Capture)> {
        let capture = Capture::begin(self, |_| true);
        capture.hold_up_writes_above(self.memory.spill_backlog());
        let mut builder = TreeBuilder::new(self, self.key)?;
        for found in FuzzyScan::of(self) {
            let (row, value) = found?;
            self.check_running()?;
            builder.add(&row, &value)?;
        }
        Ok((builder.finish()?, capture))
    }

    fn switch_to_disk(&self, mut fresh: State, capture: &Capture) -> Result<()> {
        self.check_running()?;
        if self.is_on_disk() {
            return Ok(());
        }
        let behind = || Error::new(Code::Overloaded, "the partition has changed too much during its move to disk");
        capture.hold_up_writes_above(FEW_BYTES);
        for round in 1.. {
            let changes = capture.take(0).map_err(|_| behind())?;
            self.memory.made_room();
            fresh.catch_up(&changes)?;
            match changes.len() {
                ..=FEW_CHANGES => break,
                _ if round == CATCH_UP_ROUNDS => return Err(behind()),
                _ => {}
            }
        }
        let old = {
            let mut state = self.write();
            fresh.catch_up(&capture.take_locked(0).map_err(|_| behind())?)?;
            (fresh.position, fresh.log_bytes) = (state.position.clone(), state.log_bytes);
            fresh.captures = std::mem::take(&mut state.captures);
            self.replace(&mut state, fresh)
        };
        drop(old);
        failpoint::reach("tree-before-first-flush");
        self.flush(false).map(drop)
    }

    /// Puts another state in the place of the locked one, and returns that.
    pub(in crate::state) fn replace(&self, state: &mut State, mut fresh: State) -> State {
        fresh.pins = std::mem::take(&mut state.pins);
        fresh.reported = (fresh.reported.0 + state.reported.0, state.reported.1);
        self.is_on_disk.store(fresh.disk.is_some(), SeqCst);
        let old = std::mem::replace(state, fresh);
        self.report(state);
        old
    }

    /// Makes a received snapshot durable as a tree, and returns its state. Blocks.
    pub(in crate::state) fn receive_on_disk(
        &self,
        rows: impl FnOnce(&mut TreeBuilder<'_>) -> Result<()>,
        position: Position,
    ) -> Result<State> {
        let mut builder = TreeBuilder::new(self, self.key)?;
        rows(&mut builder)?;
        // A merge of the old tree must not replace the new manifest.
        self.close_tree();
        builder.commit(position)
    }

    /// Removes what an installed snapshot has replaced.
    pub(in crate::state) fn discard(&self, old: State) {
        old.disk.into_iter().for_each(|disk| disk.tree.discard());
        self.after_flush();
    }

    pub(in crate::state) fn close_tree(&self) {
        self.read().disk.iter().for_each(|disk| disk.tree.close());
    }
}
