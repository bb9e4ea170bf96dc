//! The [`Machine`] that a Raft group drives, and the fuzzy-scan snapshots that are sent to lagging replicas.

use super::checkpoint::{Position, decode_meta, encode_meta, index_of};
use super::replica::ReplicaState;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use keystead_base::clock::{Instant, ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_raft::{
    Chunk, Committed, LogId, Machine, Outcome, SnapshotChunks, SnapshotMeta, SnapshotSource, StoredMembership,
};
use keystead_storage::backend::{PackedRows, ROW_HEAD, put_row};
use parking_lot::{Mutex, MutexGuard};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Rows of a chunk: version (1) | count (4) | the rows ([`PackedRows`]). Little-endian.
const CHUNK_VERSION: u8 = 1;

pub(crate) fn encode_chunk(rows: &[(Bytes, Bytes)]) -> Bytes {
    let size: usize = rows.iter().map(|(row, value)| ROW_HEAD + row.len() + value.len()).sum();
    let mut out = BytesMut::with_capacity(5 + size);
    out.put_u8(CHUNK_VERSION);
    out.put_u32_le(rows.len() as u32);
    for (row, value) in rows {
        put_row(&mut out, row, value);
    }
    out.freeze()
}

/// Decodes a chunk from our [`SnapshotSource`] and passes each row to `visit`.
///
/// # Errors
/// `UnknownFormat`, `CorruptRow`.
pub(crate) fn read_chunk(mut chunk: Bytes, visit: impl FnMut(&[u8], &[u8])) -> Result<PackedRows> {
    let damaged = || Error::new(Code::CorruptRow, "a snapshot chunk is truncated or damaged");
    let version = chunk.try_get_u8().map_err(|_| damaged())?;
    if version != CHUNK_VERSION {
        return Err(Error::new(Code::UnknownFormat, format!("a snapshot's chunk has version {version}")));
    }
    let count = chunk.try_get_u32_le().map_err(|_| damaged())?;
    PackedRows::read(chunk, visit).filter(|rows| rows.len() == count as usize).ok_or_else(damaged)
}

/// The number of rows that a chunk claims to have.
pub(crate) fn rows_in_chunk(chunk: &[u8]) -> usize {
    chunk.get(1..).and_then(|mut rest| rest.try_get_u32_le().ok()).unwrap_or(0) as usize
}

impl ReplicaState {
    /// The rows after `cursor` as a chunk, copied once; `None` when one of them is cold.
    fn resident_chunk(&self, cursor: Option<&[u8]>, max_bytes: usize) -> Option<Chunk> {
        let from = cursor.map_or(Bound::Unbounded, Bound::Excluded);
        let mut out = BytesMut::with_capacity(max_bytes + max_bytes / 8);
        out.put_u8(CHUNK_VERSION);
        out.put_u32_le(0);
        let (mut count, mut last): (u32, Option<&[u8]>) = (0, None);
        let state = Some(self.read()).filter(|state| state.disk.is_none())?;
        let mut next = None;
        for (row, cell) in state.rows.range(from) {
            if out.len() >= max_bytes && last.is_some() {
                next = last.map(Bytes::copy_from_slice);
                break;
            }
            put_row(&mut out, row, cell.resident()?);
            (count, last) = (count + 1, Some(row));
        }
        out[1..5].copy_from_slice(&count.to_le_bytes());
        Some(Chunk { rows: out.freeze(), next })
    }
}

/// A replica's state as a Raft state machine.
pub struct ReplicaMachine(pub Arc<ReplicaState>);

#[async_trait::async_trait]
impl Machine for ReplicaMachine {
    fn apply(&self, log_id: LogId, entry: Committed<'_>) -> Result<Outcome> {
        self.0.apply(log_id, entry)
    }

    fn must_wait(&self) -> bool {
        let has_too_many_runs = self.0.has_too_many_runs.load(Ordering::Relaxed);
        self.0.memory().is_stalled()
            || has_too_many_runs
            || self.0.outruns_spill()
            || self.0.has_applied_steps.load(Ordering::Relaxed)
    }

    async fn wait(&self) {
        if self.0.memory().is_stalled() {
            self.0.memory().wait_for_memory().await
        } else if self.0.outruns_spill() {
            self.0.memory().stall_while(|| self.0.outruns_spill()).await
        } else if self.0.has_too_many_runs.load(Ordering::Relaxed) {
            self.0.wait_for_merge().await
        } else {
            tokio::task::yield_now().await
        }
    }

    fn must_prepare(&self) -> bool {
        self.0.is_on_disk()
    }

    async fn prepare(&self, log_id: LogId, payload: &Bytes) {
        self.0.prepare(log_id, payload).await;
    }

    fn is_followed(&self) -> bool {
        self.0.feed().is_some_and(|feed| feed.is_followed())
    }

    fn applied(&self) -> (Option<LogId>, StoredMembership) {
        self.0.position()
    }

    async fn checkpoint(&self) -> Result<SnapshotMeta> {
        let _permit = if self.0.writes_all() { self.0.acquire_full_state_permit().await } else { None };
        let _one = self.0.writing.lock().await;
        let state = self.0.clone();
        // Run at normal priority when urgent: received snapshots wait for the permit, a transfer waits for its
        // partition's first checkpoint, and a nearly full log waits for incremental checkpoints.
        let kind = ThreadKind::bulk_unless(self.0.memory.ease.is_urgent());
        run_on(&self.0.threads, kind, move || state.write_checkpoint(true)).await?
    }

    fn snapshot(&self) -> Option<(SnapshotMeta, Arc<dyn SnapshotSource>)> {
        // Use the current position, not the last checkpoint's, so the receiver need not replay what the rows already
        // contain.
        let position = self.0.read().position.clone();
        position.applied?;
        let meta = position.as_snapshot();
        Some((meta, Arc::new(Source { state: self.0.clone(), position, begun: AtomicBool::new(false) })))
    }

    fn takes_files_from(&self) -> Option<u64> {
        self.0.installs_on_disk_from()
    }

    async fn install(&self, meta: SnapshotMeta, pieces: SnapshotChunks, trailer: Bytes) -> Result<()> {
        let position = decode_meta(&trailer)?;
        if position.applied != meta.last_log_id {
            return Err(Error::internal("a snapshot's trailer names another log id than the snapshot"));
        }
        let _permit = self.0.acquire_full_state_permit().await;
        let _one = self.0.writing.lock().await;
        let state = self.0.clone();
        let install = move || state.write_installed(&mut pieces.in_order(), position);
        run_on(&self.0.threads, ThreadKind::bulk_unless(self.0.memory.ease.is_urgent()), install).await?
    }
}

/// How long the log is retained from a snapshot's start after the receiver has installed it. By then the group knows
/// the receiver's position and retains the log from there.
const HOLD_AFTER: Duration = Duration::from_secs(30);

/// Log retention for outgoing snapshots: (start index, time the transfer ended).
#[derive(Default)]
pub(crate) struct Holds(Mutex<Vec<(u64, Option<Instant>)>>);

impl Holds {
    fn all(&self) -> MutexGuard<'_, Vec<(u64, Option<Instant>)>> {
        self.0.lock()
    }

    fn begin(&self, index: u64) {
        self.all().push((index, None));
    }

    fn end(&self, index: u64) {
        let mut all = self.all();
        if let Some(hold) = all.iter_mut().find(|(at, ended)| *at == index && ended.is_none()) {
            hold.1 = Some(Instant::now());
        }
    }

    pub(crate) fn lowest(&self) -> Option<u64> {
        let mut all = self.all();
        all.retain(|(_, ended)| ended.is_none_or(|ended| ended.elapsed() < HOLD_AFTER));
        all.iter().map(|(index, _)| *index).min()
    }
}

