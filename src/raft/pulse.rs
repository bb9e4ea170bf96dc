//! openraft's timers, kept still where they have nothing to do.
//!
//! Each replica has a timer that wakes it 25 times a second: at the leader to see whether heartbeats are due, at a
//! follower to see whether the leader has been silent for too long. With hundreds of replicas in a process this is
//! most of what a grid costs under a light load. Here one pulse for all replicas of a node does both: it sends the
//! leaders' heartbeats, and sets a follower's own timer going once it has not heard of its leader for half a lease,
//! long before that could stand for election.
//!
//! In: the pulse, and when the leader was last heard of. Out: heartbeats, and openraft's ticks, off and on. Decides
//! no election. Parked replicas are left alone (see `rest`).

use super::group::Group;
use crate::clock::{self, Instant};
use futures::FutureExt;
use openraft::async_runtime::WatchReceiver;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Between two pulses; twice as much at rest. With half a lease it must stay below a lease: before that nobody stands
/// for election.
pub const PULSE: Duration = Duration::from_millis(50);

/// A leader's heartbeats.
#[derive(Debug, Default)]
pub(super) struct Beats {
    /// When the last ones were due, or entries went in their place.
    last: Mutex<Option<Instant>>,
    /// Some wait for room in the group's queue.
    sending: Arc<AtomicBool>,
}

impl Beats {
    /// Whether the next ones are due; then they count as sent. `reached` tells when that was sent which all others have
    /// answered: entries are as good as heartbeats.
    fn are_due(&self, every: Duration, now: Instant, reached: impl FnOnce() -> Option<Instant>) -> bool {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        // Never later than half a pulse, or each would be late by a whole one.
        let is_recent = |at: &Instant| now.saturating_duration_since(*at) + PULSE / 2 < every;
        let recent = last.filter(is_recent).or_else(|| reached().filter(is_recent));
        *last = recent.or(Some(now));
        recent.is_none()
    }
}

impl Group {
    /// One pulse; to be called every [`PULSE`] while the replica is awake.
    pub fn pulse(&self) {
        if self.has_stopped() {
            return;
        }
        let leadership = self.leadership_now();
        let is_heard = || self.standing().heard.is_some_and(|at| at.elapsed() < self.lease() / 2);
        let follows = !leadership.is_me && leadership.leader.is_some() && is_heard();
        self.keep_still(leadership.is_me || follows);
        if leadership.is_me && self.beats.are_due(self.heartbeat, Instant::now(), || self.reached_all()) {
            self.send_heartbeats();
        }
        if leadership.is_me {
            self.repeat_transfer(leadership.term);
        }
    }

    /// In openraft a leadership transfer never expires: the leader stops its writes and heartbeats, and relies on the
    /// followers' election timers. Parked followers have none, so if they miss the request, nobody leads again. Any
    /// follower that receives the repeated request wakes, even if the successor is dead.
    fn repeat_transfer(&self, term: u64) {
        let Some((to, ago)) = self.campaign.successor(term) else { return };
        if ago >= self.lease() * 2 && self.campaign.may_hand_over(term, to) {
            let raft = self.raft().clone();
            // A group that has stopped has nothing to transfer.
            clock::spawn(async move { drop(raft.trigger().transfer_leader(to).await) });
        }
    }

    /// At the leader: each other replica has answered something that was sent at this time, or later.
    fn reached_all(&self) -> Option<Instant> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let others = metrics.heartbeat.as_ref()?.iter().filter(|(id, _)| **id != self.replica());
        others.map(|(_, sent)| sent.map(|sent| sent.into_inner())).min().flatten()
    }

    /// No more pulses come: openraft's own timers go.
    pub fn mind_own_timers(&self) {
        self.keep_still(false);
    }

    /// Never waits: a group whose queue is full must not hold up the others.
    fn send_heartbeats(&self) {
        if self.beats.sending.swap(true, SeqCst) {
            return;
        }
        let (raft, sending) = (self.raft().clone(), self.beats.sending.clone());
        let mut send = async move {
            // One that has stopped needs none.
            drop(raft.trigger().heartbeat().await);
            sending.store(false, SeqCst);
        }
        .boxed();
        // There may be more groups than tokio lets a task serve in one go. What is begun is brought to its end:
        // openraft's handle does not bear that it is dropped while the group stops.
        if tokio::task::unconstrained(&mut send).now_or_never().is_none() {
            clock::spawn(send);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_keep_their_pace_whatever_the_pulse_is_late_by() {
        let (beats, begin) = (Beats::default(), Instant::now());
        let every = Duration::from_millis(200);
        let at = |ms| begin + Duration::from_millis(ms);
        let due: Vec<u64> = [0, 52, 99, 151, 198, 251, 300, 352, 401, 640, 700].into();
        let due: Vec<u64> = due.into_iter().filter(|ms| beats.are_due(every, at(*ms), || None)).collect();
        assert_eq!(due, [0, 198, 401, 640]);
    }

    #[test]
    fn entries_that_all_have_answered_go_in_place_of_heartbeats() {
        let (beats, begin) = (Beats::default(), Instant::now());
        let at = |ms| begin + Duration::from_millis(ms);
        let reached = |now| [90, 260, 400].into_iter().rfind(|sent| *sent < now).map(at);
        let are_due = |ms: &u64| beats.are_due(Duration::from_millis(200), at(*ms), || reached(*ms));
        assert_eq!((0..900).step_by(50).filter(are_due).collect::<Vec<_>>(), [0, 600, 800]);
    }
}
