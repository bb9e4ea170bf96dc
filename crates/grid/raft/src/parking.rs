//! Parking of idle replicas: their timers are stopped, so they use no CPU time.
//!
//! The node decides when to park a replica; any local operation or Raft message wakes it. Without ticks, a
//! leader sends no heartbeats and a follower never campaigns. Both keep their vote, log and replication state, and
//! still respond to requests.
//!
//! A parked leader's lease expires, so it may not write until a quorum acknowledges it again. Its first operation waits
//! one round trip for that instead of being rejected.

use super::group::Group;
use super::network::kind;
use keystead_base::clock::{self, Instant};
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;
use tokio::sync::watch;

/// A heartbeat that arrives within this time of parking may have been sent before the leader's request to park.
const STALE_HEARTBEAT_WINDOW: Duration = Duration::from_secs(2);

/// A replica's parking state.
#[derive(Debug, Default)]
pub(super) struct ParkState {
    /// Whether the replica is parked; `since` holds the time.
    parked: AtomicBool,
    since: Mutex<Option<Instant>>,
    /// Number of operations so far.
    acts: AtomicU64,
    /// The replica was leader when it woke, and no quorum has acknowledged it since.
    unproven: AtomicBool,
    /// The replica is awake, but the node's tick drives it.
    still: AtomicBool,
    /// Whether the replica's own timer is stopped, for either reason.
    pub(super) is_timer_stopped: watch::Sender<bool>,
}

impl Group {
    /// Whether the replica is parked.
    pub fn is_parked(&self) -> bool {
        self.rest.parked.load(SeqCst)
    }

    /// The replica's operation counter; see [`Group::park`].
    pub fn acts(&self) -> u64 {
        self.rest.acts.load(SeqCst)
    }

    /// Parks the replica unless its operation counter has changed from `acts`. Returns whether it is now parked.
    pub fn park(&self, acts: u64) -> bool {
        *self.rest.since.lock() = Some(Instant::now());
        self.rest.parked.store(true, SeqCst);
        // An operation increments the counter before it checks the parked flag, so one side always sees the other.
        if self.acts() != acts {
            self.wake();
            return false;
        }
        // Under the same lock as in `wake`, so the last caller wins and the ticks agree with the flag.
        let since = self.rest.since.lock();
        if since.is_some() {
            self.rest.is_timer_stopped.send_replace(true);
        }
        since.is_some()
    }

    /// Wakes the replica. Returns whether it was parked.
    pub fn wake(&self) -> bool {
        if !self.is_parked() {
            return false;
        }
        let mut since = self.rest.since.lock();
        if since.take().is_none() {
            return false;
        }
        self.rest.unproven.store(self.leadership().borrow().is_me, SeqCst);
        // No message from the leader was expected while parked.
        self.listen_anew();
        self.rest.parked.store(false, SeqCst);
        self.rest.still.store(false, SeqCst);
        self.rest.is_timer_stopped.send_replace(false);
        true
    }

    /// Stops or starts the timers of a replica that is awake.
    pub(super) fn set_timers_stopped(&self, still: bool) {
        if self.rest.still.load(SeqCst) == still {
            return;
        }
        let since = self.rest.since.lock();
        if since.is_none() {
            self.rest.still.store(still, SeqCst);
            self.rest.is_timer_stopped.send_replace(still);
        }
    }

    /// Wakes the replica after a Raft message, except for a heartbeat that may have been in flight when it was parked:
    /// a leader that is awake will send more.
    pub fn heard(&self, kind: u8) {
        if !self.is_parked() {
            return;
        }
        let late = kind == kind::HEARTBEAT
            && self.rest.since.lock().is_some_and(|since| since.elapsed() < STALE_HEARTBEAT_WINDOW);
        if !late {
            self.wake();
        }
    }

    /// Call before any replicated operation. Wakes the replica and renews a leader's lease if it has expired or is
    /// about to. Without a quorum this times out, and the operation is then rejected.
    pub(super) async fn act(&self) {
        self.rouse();
        if self.rest.unproven.swap(false, SeqCst) || self.lease_is_expiring() {
            let _ = clock::timeout(self.write_lease, self.prove()).await;
        }
    }

    /// Whether openraft is about to reject writes. Under CPU saturation responses are slow, and each rejection would
    /// end the executor's run and repeat all work in flight.
    fn lease_is_expiring(&self) -> bool {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let others = metrics.membership_config.membership().voter_ids().nth(1).is_some();
        others
            && metrics.last_quorum_acked.is_some_and(|acked| acked.into_inner().elapsed() > self.write_lease * 9 / 10)
    }

    /// Wakes the replica before it sends anything: the message wakes the others, which then expect heartbeats.
    pub fn rouse(&self) {
        self.rest.acts.fetch_add(1, SeqCst);
        self.wake();
    }
}
