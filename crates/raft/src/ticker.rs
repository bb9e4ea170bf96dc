//! Replaces openraft's per-replica timers with one tick per node.
//!
//! Each replica's timer fires 25 times a second, to check for due heartbeats on a leader and for an election timeout on
//! a follower. With hundreds of replicas per process, this dominates CPU time under light load. The shared tick sends
//! the leaders' heartbeats, and enables a follower's own timer once its leader has been silent for half a lease, well
//! before it could campaign.
//!
//! This module never starts an election and ignores parked replicas (see `rest`).

use super::group::Group;
use futures::FutureExt;
use keystead_base::clock::{self, Instant};
use openraft::async_runtime::WatchReceiver;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Tick interval; doubled when idle. The interval plus half a lease must stay below one lease, the earliest time at
/// which a replica campaigns.
pub const TICK_INTERVAL: Duration = Duration::from_millis(50);

/// A leader's heartbeat schedule.
#[derive(Debug, Default)]
pub(super) struct HeartbeatSchedule {
    /// When heartbeats were last due, or entries were sent in their place.
    last: Mutex<Option<Instant>>,
    /// Whether a heartbeat request is waiting for space in the group's queue.
    sending: Arc<AtomicBool>,
}

impl HeartbeatSchedule {
    /// Returns whether heartbeats are due, and if so records them as sent. `reached` returns the send time of the last
    /// message that all other replicas acknowledged, since appends count as heartbeats.
    fn are_due(&self, every: Duration, now: Instant, reached: impl FnOnce() -> Option<Instant>) -> bool {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        // Round by half a tick; otherwise every heartbeat would be a whole tick late.
        let is_recent = |at: &Instant| now.saturating_duration_since(*at) + TICK_INTERVAL / 2 < every;
        let recent = last.filter(is_recent).or_else(|| reached().filter(is_recent));
        *last = recent.or(Some(now));
        recent.is_none()
    }
}

impl Group {
    /// Runs one tick. Call it every [`TICK_INTERVAL`] while the replica is not parked.
    pub fn pulse(&self) {
        if self.has_stopped() {
            return;
        }
        let leadership = self.leadership_now();
        let is_heard = || self.standing().heard.is_some_and(|at| at.elapsed() < self.lease() / 2);
        let follows = !leadership.is_me && leadership.leader.is_some() && is_heard();
        self.set_timers_stopped(leadership.is_me || follows);
        if leadership.is_me && self.beats.are_due(self.heartbeat, Instant::now(), || self.acked_by_all_at()) {
            self.send_heartbeats();
        }
        if leadership.is_me {
            self.repeat_transfer(leadership.term);
        }
    }

    /// In openraft a leadership transfer never expires: the leader stops its writes and heartbeats, and relies on the
    /// followers' election timers. Parked followers have none, so if they miss the request, the group stays leaderless.
    /// Any follower that receives the repeated request wakes, even if the successor is dead.
    fn repeat_transfer(&self, term: u64) {
        let Some((to, ago)) = self.campaign.successor(term) else { return };
        if ago >= self.lease() * 2 && self.campaign.try_start_transfer(term, to) {
            let raft = self.raft().clone();
            // A group that has stopped has nothing to transfer.
            clock::spawn(async move { drop(raft.trigger().transfer_leader(to).await) });
        }
    }

    /// On the leader: a time such that every other replica has acknowledged a message sent then or later.
    fn acked_by_all_at(&self) -> Option<Instant> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let others = metrics.heartbeat.as_ref()?.iter().filter(|(id, _)| **id != self.replica());
        others.map(|(_, sent)| sent.map(|sent| sent.into_inner())).min().flatten()
    }

    /// Re-enables openraft's timers when the shared tick stops.
    pub fn mind_own_timers(&self) {
        self.set_timers_stopped(false);
    }

    /// Never blocks: a group with a full queue must not delay the others.
    fn send_heartbeats(&self) {
        if self.beats.sending.swap(true, SeqCst) {
            return;
        }
        let (raft, sending) = (self.raft().clone(), self.beats.sending.clone());
        let mut send = async move {
            // A stopped group needs no heartbeat.
            drop(raft.trigger().heartbeat().await);
            sending.store(false, SeqCst);
        }
        .boxed();
        // The number of groups may exceed tokio's cooperative budget. A started future must run to completion, because
        // openraft's handle is not cancel-safe while the group stops.
        if tokio::task::unconstrained(&mut send).now_or_never().is_none() {
            clock::spawn(send);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_keep_their_interval_despite_tick_jitter() {
        let (beats, begin) = (HeartbeatSchedule::default(), Instant::now());
        let every = Duration::from_millis(200);
        let at = |ms| begin + Duration::from_millis(ms);
        let due: Vec<u64> = [0, 52, 99, 151, 198, 251, 300, 352, 401, 640, 700].into();
        let due: Vec<u64> = due.into_iter().filter(|ms| beats.are_due(every, at(*ms), || None)).collect();
        assert_eq!(due, [0, 198, 401, 640]);
    }

    #[test]
    fn entries_that_all_have_answered_go_in_place_of_heartbeats() {
        let (beats, begin) = (HeartbeatSchedule::default(), Instant::now());
        let at = |ms| begin + Duration::from_millis(ms);
        let reached = |now| [90, 260, 400].into_iter().rfind(|sent| *sent < now).map(at);
        let are_due = |ms: &u64| beats.are_due(Duration::from_millis(200), at(*ms), || reached(*ms));
        assert_eq!((0..900).step_by(50).filter(are_due).collect::<Vec<_>>(), [0, 600, 800]);
    }
}
