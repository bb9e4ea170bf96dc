//! Admission, rate limiting, pausing and progress of a node's snapshot transfers. The rate itself is chosen by the
//! budget in [`keystead_node`].

use keystead_base::clock::{self, Instant, ThreadKind};
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

/// Waits up to this long are skipped.
const EARLY: Duration = Duration::from_millis(10);
/// Maximum delay of the response to a received chunk; with more, the sender would time out.
pub(super) const MAX_RESPONSE_DELAY: Duration = Duration::from_secs(1);
/// Maximum concurrent snapshots to one node, counted until installed. More would only wait in its RAM.
const MAX_TRANSFERS_PER_NODE: usize = 4;
/// How many of those send chunks concurrently. Sent serially, the first arrives early and the receiver installs one
/// while the next arrives; in parallel, all would arrive late and together.
const SENDING: usize = 1;
/// A transfer stops waiting for others that make no progress for this long: they may be paused, or the receiver slow.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Smaller snapshots, such as the cluster metadata, need no permit.
const SMALL: u64 = 1 << 20;

/// A rate limiter. Reads no clock.
#[derive(Debug)]
struct Bucket {
    /// Bytes per second; `None` is unlimited.
    rate: Option<u64>,
    /// When the bytes reserved so far will have drained.
    paid: Instant,
}

impl Bucket {
    /// Reserves bytes and returns the earliest time to send them.
    fn take(&mut self, now: Instant, bytes: usize) -> Instant {
        let Some(rate) = self.rate else { return now };
        let from = self.paid.max(now);
        self.paid = from + Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64);
        if from > now + EARLY { from } else { now }
    }
}

/// Progress of a snapshot transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransferStatus {
    /// The group.
    pub group: GroupId,
    /// The receiving replica.
    pub replica: ReplicaId,
    /// The receiving node.
    pub node: NodeId,
    /// Bytes that have arrived.
    pub bytes: u64,
    /// Estimated total bytes.
    pub of: u64,
    /// How long it has taken so far.
    pub time: Duration,
}

impl TransferStatus {
    /// About how many bytes have not arrived yet.
    pub fn bytes_left(&self) -> u64 {
        self.of.saturating_sub(self.bytes)
    }

    /// Estimated seconds remaining at the average rate so far, if known.
    pub fn seconds_left(&self) -> Option<u64> {
        let rate = self.bytes as f64 / self.time.as_secs_f64().max(1e-3);
        (rate >= 1.0).then(|| (self.bytes_left() as f64 / rate).ceil() as u64)
    }
}

#[derive(Debug)]
struct Transfer {
    node: NodeId,
    bytes: AtomicU64,
    of: AtomicU64,
    since: Instant,
}

/// A node's transfers.
#[derive(Debug)]
pub struct Transfers {
    bucket: Mutex<Bucket>,
    /// Whether lost replicas are being re-created.
    is_urgent: AtomicBool,
    sent: AtomicU64,
    received: AtomicU64,
    active: Mutex<BTreeMap<(GroupId, ReplicaId), Arc<Transfer>>>,
    paused: watch::Sender<BTreeSet<GroupId>>,
    /// Permits by receiving node.
    turns: Mutex<BTreeMap<NodeId, NodePermits>>,
}

/// Permits for transfers to one node.
#[derive(Clone, Debug)]
struct NodePermits {
    /// Held until the snapshot is installed.
    permits: Arc<Semaphore>,
    /// Held while sending chunks.
    sending: Arc<Semaphore>,
}

impl NodePermits {
    fn new() -> Self {
        NodePermits {
            permits: Arc::new(Semaphore::new(MAX_TRANSFERS_PER_NODE)),
            sending: Arc::new(Semaphore::new(SENDING)),
        }
    }

