//! State shared by the handles and the log thread, and [`SharedLog`], the handle of the whole log.

use super::config::LogConfig;
use super::group::{GroupCell, GroupLog, place};
use super::queue::{Op, Queue, Reservation};
use super::segment::Files;
use super::{LogHealth, LogStats, Recovery, ReplicaKey, open};
use crate::disk::Disk;
use keystead_base::clock::{Instant, Threads};
use keystead_base::error::{Code, Error, Result};
use keystead_base::flow::{LatencySummary, LatencyWindow};
use keystead_base::types::{GroupId, ReplicaId};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::{oneshot, watch};

/// A write that takes this long, with its sync, is slow.
const SLOW_WRITE: Duration = Duration::from_millis(200);
/// Slow writes that are further apart form no series.
const SERIES_GAP: Duration = Duration::from_secs(10);

/// The known replicas.
#[derive(Default)]
pub(super) struct Registry {
    pub(super) cells: BTreeMap<ReplicaKey, Arc<GroupCell>>,
    pub(super) damaged: BTreeSet<ReplicaKey>,
    pub(super) tombstones: BTreeSet<ReplicaKey>,
    /// See the methods of [`SharedLog`] with these names.
    pub(super) pinning: Vec<ReplicaKey>,
    pub(super) in_closed_segments: Vec<ReplicaKey>,
    pub(super) share_near_limit: Option<u64>,
}

/// Shared by handles and the log thread.
pub(super) struct Shared {
    pub(super) queue: Queue,
    pub(super) files: Arc<Files>,
    pub(super) threads: Arc<dyn Threads>,
    pub(super) health: watch::Sender<LogHealth>,
    pub(super) stopped: watch::Sender<bool>,
    /// See the methods of [`SharedLog`] with these names.
    pub(super) opened_at: AtomicU64,
    pub(super) acknowledged: Arc<AtomicU64>,
    registry: Mutex<Registry>,
    stats: Mutex<LogStats>,
    /// The start of measurement, and recent latencies of writes including their sync.
    took: Mutex<(Instant, LatencyWindow)>,
    /// The length of the current series of slow writes, and when the last one ended.
    slow: Mutex<Option<(u32, Instant)>>,
}

impl Shared {
    pub(super) fn new(queue: Queue, files: Arc<Files>, threads: Arc<dyn Threads>, registry: Registry) -> Shared {
        let (health, stopped) = (watch::Sender::new(LogHealth::Ok), watch::Sender::new(false));
        let (registry, stats) = (Mutex::new(registry), Mutex::default());
        let took = Mutex::new((Instant::now(), LatencyWindow::default()));
        let (opened_at, acknowledged) = Default::default();
        Shared {
            queue,
            files,
            threads,
            health,
            stopped,
            opened_at,
            acknowledged,
            registry,
            stats,
            took,
            slow: Mutex::default(),
        }
    }

    pub(super) fn registry(&self) -> MutexGuard<'_, Registry> {
        self.registry.lock()
    }

    pub(super) fn stats(&self) -> MutexGuard<'_, LogStats> {
        self.stats.lock()
    }

    /// Records the latency of a write and sync that started at `began`, after a simulated disk's `lag`.
    pub(super) fn synced(&self, began: Instant, lag: Duration) {
        let now = Instant::now();
        let mut took = self.took.lock();
        let (start, window) = &mut *took;
        window.took(now - *start, now - began);
        let mut slow = self.slow.lock();
        let before = slow.filter(|(_, last)| began < *last + SERIES_GAP).map_or(0, |(count, _)| count);
        *slow = (now - began + lag >= SLOW_WRITE).then_some((before.saturating_add(1), now));
    }

    /// Recent latency of writes including their sync.
    pub(super) fn took(&self) -> LatencySummary {
        let mut took = self.took.lock();
        let (start, window) = &mut *took;
        window.summary(start.elapsed())
    }

    /// The reason why the log no longer accepts requests.
    pub(super) fn end_error(&self) -> Error {
        match &*self.health.borrow() {
            LogHealth::Failed(error) => error.clone(),
            _ => Error::new(Code::ShuttingDown, "the log is closed"),
        }
    }

    pub(super) async fn reserve(&self, bytes: usize) -> Result<Reservation> {
        self.queue.reserve(bytes).await.ok_or_else(|| self.end_error())
    }

    pub(super) fn push(&self, op: Op, room: Reservation) -> Result<()> {
        if self.queue.push(op, room) { Ok(()) } else { Err(self.end_error()) }
    }

    /// Waits for a request's result.
    pub(super) async fn settled(&self, receiver: oneshot::Receiver<io::Result<()>>) -> Result<()> {
        match receiver.await {
            Ok(result) => result.map_err(|error| from_io(&error)),
            Err(_) => Err(self.end_error()),
        }
    }
}

/// The error inside an I/O error that came from the log.
pub(super) fn from_io(error: &io::Error) -> Error {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    inner.cloned().unwrap_or_else(|| Error::new(Code::DiskFailed, error.to_string()))
}

/// Wraps an error as an I/O error; [`from_io`] unwraps it.
pub(super) fn to_io(error: &Error) -> io::Error {
    let kind = if error.code == Code::DiskFull { io::ErrorKind::StorageFull } else { io::ErrorKind::Other };
    io::Error::new(kind, error.clone())
}

/// Closes the log when the last handle is dropped.
pub(super) struct Handle(Arc<Shared>);

impl Handle {
    pub(super) fn shared(&self) -> &Shared {
        &self.0
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.0.queue.close();
    }
}

