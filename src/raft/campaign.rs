//! Elections as one replica sees them: when it last heard of its leader, why it stands for election,
//! and how it came to lead.
//!
//! In: Raft's messages as they arrive, and hints from the node. Out: a round of pre-votes, which
//! changes nothing where voters still hold for the leader; and counts and log lines with the reason.
//! Never overrides a lease, neither its own nor another voter's.

use super::group::{Group, Leadership};
use super::network::{self, Receptions, kind};
use crate::clock::Instant;
use crate::error::{Code, Error, Result};
use crate::types::{GroupId, NodeId, ReplicaId};
use bytes::Bytes;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How long an election that this replica has voted in may take before it stands itself.
pub const ELECTION: Duration = Duration::from_millis(200);

/// Why a replica stood for election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reason {
    /// Its leader was silent for the whole time that Raft gives it.
    #[default]
    Timeout,
    /// The leader's peer ended a connection.
    Connection,
    /// The leader's peer was silent for all groups, or on a connection.
    Silence,
    /// Gossip holds the leader's peer for dead.
    Gossip,
    /// Another candidate lacks entries that this replica has.
    Lagging,
    /// The leader handed over.
    HandOver,
}

impl Reason {
    /// In words, for the log.
    pub fn text(self) -> &'static str {
        match self {
            Reason::Timeout => "no leader was heard of for the election time",
            Reason::Connection => "the connection to the leader's peer broke",
            Reason::Silence => "the leader's peer was silent",
            Reason::Gossip => "gossip holds the leader's peer for dead",
            Reason::Lagging => "another candidate lacks entries that this replica has",
            Reason::HandOver => "the leader handed over",
        }
    }
}

/// Counts of a node's groups together.
#[derive(Debug, Default)]
pub struct ElectionStats {
    /// Elections won here that a hint began.
    pub by_hint: AtomicU64,
    /// Elections won here that a time-out began.
    pub by_timeout: AtomicU64,
    /// Elections won here because the leader handed over.
    pub by_hand_over: AtomicU64,
    /// Leaders of another term that replicas here learnt of, themselves included.
    pub leader_changes: AtomicU64,
}

/// When a replica last heard of its leader, and when it last gave a vote.
#[derive(Clone, Copy, Debug, Default)]
pub struct Standing {
    /// Since when the leader is silent: when it was last heard of, or this replica began to listen anew; `None` if there
    /// never was one.
    pub heard: Option<Instant>,
    /// When the leader last said anything itself.
    pub spoke: Option<Instant>,
    /// When a vote was given to a candidate, if nobody is known to lead since.
    pub voted: Option<Instant>,
}

#[derive(Debug, Default)]
struct Known {
    standing: Standing,
    /// Why this replica stands, if it was asked to.
    reason: Option<Reason>,
    /// The term in which this leader last handed over, when, and to whom.
    handed_over: Option<(u64, Instant, ReplicaId)>,
}

