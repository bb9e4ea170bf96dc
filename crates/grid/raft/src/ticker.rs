//! Sends a leader's heartbeats and starts an election when a follower's timeout expires, in place of openraft's timers,
//! which cannot adapt.
//!
//! A node drives all its replicas from one tick, because a timer for each of hundreds dominates CPU time under light
//! load. A replica that no node drives runs a timer of its own. Parked replicas get no ticks.

use super::campaign::Reason;
use super::group::Group;
use futures::FutureExt;
use keystead_base::clock::{self, Instant};
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Tick interval; doubled when idle.
pub const TICK_INTERVAL: Duration = Duration::from_millis(50);

/// How long a leader that has removed itself has for its transfer.
const STEP_DOWN_AFTER: Duration = Duration::from_millis(350);

/// A leader's heartbeat schedule.
#[derive(Debug, Default)]
pub(super) struct HeartbeatSchedule {
    /// When the leader saw that it is no longer a member. Replica ids are never reused.
    removed_at: OnceLock<Instant>,
    /// When heartbeats were last due, or entries were sent in their place.
    last: Mutex<Option<Instant>>,
    /// Whether a heartbeat request is waiting for space in the group's queue.
    sending: Arc<AtomicBool>,
}

impl HeartbeatSchedule {
    /// Returns whether heartbeats are due, and if so records them as sent. `reached` returns the send time of the last
    /// message that all other replicas acknowledged, since appends count as heartbeats.
    fn are_due(&self, every: Duration, now: Instant, reached: impl FnOnce() -> Option<Instant>) -> bool {
        let mut last = self.last.lock();
        // Round by half a tick; otherwise every heartbeat would be a whole tick late.
        let is_recent = |at: &Instant| now.saturating_duration_since(*at) + (TICK_INTERVAL / 2).min(every / 8) < every;
        let recent = last.filter(is_recent).or_else(|| reached().filter(is_recent));
        *last = recent.or(Some(now));
        recent.is_none()
    }
}

impl Group {
    /// Runs one tick. Call it every [`TICK_INTERVAL`] while the replica is not parked.
    pub fn pulse(&self) {
        // Only the replica's own timer can wait for a campaign to start.
        self.set_timers_stopped(self.leadership_now().is_me || self.is_leader_heard());
        self.beat();
    }

    fn beat(&self) {
        let leadership = self.leadership_now();
        if !leadership.is_me || self.has_stopped() {
            return;
        }
        if self.beats.are_due(self.lease_state.heartbeat(self.heartbeat), Instant::now(), || self.acked_by_all_at()) {
            self.send_heartbeats();
        }
        self.repeat_transfer(leadership.term);
        self.step_down_if_removed();
    }

    /// Starts the timer that runs while no tick drives the replica. It ends with the group.
    pub(super) fn start_own_timer(self: &Arc<Self>) {
        let (group, mut is_stopped) = (Arc::downgrade(self), self.rest.is_timer_stopped.subscribe());
        let interval = TICK_INTERVAL.min(self.heartbeat / 4);
        clock::spawn(async move {
            while is_stopped.wait_for(|is_stopped| !is_stopped).await.is_ok() {
                let Some(group) = group.upgrade().filter(|group| !group.has_stopped()) else { return };
                group.beat();
                let has_stood = group.is_election_due() && group.stand(Reason::Timeout).await.is_ok();
                let raft = has_stood.then(|| group.raft().clone());
                drop(group);
                // Elections that queue up behind a slow write would each begin a term.
                if let Some(raft) = raft {
                    drop(raft.with_raft_state(|_| ()).await);
                }
                clock::sleep(interval).await;
            }
        });
    }

    /// In openraft a leadership transfer never expires: the leader stops its writes and heartbeats, and relies on the
    /// followers' election timers. Parked followers have none, so if they miss the request, the group stays leaderless.
    /// The leader also refuses its vote to others while its write lease lasts. So the request is repeated, each time
    /// with the next voter as the successor.
    fn repeat_transfer(&self, term: u64) {
        let Some((to, ago)) = self.campaign.successor(term) else { return };
        if ago < (self.lease() + self.round_trip()) * 2 {
            return;
        }
        let voters = self.status().voters.into_keys().filter(|id| *id != self.replica());
        let to = voters.min_by_key(|id| (*id <= to, *id)).unwrap_or(to);
        self.campaign.replace_successor(term, to);
        let raft = self.raft().clone();
        // A group that has stopped has nothing to transfer.
        clock::spawn(async move { drop(raft.trigger().transfer_leader(to).await) });
    }

    /// openraft lets a leader that has removed itself transfer, and then wait for a heartbeat's timeout. That is too long
    /// for the requests that it holds.
    fn step_down_if_removed(&self) {
        let metrics = self.raft().server_metrics();
        let metrics = metrics.borrow_watched();
        let members = &metrics.membership_config;
        if members.membership().get_node(&self.replica()).is_some() || metrics.committed_membership_config != *members {
            return;
        }
        let (raft, vote, members) = (self.raft().clone(), metrics.vote, *members.log_id());
        drop(metrics);
        if self.beats.removed_at.get_or_init(Instant::now).elapsed() >= STEP_DOWN_AFTER + self.round_trip() {
            clock::spawn(async move { drop(raft.trigger().refresh_server_state(Some(vote), members).await) });
        }
    }

    /// On the leader: a time such that every other replica has acknowledged a message sent then or later.
    fn acked_by_all_at(&self) -> Option<Instant> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let others = metrics.heartbeat.as_ref()?.iter().filter(|(id, _)| **id != self.replica());
        others.map(|(_, sent)| sent.map(|sent| sent.into_inner())).min().flatten()
    }

    /// Starts the replica's own timer again when the shared tick stops.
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
