//! Adapts openraft's state machine interface to [`Machine`], which a group's owner implements: applying committed
//! entries, checkpoints and snapshots.

use super::log_store::LogStore;
use super::snapshot::{Chunk, SnapshotData, SnapshotSource};
use super::spool::SnapshotChunks;
use super::types::{Entry, EntryPayload, LogId, Outcome, SnapshotMeta, StoredMembership, TypeConfig};
use super::witness::{ReplicaEvent, Watched, place_of};
use bytes::Bytes;
use futures::{Stream, StreamExt};
use keystead_base::error::{Code, Error, Result};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;

/// A committed entry to apply.
#[derive(Debug)]
pub enum Committed<'a> {
    /// Nothing: a new leader's first entry.
    Blank,
    /// An opaque payload.
    Payload(&'a Bytes),
    /// A new membership.
    Membership(StoredMembership),
}

impl Committed<'_> {
    /// Converts a log entry.
    pub(super) fn of(entry: &Entry) -> Committed<'_> {
        match &entry.payload {
            EntryPayload::Blank => Committed::Blank,
            EntryPayload::Normal(payload) => Committed::Payload(&payload.0),
            EntryPayload::Membership(membership) => {
                Committed::Membership(StoredMembership::new(Some(entry.log_id), membership.clone()))
            }
        }
    }
}

/// A group's state.
#[async_trait::async_trait]
pub trait Machine: Send + Sync + 'static {
    /// Applies a committed entry and returns the verdict, which must depend only on the entry and on state replicated
    /// with the applied index.
    ///
    /// # Errors
    /// Only when the entry cannot be decoded, or the state cannot be read; the group then stops.
    fn apply(&self, log_id: LogId, entry: Committed<'_>) -> Result<Outcome>;

    /// Whether to stall before the next entry, because the state grows faster than it can be checkpointed.
    fn must_wait(&self) -> bool {
        false
    }

    /// Waits a bounded time for memory to be freed.
    async fn wait(&self) {}

    /// Whether [`Machine::prepare`] is to be called before each payload is applied.
    fn must_prepare(&self) -> bool {
        false
    }

    /// Reads from the disk what applying this entry will need, so that `apply` does not block.
    async fn prepare(&self, _log_id: LogId, _payload: &Bytes) {}

    /// Whether a local consumer is watching changes; the leader then sends commit notifications sooner.
    fn is_followed(&self) -> bool {
        false
    }

    /// The last applied log id and the membership in force there.
    fn applied(&self) -> (Option<LogId>, StoredMembership);

    /// Makes the current state durable. The log up to the returned log id is no longer needed to restore it.
    ///
    /// # Errors
    /// Disk errors; the previous checkpoint stays valid.
    async fn checkpoint(&self) -> Result<SnapshotMeta>;

    /// The state as it is now, as a snapshot to send; `None` before anything was applied.
    fn snapshot(&self) -> Option<(SnapshotMeta, Arc<dyn SnapshotSource>)>;

    /// From how many rows on it wants a snapshot as [`SnapshotSource::files`], if at all.
    fn takes_files_from(&self) -> Option<u64> {
        None
    }

    /// Durably replaces the state with a received snapshot.
    ///
    /// # Errors
    /// Corrupt chunks or disk errors; the state is unchanged.
    async fn install(&self, meta: SnapshotMeta, pieces: SnapshotChunks, trailer: Bytes) -> Result<()>;
}

/// The term of a log id.
pub fn term_of(log_id: &LogId) -> u64 {
    log_id.committed_leader_id().term
}

fn other(error: Error) -> io::Error {
    io::Error::other(error)
}

/// Ends a replica's applying of entries. openraft's shutdown leaves its state machine's task running until its queue is
/// empty. That task would go on filling a state that is never checkpointed again, beside the restarted replica.
#[derive(Clone, Default)]
pub(super) struct ApplyGate {
    is_closed: Arc<Mutex<bool>>,
}

impl ApplyGate {
    /// Waits for the entry that is being applied, if any.
    pub(super) fn close(&self) {
        *self.is_closed.lock() = true;
    }