/// What one replica knows of elections in its group.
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

    fn stands(&self, reason: Reason) {
        self.known().reason = Some(reason);
    }

    /// Whether a leader may hand over now, which counts as done then. Another successor, named while the first
    /// one's election is under way, would stand against it, and nobody would serve until one of them has won.
    pub(super) fn may_hand_over(&self, term: u64, to: ReplicaId) -> bool {
        let mut known = self.known();
        let under_way = known.handed_over.is_some_and(|(then, at, _)| then == term && at.elapsed() < ELECTION);
        if !under_way {
            known.handed_over = Some((term, Instant::now(), to));
        }
        !under_way
    }

    /// The successor that was named in this term, and how long ago.
    pub(super) fn successor(&self, term: u64) -> Option<(ReplicaId, Duration)> {
        self.known().handed_over.filter(|(then, ..)| *then == term).map(|(_, at, to)| (to, at.elapsed()))
    }

    /// Notes who leads, when that has changed.
    pub(super) fn led(&self, group: GroupId, before: Leadership, now: Leadership) {
        if before == now {
            return;
        }
        let mut known = self.known();
        let Some((_, node)) = now.leader else {
            known.standing.voted = Some(Instant::now());
            return;
        };
        let silence = known.standing.heard.map(|at| at.elapsed().as_millis() as u64);
        let reason = known.reason.take().unwrap_or_default();
        let now_heard = Some(Instant::now());
        known.standing = Standing { heard: now_heard, spoke: now_heard, voted: None };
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
    /// Answers a message of Raft's that a node has sent.
    ///
    /// # Errors
    /// As [`network::dispatch`].
    pub async fn receive(&self, from: NodeId, receptions: &Receptions, asked: u8, payload: Bytes) -> Result<Bytes> {
        match asked {
            kind::HEARTBEAT | kind::APPEND | kind::SNAPSHOT_CHUNK | kind::SNAPSHOT_END => self.hear(from),
            kind::TRANSFER => self.campaign.stands(Reason::HandOver),
            kind::VOTE | kind::PRE_VOTE if self.promises.is_silent() && !network::is_handed_over(payload.clone()) => {
                return Err(network::silent());
            }
            _ => {}
        }
        let answer = network::dispatch(self.raft(), receptions, self.id(), asked, payload.clone()).await?;
        if asked == kind::VOTE {
            return self.vouched(answer).await;
        }
        if asked == kind::PRE_VOTE && network::lacks_entries(payload, answer.clone()) && self.status().voters.len() <= 3
        {
            // Who asked cannot win. If this replica's own lease has ended as well, it need not wait for its turn:
            // among three voters only one other can think the same.
            self.stand(Reason::Lagging).await?;
        }
        if matches!(asked, kind::HEARTBEAT | kind::APPEND) && self.machine.is_followed() {
            return Ok(network::followed(answer));
        }
        Ok(answer)
    }

    /// A candidate that wins takes a voter's word for where its log ends, so it must be there to stay.
    async fn vouched(&self, answer: Bytes) -> Result<Bytes> {
        if self.has_refused_entries() {
            return Err(Error::new(Code::DiskFull, "the disk is full; the log may be shorter than it was"));
        }
        // openraft counts a snapshot's last entry as soon as it begins to install it. A crash would undo that.
        match network::end_of_voter(&answer) {
            Some(end) if !self.has_entry(&end).await => network::without_end(answer),
            _ => Ok(answer),
        }
    }

    fn hear(&self, from: NodeId) {
        // A leader that was deposed may still talk.
        if self.leadership_now().leader.is_some_and(|(_, leader)| leader == from) {
            let (now, mut known) = (Some(Instant::now()), self.campaign.known());
            (known.standing.heard, known.standing.spoke) = (now, now);
        }
    }

    /// The leader's silence counts from now on: it was not to be heard of before.
    pub fn listen_anew(&self) {
        self.campaign.known().standing.heard = Some(Instant::now());
    }

    /// When the leader was last heard of, and a vote given.
    pub fn standing(&self) -> Standing {
        self.campaign.known().standing
    }

    /// For how long a voter holds for a leader after it has heard of it.
    pub fn lease(&self) -> Duration {
        self.lease
    }

    /// Asks the voters whether they would vote for this replica, and stands for election if a majority
    /// would. Does nothing at the leader, and while this replica's own lease has not ended.
    ///
    /// # Errors
    /// When the group has stopped.
    pub async fn stand(&self, reason: Reason) -> Result<()> {
        // An election that is under way is not disturbed by another.
        let votes = self.standing().voted.is_some_and(|at| at.elapsed() < ELECTION);
        if self.leadership_now().is_me || votes {
            return Ok(());
        }
        self.wake();
        self.campaign.stands(reason);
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
        assert!(campaign.may_hand_over(3, 2));
        assert!(!campaign.may_hand_over(3, 2), "the first one is being elected");
        assert!(campaign.may_hand_over(5, 2), "it leads again, and has handed over nothing yet");
        tokio::time::advance(ELECTION).await;
        assert!(campaign.may_hand_over(5, 2), "the successor was not elected");
    }
}