    /// Acquires both permits. The semaphores are never closed.
    async fn next(self) -> Option<TransferPermit> {
        let permit = self.permits.acquire_owned().await.ok()?;
        Some(TransferPermit { _permit: permit, sending: Some(self.sending.acquire_owned().await.ok()?) })
    }
}

/// The permits of one transfer.
pub(super) struct TransferPermit {
    _permit: OwnedSemaphorePermit,
    sending: Option<OwnedSemaphorePermit>,
}

impl TransferPermit {
    /// Releases the sending permit, so that the next transfer can send while this one is installed.
    pub(super) fn release_sending(&mut self) {
        self.sending = None;
    }
}

impl Default for Transfers {
    fn default() -> Self {
        Transfers {
            bucket: Mutex::new(Bucket { rate: None, paid: Instant::now() }),
            is_urgent: AtomicBool::new(false),
            sent: AtomicU64::new(0),
            received: AtomicU64::new(0),
            active: Mutex::default(),
            paused: watch::Sender::default(),
            turns: Mutex::default(),
        }
    }
}

/// A transfer in progress; dropped when it ends.
pub(super) struct ActiveTransfer {
    transfers: Arc<Transfers>,
    key: (GroupId, ReplicaId),
    transfer: Arc<Transfer>,
}

impl Drop for ActiveTransfer {
    fn drop(&mut self) {
        let mut active = self.transfers.active.lock();
        if active.get(&self.key).is_some_and(|present| Arc::ptr_eq(present, &self.transfer)) {
            active.remove(&self.key);
        }
    }
}

impl ActiveTransfer {
    /// Records an acknowledged chunk.
    pub(super) fn arrived(&self, bytes: usize) {
        self.transfer.bytes.fetch_add(bytes as u64, Relaxed);
        self.transfers.sent.fetch_add(bytes as u64, Relaxed);
    }

    /// Corrects the estimate: so many more bytes will be sent.
    pub(super) fn expect(&self, bytes: u64) {
        self.transfer.of.store(self.transfer.bytes.load(Relaxed) + bytes, Relaxed);
    }

    /// Waits until a chunk may be sent. Returns `false` if the group's transfers stay paused for longer than
    /// `max_wait`.
    pub(super) async fn wait_to_send(&self, bytes: usize, max_wait: Duration) -> bool {
        if !self.transfers.resumed(self.key.0, max_wait).await {
            return false;
        }
        let from = self.transfers.take(bytes);
        if from > Instant::now() {
            clock::sleep_until(from).await;
        }
        true
    }
}

impl Transfers {
    fn take(&self, bytes: usize) -> Instant {
        self.bucket.lock().take(Instant::now(), bytes)
    }

    /// Waits for the permits to send a snapshot of `bytes`. Returns `None` if it may proceed without them.
    pub(super) async fn turn(&self, to: NodeId, bytes: u64) -> Option<TransferPermit> {
        if bytes < SMALL {
            return None;
        }
        let turns = {
            let mut all = self.turns.lock();
            all.retain(|_, turns| Arc::strong_count(&turns.permits) > 1);
            all.entry(to).or_insert_with(NodePermits::new).clone()
        };
        let (mut turn, mut before) = (pin!(turns.next()), self.progress(to));
        loop {
            if let Ok(turn) = clock::timeout(STALL_TIMEOUT, &mut turn).await {
                return turn;
            }
            let now = self.progress(to);
            if now == before {
                return None;
            }
            before = now;
        }
    }

    /// Progress of each transfer to a node.
    fn progress(&self, to: NodeId) -> Vec<(GroupId, u64)> {
        let active = self.active.lock();
        let there = active.iter().filter(|(_, transfer)| transfer.node == to);
        there.map(|((group, _), transfer)| (*group, transfer.bytes.load(Relaxed))).collect()
    }