/// Scans the rows as a snapshot at the log id applied at its creation. The receiver gets all later changes from the
/// log.
struct Source {
    state: Arc<ReplicaState>,
    position: Position,
    begun: AtomicBool,
}

impl Drop for Source {
    fn drop(&mut self) {
        if self.begun.load(Ordering::Relaxed) {
            self.state.holds.end(index_of(&self.position.applied));
        }
    }
}

impl SnapshotSource for Source {
    fn chunk(&self, cursor: Option<&[u8]>, max_bytes: usize) -> Result<Chunk> {
        if !self.begun.swap(true, Ordering::Relaxed) {
            self.state.holds.begin(index_of(&self.position.applied));
        }
        if let Some(chunk) = self.state.resident_chunk(cursor, max_bytes) {
            return Ok(chunk);
        }
        let (rows, next) = self.state.scan_from(cursor, usize::MAX, max_bytes)?;
        Ok(Chunk { rows: encode_chunk(&rows), next })
    }

    fn bytes(&self) -> u64 {
        let (rows, bytes, _) = self.state.size();
        (bytes + rows * ROW_HEAD) as u64
    }

    fn trailer(&self) -> Bytes {
        encode_meta(&self.position, index_of(&self.state.position().0))
    }

    fn files(self: Arc<Self>, least_rows: u64) -> Result<Option<Arc<dyn SnapshotSource>>> {
        if (self.state.size().0 as u64) < least_rows { Ok(None) } else { self.state.clone().files_for(self) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunk_has_golden_bytes() {
        let rows =
            vec![(Bytes::from_static(b"r"), Bytes::from_static(b"vv")), (Bytes::from_static(b"s"), Bytes::new())];
        let chunk = encode_chunk(&rows);
        assert_eq!(&chunk[..], b"\x01\x02\0\0\0\x01\0\0\0r\x02\0\0\0vv\x01\0\0\0s\0\0\0\0");
        assert_eq!(read_chunk(chunk.clone(), |_, _| {}).expect("whole").collect::<Vec<_>>(), rows);
        for length in 0..chunk.len() {
            assert!(read_chunk(chunk.slice(..length), |_, _| {}).is_err(), "cut at {length}");
        }
    }

    #[test]
    fn a_hold_ends_a_while_after_the_sending() {
        let holds = Holds::default();
        holds.begin(7);
        holds.begin(5);
        assert_eq!(holds.lowest(), Some(5));
        holds.end(5);
        assert_eq!(holds.lowest(), Some(5), "its receiver may not have passed the scan's end yet");
    }
}
