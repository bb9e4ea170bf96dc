//! The snapshots that a node sends at the moment, and what they may take. In: pieces that are to go or
//! have come, a rate, groups whose copying is to rest. Out: the leave for each piece, and how far each
//! transfer is. It never decides on a rate: see [`crate::node`]'s budget.

use crate::clock::{self, Instant, ThreadKind};
use crate::types::{GroupId, NodeId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

/// Whoever would wait no longer goes at once.
const EARLY: Duration = Duration::from_millis(10);
/// The answer to a piece that has come is held back no longer: its sender would give it up.
pub(super) const MOST_DELAY: Duration = Duration::from_secs(1);
/// So many snapshots are on their way to one node at once, each until it is taken in there: others would wait in its RAM.
const AT_ONCE: usize = 4;
/// The pieces of so many of them go at once. One after the other, the first is there soon, and the receiver always has one
/// to take in while the next one comes; side by side, all would arrive late, and together.
const SENDING: usize = 1;
/// None waits for others of which nothing has come for so long: they may rest, or the receiver take its time.
const STANDSTILL: Duration = Duration::from_secs(2);
/// Whoever has fewer bytes waits for nobody. The grid's own facts have.
const SMALL: u64 = 1 << 20;

/// When the next bytes may go, at a rate. Pure.
#[derive(Debug)]
struct Bucket {
    /// Bytes a second; `None`: any number.
    rate: Option<u64>,
    /// What was taken so far is paid for at this time.
    paid: Instant,
}

impl Bucket {
    /// Takes bytes and says from when on they may go.
    fn take(&mut self, now: Instant, bytes: usize) -> Instant {
        let Some(rate) = self.rate else { return now };
        let from = self.paid.max(now);
        self.paid = from + Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64);
        if from > now + EARLY { from } else { now }
    }
}

/// How far a snapshot is on its way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransferStatus {
    /// The group.
    pub group: GroupId,
    /// The replica that gets it.
    pub replica: ReplicaId,
    /// The node that it is on.
    pub node: NodeId,
    /// Bytes that have arrived.
    pub bytes: u64,
    /// About how many there are in all.
    pub of: u64,
    /// How long it has taken so far.
    pub time: Duration,
}

impl TransferStatus {
    /// About how many bytes have not arrived yet.
    pub fn bytes_left(&self) -> u64 {
        self.of.saturating_sub(self.bytes)
    }

    /// How long they take at the rate so far, if that can be said.
    pub fn seconds_left(&self) -> Option<u64> {
        let rate = self.bytes as f64 / self.time.as_secs_f64().max(1e-3);
        (rate >= 1.0).then(|| (self.bytes_left() as f64 / rate).ceil() as u64)
    }
}

#[derive(Debug)]
struct Transfer {
    node: NodeId,
    bytes: AtomicU64,
    of: u64,
    since: Instant,
}

/// A node's transfers.
#[derive(Debug)]
pub struct Transfers {
    bucket: Mutex<Bucket>,
    /// Lost replicas are being created anew.
    is_urgent: AtomicBool,
    sent: AtomicU64,
    received: AtomicU64,
    under_way: Mutex<BTreeMap<(GroupId, ReplicaId), Arc<Transfer>>>,
    resting: watch::Sender<BTreeSet<GroupId>>,
    /// Of the nodes that snapshots are on their way to.
    turns: Mutex<BTreeMap<NodeId, Turns>>,
}

/// Leave for the snapshots on their way to a node.
#[derive(Clone, Debug)]
struct Turns {
    /// To be on its way, until it is taken in there.
    places: Arc<Semaphore>,
    /// To send its pieces.
    sending: Arc<Semaphore>,
}

impl Turns {
    fn new() -> Self {
        Turns { places: Arc::new(Semaphore::new(AT_ONCE)), sending: Arc::new(Semaphore::new(SENDING)) }
    }

    /// Nobody closes them.
    async fn next(self) -> Option<Turn> {
        let place = self.places.acquire_owned().await.ok()?;
        Some(Turn { _place: place, sending: Some(self.sending.acquire_owned().await.ok()?) })
    }
}

/// A snapshot's turn.
pub(super) struct Turn {
    _place: OwnedSemaphorePermit,
    sending: Option<OwnedSemaphorePermit>,
}

impl Turn {
    /// No more pieces go for now: the next one's may, while this one is taken in.
    pub(super) fn has_sent(&mut self) {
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
            under_way: Mutex::default(),
            resting: watch::Sender::default(),
            turns: Mutex::default(),
        }
    }
}

/// A transfer under way; dropped when it has ended.
pub(super) struct UnderWay {
    transfers: Arc<Transfers>,
    key: (GroupId, ReplicaId),
    transfer: Arc<Transfer>,
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        let mut under_way = self.transfers.under_way();
        if under_way.get(&self.key).is_some_and(|present| Arc::ptr_eq(present, &self.transfer)) {
            under_way.remove(&self.key);
        }
    }
}

impl UnderWay {
    /// A piece has arrived.
    pub(super) fn arrived(&self, bytes: usize) {
        self.transfer.bytes.fetch_add(bytes as u64, Relaxed);
        self.transfers.sent.fetch_add(bytes as u64, Relaxed);
    }