    /// Registers a transfer of about `of` bytes.
    pub(super) fn begin(self: &Arc<Self>, group: GroupId, to: (ReplicaId, NodeId), of: u64) -> ActiveTransfer {
        let transfer = Transfer { node: to.1, bytes: AtomicU64::new(0), of: of.into(), since: Instant::now() };
        let (key, transfer) = ((group, to.0), Arc::new(transfer));
        self.active.lock().insert(key, transfer.clone());
        ActiveTransfer { transfers: self.clone(), key, transfer }
    }

    /// Counts received bytes and charges them to the budget by delaying the response.
    pub(super) async fn received(&self, bytes: usize) {
        self.received.fetch_add(bytes as u64, Relaxed);
        let now = Instant::now();
        let until = {
            let mut bucket = self.bucket.lock();
            let until = bucket.take(now, bytes);
            // Cap the debt at the maximum delay; otherwise this node's outgoing transfers would pay for it.
            bucket.paid = bucket.paid.min(now + MAX_RESPONSE_DELAY);
            until.min(now + MAX_RESPONSE_DELAY)
        };
        if until > now {
            clock::sleep_until(until).await;
        }
    }

    /// Whether a group's transfers are paused.
    pub(super) fn is_paused(&self, group: GroupId) -> bool {
        self.paused.borrow().contains(&group)
    }

    /// Waits until a group's transfers are not paused. Returns `false` if that takes longer than `max_wait`.
    pub(super) async fn resumed(&self, group: GroupId, max_wait: Duration) -> bool {
        if !self.is_paused(group) {
            return true;
        }
        let mut paused = self.paused.subscribe();
        let resumed = paused.wait_for(|paused| !paused.contains(&group));
        clock::timeout(max_wait, resumed).await.is_ok_and(|resumed| resumed.is_ok())
    }

    /// Pauses transfers for these groups and resumes all others.
    pub fn rest(&self, groups: BTreeSet<GroupId>) {
        self.paused.send_if_modified(|paused| {
            let changed = *paused != groups;
            *paused = groups;
            changed
        });
    }

    /// Sets the combined send and receive rate in bytes per second; `None` is unlimited.
    pub fn set_rate(&self, rate: Option<u64>) {
        let mut bucket = self.bucket.lock();
        if bucket.rate != rate {
            // Debt accrued at the old rate is discarded.
            *bucket = Bucket { rate, paid: bucket.paid.min(Instant::now()) };
        }
    }

    /// Sets whether lost replicas are being re-created; transfers then do not yield to other work.
    pub fn set_urgent(&self, is_urgent: bool) {
        self.is_urgent.store(is_urgent, Relaxed);
    }

    pub(super) fn is_urgent(&self) -> bool {
        self.is_urgent.load(Relaxed)
    }

    /// The thread kind currently used to read and write chunks.
    pub(super) fn thread_kind(&self) -> ThreadKind {
        ThreadKind::bulk_unless(self.is_urgent())
    }

    /// Whether a large, urgent transfer to this node is in progress.
    pub fn hurries_to(&self, node: NodeId) -> bool {
        self.is_urgent()
            && self.active.lock().values().any(|transfer| transfer.node == node && transfer.of.load(Relaxed) >= SMALL)
    }

    /// The combined send and receive rate limit in bytes per second.
    pub fn rate(&self) -> Option<u64> {
        self.bucket.lock().rate
    }

    /// Bytes of snapshots (sent, received) since the start.
    pub fn bytes(&self) -> (u64, u64) {
        (self.sent.load(Relaxed), self.received.load(Relaxed))
    }

    /// The transfers in progress.
    pub fn all(&self) -> Vec<TransferStatus> {
        let status = |((group, replica), transfer): (&(GroupId, ReplicaId), &Arc<Transfer>)| TransferStatus {
            group: *group,
            replica: *replica,
            node: transfer.node,
            bytes: transfer.bytes.load(Relaxed),
            of: transfer.of.load(Relaxed),
            time: transfer.since.elapsed(),
        };
        self.active.lock().iter().map(status).collect()
    }
}

#[cfg(test)]
mod tests;