    fn if_open<T>(&self, work: impl FnOnce() -> T) -> Option<T> {
        let is_closed = self.is_closed.lock();
        (!*is_closed).then(work)
    }
}

/// openraft's state machine over a [`Machine`].
pub struct MachineAdapter {
    machine: Arc<dyn Machine>,
    log: LogStore,
    watched: Watched,
    pub(super) gate: ApplyGate,
}

impl MachineAdapter {
    pub(super) fn new(machine: Arc<dyn Machine>, log: LogStore, watched: Watched) -> Self {
        MachineAdapter { machine, log, watched, gate: ApplyGate::default() }
    }

    fn apply_entry(&self, entry: &Entry) -> Result<Outcome> {
        let outcome = self.machine.apply(entry.log_id, Committed::of(entry))?;
        self.watched.report(|| ReplicaEvent::Applies((&entry.log_id).into()));
        Ok(outcome)
    }
}

/// Builds a checkpoint concurrently with apply.
pub struct CheckpointBuilder(Arc<dyn Machine>);

impl RaftStateMachine<TypeConfig> for MachineAdapter {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = CheckpointBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok(self.machine.applied())
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            if self.gate.if_open(|| self.machine.must_wait()) == Some(true) {
                self.machine.wait().await;
            }
            let entry = match self.log.with_payload(entry).await {
                Ok(entry) => entry,
                // The log of a stopped replica may be gone.
                Err(_) if self.gate.if_open(|| ()).is_none() => continue,
                Err(error) => return Err(error),
            };
            if let EntryPayload::Normal(payload) = &entry.payload
                && self.machine.must_prepare()
            {
                self.machine.prepare(entry.log_id, &payload.0).await;
            }
            // The rest is skipped and not refused, because openraft would log an error for an ordinary stop.
            let Some(outcome) = self.gate.if_open(|| self.apply_entry(&entry)) else {
                tracing::debug!(index = entry.log_id.index, "a stopped replica leaves an entry to its next start");
                continue;
            };
            let outcome = outcome.map_err(other)?;
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<CheckpointBuilder> {
        Some(CheckpointBuilder(self.machine.clone()))
    }

    async fn get_snapshot_builder(&mut self) -> CheckpointBuilder {
        CheckpointBuilder(self.machine.clone())
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> Result<(), io::Error> {
        match snapshot {
            SnapshotData::Received { pieces, trailer } => {
                self.machine.install(meta.clone(), pieces, trailer).await.map_err(other)?;
                if let Some(place) = place_of(meta) {
                    self.watched.report(|| ReplicaEvent::Installs(place));
                }
                Ok(())
            }
            // openraft offers our own checkpoint when it is ahead of the applied state, which
            // it never is: the checkpoint is loaded before the group starts.
            SnapshotData::Source(_) => Ok(()),
        }
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot2>, io::Error> {
        Ok(self.machine.snapshot().map(|(meta, source)| Snapshot { meta, snapshot: SnapshotData::Source(source) }))
    }
}

/// Placeholder for a checkpoint's rows. openraft reads only the metadata, and requests a snapshot separately when it
/// needs to send one.
struct Nothing;

impl SnapshotSource for Nothing {
    fn chunk(&self, _cursor: Option<&[u8]>, _max_bytes: usize) -> Result<Chunk> {
        Ok(Chunk { rows: Bytes::new(), next: None })
    }

    fn trailer(&self) -> Bytes {
        Bytes::new()
    }
}

type Snapshot2 = openraft::alias::SnapshotOf<TypeConfig, SnapshotData>;

impl RaftSnapshotBuilder<TypeConfig> for CheckpointBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Snapshot2, io::Error> {
        let meta = match self.0.checkpoint().await {
            Ok(meta) => meta,
            // Nothing was written, and the changes are kept for the next attempt. Report an old snapshot, which
            // openraft ignores; an error would stop the group.
            Err(error) if error.code == Code::DiskFull => {
                tracing::warn!(%error, "no checkpoint could be made; it is tried again");
                SnapshotMeta::default()
            }
            Err(error) => return Err(other(error)),
        };
        Ok(Snapshot { meta, snapshot: SnapshotData::Source(Arc::new(Nothing)) })
    }
}