/// A cheap handle to the node's log, shared by all groups. When the last handle of any kind is dropped, the log writes
/// the queued requests and stops.
#[derive(Clone)]
pub struct SharedLog(Arc<Handle>);

impl SharedLog {
    /// Opens or creates the log in a directory that this process has locked. Blocks during recovery. With inline
    /// threads it must be called within the node's runtime.
    ///
    /// If [`Recovery::votes_lost`] is set, the files are untouched, the log rejects all requests, and the node must not
    /// start.
    ///
    /// # Errors
    /// `UnknownFormat`, `DiskFull`, `DiskFailed`, `InvalidConfig`.
    pub fn open(
        disk: Arc<dyn Disk>,
        threads: Arc<dyn Threads>,
        dir: &Path,
        config: LogConfig,
    ) -> Result<(SharedLog, Recovery)> {
        let (shared, recovery) = open::open(disk, threads, dir, config)?;
        Ok((SharedLog(Arc::new(Handle(shared))), recovery))
    }

    fn shared(&self) -> &Shared {
        self.0.shared()
    }

    async fn submit(&self, op: impl FnOnce(super::queue::Done) -> Op) -> Result<()> {
        let room = self.shared().reserve(0).await?;
        let (sender, receiver) = oneshot::channel();
        self.shared().push(op(Box::new(move |result| drop(sender.send(result)))), room)?;
        self.shared().settled(receiver).await
    }

    /// Registers a replica durably, before its first use. Idempotent.
    ///
    /// # Errors
    /// `InvalidRequest` for a retired id; disk errors.
    pub async fn register(&self, group: GroupId, replica: ReplicaId) -> Result<GroupLog> {
        // A known replica needs no write, so a peer with a full disk can still start. A replica with a failed append
        // must go through the log thread, to be ordered after all requests that failed with it.
        let is_known = self.shared().registry().cells.get(&(group, replica)).is_some_and(|cell| !cell.lock().refused);
        if is_known {
            return self.group(group, replica);
        }
        self.submit(|done| Op::Register { key: (group, replica), done }).await?;
        self.group(group, replica)
    }

    /// Retires a replica id permanently and durably, and drops its data. Idempotent.
    ///
    /// # Errors
    /// Disk errors.
    pub async fn tombstone(&self, group: GroupId, replica: ReplicaId) -> Result<()> {
        self.submit(|done| Op::Tombstone { key: (group, replica), done }).await
    }

    /// The log of a registered replica.
    ///
    /// # Errors
    /// `CorruptLog` for a damaged replica; `InvalidRequest` for a retired or unknown one.
    pub fn group(&self, group: GroupId, replica: ReplicaId) -> Result<GroupLog> {
        let key = (group, replica);
        let registry = self.shared().registry();
        if registry.damaged.contains(&key) {
            return Err(Error::new(Code::CorruptLog, "the replica's log is damaged").at(place(key)));
        }
        let cell = registry.cells.get(&key).cloned();
        let cell = cell.ok_or_else(|| {
            Error::new(Code::InvalidRequest, "the log has no such replica")
                .at(place(key))
                .remedy("register it under a new id")
        })?;
        Ok(GroupLog::new(cell, self.0.clone()))
    }

    /// The registered, intact replicas.
    pub fn replicas(&self) -> Vec<(GroupId, ReplicaId)> {
        self.shared().registry().cells.keys().copied().collect()
    }

    /// The position at which the log ended when it was opened.
    pub fn opened_at(&self) -> u64 {
        self.shared().opened_at.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// A durable position that covers every write acknowledged since the log was opened; 0 before the first.
    pub fn acknowledged(&self) -> Arc<AtomicU64> {
        self.shared().acknowledged.clone()
    }

    /// The retired replica ids.
    pub fn tombstones(&self) -> Vec<(GroupId, ReplicaId)> {
        self.shared().registry().tombstones.iter().copied().collect()
    }

    /// The replicas whose entries pin old segments while the files are near their bound. They should checkpoint and
    /// purge before the log has to move their entries.
    pub fn pinning(&self) -> Vec<(GroupId, ReplicaId)> {
        self.shared().registry().pinning.clone()
    }

    /// The replicas whose entries pin a segment other than the current one.
    pub fn in_closed_segments(&self) -> Vec<ReplicaKey> {
        self.shared().registry().in_closed_segments.clone()
    }

    /// While purges fall behind and the files near their limit: the bytes that each replica may keep.
    pub fn share_near_limit(&self) -> Option<u64> {
        self.shared().registry().share_near_limit
    }

    /// The log's health. After `Failed` the process must exit.
    pub fn health(&self) -> watch::Receiver<LogHealth> {
        self.shared().health.subscribe()
    }

    /// Whether the disk is full.
    pub fn is_full(&self) -> bool {
        *self.shared().health.borrow() == LogHealth::DiskFull
    }

    /// Counters and sizes.
    pub fn stats(&self) -> LogStats {
        self.shared().stats().clone()
    }

    /// Recent latency of writes including their sync.
    pub fn took(&self) -> LatencySummary {
        self.shared().took()
    }

    /// How many consecutive writes have taken 200 ms or more, and when the last ended. `None` after a fast write.
    pub fn slow_writes(&self) -> Option<(u32, Instant)> {
        *self.shared().slow.lock()
    }

    /// Writes the queued requests, seals the log and stops it. Later requests fail with `ShuttingDown`.
    pub async fn shutdown(&self) {
        self.shared().queue.close();
        let mut stopped = self.shared().stopped.subscribe();
        // The sender lives as long as this handle, so that the wait cannot fail.
        let _ = stopped.wait_for(|stopped| *stopped).await;
    }
}
