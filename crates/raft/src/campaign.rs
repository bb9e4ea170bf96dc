//! Election state of one replica: last contact with the leader, and the reason for campaigning.
//!
//! Incoming Raft messages and failure hints from the node can start a pre-vote round, which has no effect while the
//! voters' leases are valid. Won elections are counted and logged with their reason. No lease is ever overridden.

use super::group::{Group, Leadership};
use super::network::{self, IncomingSnapshots, kind};
use bytes::Bytes;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// After granting a vote, a replica waits this long for that election before it campaigns.
pub const ELECTION: Duration = Duration::from_millis(200);

/// Why a replica campaigned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reason {
    /// The election timeout expired.
    #[default]
    Timeout,
    /// A connection to the leader's peer was closed.
    Connection,
    /// The leader's peer was silent for all groups, or on a connection.
    Silence,
    /// Gossip reports the leader's peer as dead.
    Gossip,
    /// Another candidate lacks entries that this replica has.
    Lagging,
    /// The leader transferred leadership.
    HandOver,
}

impl Reason {
    /// A description for the log.
    pub fn text(self) -> &'static str {
        match self {
            Reason::Timeout => "the election timeout expired",
            Reason::Connection => "the connection to the leader's peer broke",
            Reason::Silence => "the leader's peer was silent",
            Reason::Gossip => "gossip reports the leader's peer as dead",
            Reason::Lagging => "another candidate lacks entries that this replica has",
            Reason::HandOver => "the leader transferred leadership",
        }
    }
}

/// Election counters, summed over a node's groups.
#[derive(Debug, Default)]
pub struct ElectionStats {
    /// Elections won here that a failure hint triggered.
    pub by_hint: AtomicU64,
    /// Elections won here that a timeout triggered.
    pub by_timeout: AtomicU64,
    /// Elections won here after a leadership transfer.
    pub by_hand_over: AtomicU64,
    /// Leader changes that local replicas observed, including their own elections.
    pub leader_changes: AtomicU64,
}

/// When a replica last had contact with its leader and last granted a vote.
#[derive(Clone, Copy, Debug, Default)]
pub struct LeaderContact {
    /// Start of the leader's silence: the last contact, or the last reset of the timer. `None` if there was never a
    /// leader.
    pub heard: Option<Instant>,
    /// When the last message from the leader arrived.
    pub spoke: Option<Instant>,
    /// When a vote was granted, if no leader has been seen since.
    pub voted: Option<Instant>,
}

#[derive(Debug, Default)]
struct Known {
    contact: LeaderContact,
    /// The reason for the current campaign, if it was triggered explicitly.
    reason: Option<Reason>,
    /// The term in which this leader last handed over, when, and to whom.
    handed_over: Option<(u64, Instant, ReplicaId)>,
}

/// The election state of one replica.
#[derive(Debug, Default)]
pub(super) struct Campaign {
    known: Mutex<Known>,
    stats: Arc<ElectionStats>,
}

