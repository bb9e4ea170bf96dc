//! Checkpoints make a replica's rows and log position durable in the backend, so the log up to there need not be
//! replayed.
//!
//! A checkpoint is a fuzzy scan: the position and fence are captured exactly at the start, while rows may be newer.
//! This module also installs received snapshots. It runs on blocking threads.

use super::cells::RowKey;
use super::disk::{TreeBuilder, has_files};
use super::replica::ReplicaState;
use super::snapshot::{read_chunk, rows_in_chunk};
use super::{State, StateBuilder};
use crate::fence::Fence;
use bytes::Bytes;
use keystead_base::clock::{ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_base::failpoint;
use keystead_base::planted::{Bug, planted};
use keystead_base::types::GroupId;
use keystead_raft::{LogId, SnapshotMeta, StoredMembership};
use keystead_storage::backend::Rows;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::sync::SemaphorePermit;

/// Rows scanned per acquisition of the state lock.
const SCAN_ROWS: usize = 512;
/// A scan takes fewer rows at a time if they have this many bytes.
const SCAN_BYTES: usize = 256 << 10;

/// The applied index and the state that is stored with it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Position {
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: StoredMembership,
    pub(crate) fence: Fence,
    /// The replica serves nothing before this index, at which the source scan of its rows ended.
    pub(crate) serve_from: u64,
}

/// Entries that are replayed twice under the planted bug `AppliedTooLow`.
const REPLAYED_ENTRIES: u64 = 4;

impl Position {
    pub(crate) fn as_snapshot(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() }
    }

    /// The position at which a replica resumes after loading this one.
    pub(crate) fn at_start(mut self) -> Self {
        if let Some(applied) = self.applied.as_mut().filter(|_| planted(Bug::AppliedTooLow)) {
            applied.index = applied.index.saturating_sub(REPLAYED_ENTRIES);
            self.serve_from = self.serve_from.min(applied.index);
        }
        self
    }
}

/// Checkpoint metadata: a version byte, then this struct as MessagePack.
#[derive(Serialize, Deserialize)]
struct CheckpointMeta {
    applied: Option<LogId>,
    membership: StoredMembership,
    fence: Vec<u8>,
    serve_from: u64,
}

const META_VERSION: u8 = 1;

pub(crate) fn encode_meta(position: &Position, scan_end: u64) -> Bytes {
    let meta = CheckpointMeta {
        applied: position.applied,
        membership: position.membership.clone(),
        fence: position.fence.encode().to_vec(),
        serve_from: position.serve_from.max(scan_end),
    };
    let mut out = vec![META_VERSION];
    // Plain data without maps: encoding into memory cannot fail.
    if let Ok(body) = rmp_serde::to_vec_named(&meta) {
        out.extend_from_slice(&body);
    }
    out.into()
}

pub(crate) fn decode_meta(bytes: &[u8]) -> Result<Position> {
    let bad = |what: String| Error::new(Code::UnknownFormat, format!("cannot read checkpoint metadata: {what}"));
    let body = bytes.strip_prefix(&[META_VERSION]).ok_or_else(|| bad(format!("version {:?}", bytes.first())))?;
    let meta: CheckpointMeta =
        keystead_base::types::msgpack::from_slice(body).map_err(|error| bad(error.to_string()))?;
    let fence = Fence::decode(&meta.fence)?;
    Ok(Position { applied: meta.applied, membership: meta.membership, fence, serve_from: meta.serve_from })
}

pub(crate) fn index_of(log_id: &Option<LogId>) -> u64 {
    log_id.map_or(0, |id| id.index)
}

impl ReplicaState {
    /// Writes a checkpoint under memory pressure, which makes dirty rows evictable. The Raft group is not notified:
    /// only its own checkpoints purge its log.
    ///
    /// # Errors
    /// Disk errors; `ShuttingDown` if the replica has stopped.
    pub async fn checkpoint_for_memory(self: &Arc<Self>) -> Result<()> {
        let _one = self.writing.lock().await;
        let state = self.clone();
        run_on(&self.threads, ThreadKind::Backend, move || state.write_checkpoint(false)).await??;
        Ok(())
    }