    /// Waits until a piece may go; gives up when copying for the group rests for longer than `patience`.
    pub(super) async fn leave(&self, bytes: usize, patience: Duration) -> bool {
        if !self.transfers.awake(self.key.0, patience).await {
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
    fn under_way(&self) -> MutexGuard<'_, BTreeMap<(GroupId, ReplicaId), Arc<Transfer>>> {
        self.under_way.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn bucket(&self) -> MutexGuard<'_, Bucket> {
        self.bucket.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&self, bytes: usize) -> Instant {
        self.bucket().take(Instant::now(), bytes)
    }

    /// Waits until it is the turn of a snapshot of so many bytes, which lasts as long as what this gives; `None` when it
    /// goes without one.
    pub(super) async fn turn(&self, to: NodeId, bytes: u64) -> Option<Turn> {
        if bytes < SMALL {
            return None;
        }
        let turns = {
            let mut all = self.turns.lock().unwrap_or_else(PoisonError::into_inner);
            all.retain(|_, turns| Arc::strong_count(&turns.places) > 1);
            all.entry(to).or_insert_with(Turns::new).clone()
        };
        let (mut turn, mut before) = (pin!(turns.next()), self.progress(to));
        loop {
            if let Ok(turn) = clock::timeout(STANDSTILL, &mut turn).await {
                return turn;
            }
            let now = self.progress(to);
            if now == before {
                return None;
            }
            before = now;
        }
    }

    /// How far each snapshot on its way to a node is.
    fn progress(&self, to: NodeId) -> Vec<(GroupId, u64)> {
        let under_way = self.under_way();
        let there = under_way.iter().filter(|(_, transfer)| transfer.node == to);
        there.map(|((group, _), transfer)| (*group, transfer.bytes.load(Relaxed))).collect()
    }

    /// A transfer begins; `of` is about how many bytes it will have.
    pub(super) fn begin(self: &Arc<Self>, group: GroupId, to: (ReplicaId, NodeId), of: u64) -> UnderWay {
        let transfer = Transfer { node: to.1, bytes: AtomicU64::new(0), of, since: Instant::now() };
        let (key, transfer) = ((group, to.0), Arc::new(transfer));
        self.under_way().insert(key, transfer.clone());
        UnderWay { transfers: self.clone(), key, transfer }
    }

    /// Counts bytes that have come, and takes them from the budget: the sender waits for the answer.
    pub(super) async fn received(&self, bytes: usize) {
        self.received.fetch_add(bytes as u64, Relaxed);
        let now = Instant::now();
        let until = {
            let mut bucket = self.bucket();
            let until = bucket.take(now, bytes);
            // What cannot be held back is no debt: what this node sends itself would have to pay it.
            bucket.paid = bucket.paid.min(now + MOST_DELAY);
            until.min(now + MOST_DELAY)
        };
        if until > now {
            clock::sleep_until(until).await;
        }
    }

    /// Whether copying for a group is to rest.
    pub(super) fn is_resting(&self, group: GroupId) -> bool {
        self.resting.borrow().contains(&group)
    }

    /// Waits until copying for a group may go on; `false` when that takes longer than `patience`.
    pub(super) async fn awake(&self, group: GroupId, patience: Duration) -> bool {
        if !self.is_resting(group) {
            return true;
        }
        let mut resting = self.resting.subscribe();
        let awake = resting.wait_for(|resting| !resting.contains(&group));
        clock::timeout(patience, awake).await.is_ok_and(|awake| awake.is_ok())
    }

    /// Names the groups whose copying is to rest; all others go on.
    pub fn rest(&self, groups: BTreeSet<GroupId>) {
        self.resting.send_if_modified(|resting| {
            let changed = *resting != groups;
            *resting = groups;
            changed
        });
    }

    /// Sets how many bytes a second may be sent and received together; `None`: any number.
    pub fn set_rate(&self, rate: Option<u64>) {
        let mut bucket = self.bucket();
        if bucket.rate != rate {
            // A debt at the old rate is none at the new one.
            *bucket = Bucket { rate, paid: bucket.paid.min(Instant::now()) };
        }
    }

    /// Says whether lost replicas are being created anew: copies then do not give way to other work.
    pub fn set_urgent(&self, is_urgent: bool) {
        self.is_urgent.store(is_urgent, Relaxed);
    }

    pub(super) fn is_urgent(&self) -> bool {
        self.is_urgent.load(Relaxed)
    }

    /// The threads that read and write pieces at the moment.
    pub(super) fn thread_kind(&self) -> ThreadKind {
        ThreadKind::bulk_unless(self.is_urgent())
    }

    /// Whether large copies are on their way to a node while lost replicas are created anew.
    pub fn hurries_to(&self, node: NodeId) -> bool {
        self.is_urgent() && self.under_way().values().any(|transfer| transfer.node == node && transfer.of >= SMALL)
    }

    /// Bytes a second that may be sent and received together.
    pub fn rate(&self) -> Option<u64> {
        self.bucket().rate
    }

    /// Bytes of snapshots (sent, received) since the start.
    pub fn bytes(&self) -> (u64, u64) {
        (self.sent.load(Relaxed), self.received.load(Relaxed))
    }

    /// The transfers under way.
    pub fn all(&self) -> Vec<TransferStatus> {
        let status = |((group, replica), transfer): (&(GroupId, ReplicaId), &Arc<Transfer>)| TransferStatus {
            group: *group,
            replica: *replica,
            node: transfer.node,
            bytes: transfer.bytes.load(Relaxed),
            of: transfer.of,
            time: transfer.since.elapsed(),
        };
        self.under_way().iter().map(status).collect()
    }
}

#[cfg(test)]
mod tests;