impl Campaign {
    pub(super) fn new(stats: Arc<ElectionStats>) -> Arc<Self> {
        Arc::new(Campaign { known: Mutex::default(), stats })
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set_reason(&self, reason: Reason) {
        self.known().reason = Some(reason);
    }

    /// Returns whether a leadership transfer may start now, and if so records it. A second successor named during the
    /// first one's election would compete with it, and the group would be unavailable until one of them won.
    pub(super) fn try_start_transfer(&self, term: u64, to: ReplicaId) -> bool {
        let mut known = self.known();
        let in_progress = known.handed_over.is_some_and(|(then, at, _)| then == term && at.elapsed() < ELECTION);
        if !in_progress {
            known.handed_over = Some((term, Instant::now(), to));
        }
        !in_progress
    }

    /// The successor that was named in this term, and how long ago.
    pub(super) fn successor(&self, term: u64) -> Option<(ReplicaId, Duration)> {
        self.known().handed_over.filter(|(then, ..)| *then == term).map(|(_, at, to)| (to, at.elapsed()))
    }

    /// Records a leader change.
    pub(super) fn led(&self, group: GroupId, before: Leadership, now: Leadership) {
        if before == now {
            return;
        }
        let mut known = self.known();
        let Some((_, node)) = now.leader else {
            known.contact.voted = Some(Instant::now());
            return;
        };
        let silence = known.contact.heard.map(|at| at.elapsed().as_millis() as u64);
        let reason = known.reason.take().unwrap_or_default();
        let now_heard = Some(Instant::now());
        known.contact = LeaderContact { heard: now_heard, spoke: now_heard, voted: None };
        drop(known);
        self.stats.leader_changes.fetch_add(1, Relaxed);
        if !now.is_me {
            return tracing::debug!(%group, term = now.term, leader = %node, "another replica leads");
        }
        let count = match reason {
            Reason::Timeout => &self.stats.by_timeout,
            Reason::HandOver => &self.stats.by_hand_over,
            _ => &self.stats.by_hint,
        };
        count.fetch_add(1, Relaxed);
        let why = if now.term <= 1 { "the group was formed" } else { reason.text() };
        tracing::info!(%group, term = now.term, silence_ms = silence, why, "this peer leads");
    }
}

impl Group {
    /// Handles a Raft message from another node.
    ///
    /// # Errors
    /// See [`network::dispatch`].
    pub async fn receive(
        &self,
        from: NodeId,
        receptions: &IncomingSnapshots,
        asked: u8,
        payload: Bytes,
    ) -> Result<Bytes> {
        match asked {
            kind::HEARTBEAT | kind::APPEND | kind::SNAPSHOT_CHUNK | kind::SNAPSHOT_END => self.hear(from),
            kind::TRANSFER => self.campaign.set_reason(Reason::HandOver),
            kind::VOTE | kind::PRE_VOTE
                if self.lease_state.is_voting_blocked() && !network::is_leadership_transfer(payload.clone()) =>
            {
                return Err(network::silent());
            }
            _ => {}
        }
        let answer = network::dispatch(self.raft(), receptions, self.id(), asked, payload.clone()).await?;
        if asked == kind::VOTE {
            return self.with_durable_log_end(answer).await;
        }
        if asked == kind::PRE_VOTE && network::lacks_entries(payload, answer.clone()) && self.status().voters.len() <= 3
        {
            // The candidate cannot win, so campaign immediately if this replica's lease has expired too. With three
            // voters, only one other replica can do the same.
            self.stand(Reason::Lagging).await?;
        }
        if matches!(asked, kind::HEARTBEAT | kind::APPEND) && self.machine.is_followed() {
            return Ok(network::followed(answer));
        }
        Ok(answer)
    }

    /// A winning candidate trusts the last log id in a vote response, so that entry must be durable.
    async fn with_durable_log_end(&self, answer: Bytes) -> Result<Bytes> {
        if self.has_refused_entries() {
            return Err(Error::new(Code::DiskFull, "the disk is full; the log may be shorter than it was"));
        }
        // openraft counts a snapshot's last entry as soon as installation starts, but a crash would undo that.
        match network::end_of_voter(&answer) {
            Some(end) if !self.has_entry(&end).await => network::without_end(answer),
            _ => Ok(answer),
        }
    }

    fn hear(&self, from: NodeId) {
        // A deposed leader may still send messages.
        if self.leadership_now().leader.is_some_and(|(_, leader)| leader == from) {
            let (now, mut known) = (Some(Instant::now()), self.campaign.known());
            (known.contact.heard, known.contact.spoke) = (now, now);
        }
    }

    /// Restarts the leader-silence timer, after a period in which no message was expected.
    pub fn listen_anew(&self) {
        self.campaign.known().contact.heard = Some(Instant::now());
    }

    /// The times of the last leader contact and the last granted vote.
    pub fn standing(&self) -> LeaderContact {
        self.campaign.known().contact
    }

    /// How long a voter rejects other candidates after a message from its leader.
    pub fn lease(&self) -> Duration {
        self.lease
    }

    /// Runs a pre-vote round and starts an election if a quorum agrees. Does nothing on the leader, or while this
    /// replica's lease is valid.
    ///
    /// # Errors
    /// When the group has stopped.
    pub async fn stand(&self, reason: Reason) -> Result<()> {
        // Do not disrupt an election in progress.
        let votes = self.standing().voted.is_some_and(|at| at.elapsed() < ELECTION);
        if self.leadership_now().is_me || votes {
            return Ok(());
        }
        self.wake();
        self.campaign.set_reason(reason);
        let asked = self.raft().trigger().elect(true).await;
        asked.map_err(|error| Error::new(Code::ShuttingDown, format!("group {} has stopped: {error}", self.id())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_leader_names_one_successor_at_a_time() {
        let campaign = Campaign::new(Arc::default());
        assert!(campaign.try_start_transfer(3, 2));
        assert!(!campaign.try_start_transfer(3, 2), "the first one is being elected");
        assert!(campaign.try_start_transfer(5, 2), "no transfer yet in the new term");
        tokio::time::advance(ELECTION).await;
        assert!(campaign.try_start_transfer(5, 2), "the successor was not elected");
    }
}