    /// Whether the next checkpoint will write all rows, not only those that changed.
    pub(crate) fn writes_all(&self) -> bool {
        let is_incomplete = self.read().changed.is_incomplete;
        !self.is_on_disk()
            && (is_incomplete
                || !self.backend.takes_changes()
                || self.last_checkpoint().is_none()
                || self.backend.wants_all(self.key))
    }

    /// Acquires a permit to write a full state; a node writes only a few concurrently. Do not hold `writing` while
    /// waiting, or incremental checkpoints and shutdown would queue behind other partitions. The meta group is small
    /// and needs no permit.
    pub(crate) async fn acquire_full_state_permit(&self) -> Option<SemaphorePermit<'_>> {
        match self.key.group {
            GroupId::META => None,
            _ => self.memory.whole.acquire().await.ok(),
        }
    }

    /// Writes a checkpoint. Blocks. `requested_by_raft` is true if the Raft group requested it.
    pub(crate) fn write_checkpoint(self: &Arc<Self>, requested_by_raft: bool) -> Result<SnapshotMeta> {
        if self.closed.load(Relaxed) {
            return Err(Error::new(Code::ShuttingDown, "the replica has stopped"));
        }
        if self.is_on_disk() {
            return self.flush(requested_by_raft).map(|position| position.as_snapshot());
        }
        let (position, dirty, log_bytes) = {
            let mut state = self.write();
            let log_bytes = if requested_by_raft { std::mem::take(&mut state.log_bytes) } else { 0 };
            (state.position.clone(), state.take_changed(), log_bytes)
        };
        failpoint::reach("checkpoint-before-rows");
        let (is_incomplete, dirty) = (dirty.is_incomplete, dirty.into_sorted());
        let meta = position.as_snapshot();
        let mut encoded = || encode_meta(&position, index_of(&self.read().position.applied));
        // A checkpoint under memory pressure is not throttled.
        let mut breath = self.breath(requested_by_raft);
        let write = || {
            if !is_incomplete && !self.writes_all() {
                let changed = dirty.iter().inspect(|_| breath.take());
                let mut changed = changed.map(|row| Ok((row.to_bytes(), self.get(row.as_slice())?)));
                self.backend.checkpoint(self.key, Rows::Changed(&mut changed), &mut encoded)
            } else {
                let mut all = FuzzyScan::of(self).inspect(|_| breath.take());
                self.backend.checkpoint(self.key, Rows::All(&mut all), &mut encoded)
            }
        };
        // A database can panic on damaged files. Uncaught, that would drop these rows from the next checkpoint.
        let written = std::panic::catch_unwind(std::panic::AssertUnwindSafe(write));
        let written = written.unwrap_or_else(|_| Err(Error::new(Code::DiskFailed, "the state backend panicked")));
        if let Err(error) = written {
            let mut state = self.write();
            state.changed.extend(dirty);
            state.changed.is_incomplete |= is_incomplete;
            state.log_bytes += log_bytes;
            self.report(&mut state);
            return Err(error);
        }
        failpoint::reach("checkpoint-after-rows");
        *self.last_checkpoint() = Some(position);
        self.clean(&dirty);
        Ok(meta)
    }

    /// Marks a completed checkpoint's rows clean, except those changed since it began: it may hold an older value of
    /// them.
    fn clean(&self, written: &[RowKey]) {
        let mut rows = written.iter().peekable();
        while rows.peek().is_some() {
            let mut state = self.write();
            for row in rows.by_ref().take(SCAN_ROWS) {
                let now = state.changed.generation();
                state.rows.clean(row, now);
            }
            self.report(&mut state);
        }
    }

    /// Replaces the state with a received snapshot. Rows stream to the disk chunk by chunk; cold rows of the old state
    /// cannot be loaded meanwhile.
    pub(crate) fn write_installed(
        self: &Arc<Self>,
        pieces: &mut dyn Iterator<Item = Result<Bytes>>,
        position: Position,
    ) -> Result<()> {
        if self.closed.load(Relaxed) {
            return Err(Error::new(Code::ShuttingDown, "the replica has stopped"));
        }
        let _replacing = self.replacing();
        let (count, mut pieces) = (pieces.size_hint().0, pieces.peekable());
        let first = pieces.next().transpose()?;
        let rows = count.saturating_mul(first.as_deref().map_or(0, rows_in_chunk)) as u64;
        let are_files = pieces.peek().is_some_and(|second| second.as_deref().is_ok_and(has_files));
        // Reads of cold values block until the install ends, so it is throttled only if there can be none.
        let mut breath = self.breath(!self.evictable);
        let pieces = first.filter(|_| !are_files).map(Ok).into_iter().chain(pieces).inspect(|_| breath.take());
        failpoint::reach("install-before-rows");
        let fresh = match self.installs_on_disk_from().is_some_and(|least| rows >= least) {
            _ if are_files => self.receive_files(pieces, position.clone())?,
            true => self.receive_on_disk(|builder| fill(builder, pieces), position.clone())?,
            false => self.receive_in_ram(pieces, position.clone())?,
        };
        failpoint::reach("install-before-swap");
        let applied = index_of(&position.applied);
        *self.last_checkpoint() = Some(position);
        let old = {
            let mut state = self.write();
            let old = self.replace(&mut state, fresh);
            if let Some(feed) = self.feed() {
                feed.reset(state.revision());
            }
            old
        };
        self.discard(old);
        failpoint::reach("install-after-swap");
        self.applied.send_replace(applied);
        Ok(())
    }

    fn receive_in_ram(&self, pieces: impl Iterator<Item = Result<Bytes>>, position: Position) -> Result<State> {
        let mut filling = StateBuilder::new(&self.memory, self.evictable);
        let mut all = pieces.map(|piece| read_chunk(piece?, |row, value| filling.add(row, value)));
        self.backend.install(self.key, &mut all, &mut || encode_meta(&position, position.serve_from))?;
        Ok(State { position, ..filling.finish() })
    }
}

fn fill(builder: &mut TreeBuilder<'_>, pieces: impl Iterator<Item = Result<Bytes>>) -> Result<()> {
    for piece in pieces {
        read_chunk(piece?, |_, _| {})?.try_for_each(|(row, value)| builder.add(&row, &value))?;
    }
    Ok(())
}

/// Iterates over all rows in order, holding the state lock for a few at a time.
pub(crate) struct FuzzyScan<'a> {
    state: &'a ReplicaState,
    batch: std::vec::IntoIter<(Bytes, Bytes)>,
    cursor: Option<Bytes>,
    ended: bool,
}

impl<'a> FuzzyScan<'a> {
    pub(crate) fn of(state: &'a ReplicaState) -> Self {
        FuzzyScan { state, batch: Vec::new().into_iter(), cursor: None, ended: false }
    }
}

impl Iterator for FuzzyScan<'_> {
    type Item = Result<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((row, value)) = self.batch.next() {
                return Some(Ok((row, value)));
            }
            if self.ended {
                return None;
            }
            match self.state.scan_from(self.cursor.as_deref(), SCAN_ROWS, SCAN_BYTES) {
                Ok((batch, next)) => {
                    self.batch = batch.into_iter();
                    self.ended = next.is_none();
                    self.cursor = next;
                }
                Err(error) => {
                    self.ended = true;
                    return Some(Err(error));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoints_meta_has_golden_bytes() {
        let position = Position { serve_from: 3, ..Position::default() };
        let meta = encode_meta(&position, 9);
        let text: String = meta.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(text, GOLDEN_META);
        let read = decode_meta(&meta).expect("decodes");
        assert_eq!((read.serve_from, read.applied, read.fence), (9, None, Fence::default()));
        assert_eq!(decode_meta(b"\x02").expect_err("foreign").code, Code::UnknownFormat);
    }

    const GOLDEN_META: &str = "0184a76170706c696564c0aa6d656d6265727368697082a66c6f675f6964c0aa6d656d6265727368697082a763\
        6f6e6669677390a56e6f64657380a566656e6365dc00110100000000000000000000000000000000aa73657276655f66726f6d09";
}
