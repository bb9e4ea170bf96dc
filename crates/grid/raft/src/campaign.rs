//! Election state of one replica: last contact with the leader, and the reason for campaigning.
//!
//! Incoming Raft messages and failure hints from the node can start a pre-vote round, which has no effect while the
//! voters' promises last. Won elections are counted and logged with their reason.

use super::group::{Group, Leadership};
use super::network::{self, IncomingSnapshots, kind};
use super::rpc_codec;
use bytes::Bytes;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use keystead_base::flow::Backoff;
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use keystead_net::peer::RoundTrips;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// After granting a vote, a replica waits this long and two round trips for that election before it campaigns.
pub const ELECTION: Duration = Duration::from_millis(200);
/// How often the election timeout doubles while elections have no winner, as when votes take long to save.
const MAX_DOUBLINGS: u32 = 3;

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
    handed_over: Option<Transfer>,
    /// Whether the node has a hint that the leader has failed.
    is_leader_suspected: bool,
    /// The intervals between the leader's messages. Each waits for the answer to the one before it.
    gaps: RoundTrips,
    /// When the election timeout last started a campaign, and how many it has started.
    timed_out: Option<(Instant, u64)>,
    /// The terms that have begun since there was a leader.
    leaderless_terms: u32,
}

/// A leader's last request for a leadership transfer.
#[derive(Clone, Copy, Debug)]
struct Transfer {
    term: u64,
    to: ReplicaId,
    at: Instant,
    /// When that successor was first named.
    since: Instant,
}

/// The election state of one replica.
#[derive(Debug, Default)]
pub(super) struct Campaign {
    known: Mutex<Known>,
    stats: Arc<ElectionStats>,
    started: Option<Instant>,
}

impl Campaign {
    pub(super) fn new(stats: Arc<ElectionStats>) -> Arc<Self> {
        Arc::new(Campaign { known: Mutex::default(), stats, started: Some(Instant::now()) })
    }

    fn set_reason(&self, reason: Reason) {
        self.known.lock().reason = Some(reason);
    }

    /// Returns whether a leadership transfer may start now, and if so records it. A second successor named during the
    /// first one's election would compete with it, and the group would be unavailable until one of them won.
    pub(super) fn try_start_transfer(&self, term: u64, to: ReplicaId) -> bool {
        let mut known = self.known.lock();
        let (last, at) = (known.handed_over.filter(|last| last.term == term), Instant::now());
        let in_progress = last.is_some_and(|last| last.at.elapsed() < ELECTION);
        if !in_progress {
            let since = last.filter(|last| last.to == to).map_or(at, |last| last.since);
            known.handed_over = Some(Transfer { term, to, at, since });
        }
        !in_progress
    }

    /// Records a transfer in place of one that has failed.
    pub(super) fn replace_successor(&self, term: u64, to: ReplicaId) {
        let at = Instant::now();
        self.known.lock().handed_over = Some(Transfer { term, to, at, since: at });
    }

    /// The successor that was named in this term, and how long ago.
    pub(super) fn successor(&self, term: u64) -> Option<(ReplicaId, Duration)> {
        self.known.lock().handed_over.filter(|last| last.term == term).map(|last| (last.to, last.since.elapsed()))
    }

    /// Records a leader change.
    pub(super) fn led(&self, group: GroupId, before: Leadership, now: Leadership) {
        if before == now {
            return;
        }
        let mut known = self.known.lock();
        let Some((_, node)) = now.leader else {
            known.contact.voted = Some(Instant::now());
            // The first term often begins before the other replicas exist, so it is no sign of slow elections.
            known.leaderless_terms += u32::from(now.term > 1);
            return;
        };
        let silence = known.contact.heard.map(|at| at.elapsed().as_millis() as u64);
        let reason = known.reason.take().unwrap_or_default();
        let now_heard = Some(Instant::now());
        known.contact = LeaderContact { heard: now_heard, spoke: now_heard, voted: None };
        (known.leaderless_terms, known.is_leader_suspected) = (0, false);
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
        let (promise, mut admitted) = (self.network.promise(), None);
        match asked {
            kind::HEARTBEAT | kind::APPEND | kind::SNAPSHOT_CHUNK | kind::SNAPSHOT_END => {
                let is_append = matches!(asked, kind::HEARTBEAT | kind::APPEND);
                let named = if is_append { rpc_codec::promise_of_append(payload.clone())? } else { None };
                // openraft rejects a deposed leader, which must not hold up an election.
                let term = network::term_of_leader(asked, payload.clone())?;
                if self.saved_vote().is_none_or(|saved| saved.leader_id.term <= term) {
                    promise.give(term, named.unwrap_or(self.lease))?;
                }
                self.hear(from);
            }
            kind::TRANSFER => self.campaign.set_reason(Reason::HandOver),
            kind::VOTE | kind::PRE_VOTE if !network::is_leadership_transfer(payload.clone()) => {
                if asked == kind::PRE_VOTE && self.trusts_leader() {
                    return Err(Error::new(Code::NotReady, "the replica has heard from its leader lately"));
                }
                admitted = Some(promise.admit_vote(network::term_of_candidate(payload.clone())?)?);
                self.end_openraft_lease().await;
            }
            _ => {}
        }
        let answer = network::dispatch(self.raft(), receptions, self.id(), asked, payload.clone()).await?;
        drop(admitted);
        if asked == kind::VOTE {
            return self.with_durable_log_end(answer).await;
        }
        if asked == kind::SNAPSHOT_CHUNK
            && rpc_codec::decode_part(payload.clone())?.1.sequence == 0
            && let Some(least_rows) = self.machine.takes_files_from()
        {
            return rpc_codec::asking_for_files(answer, least_rows);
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
            let (now, mut known) = (Instant::now(), self.campaign.known.lock());
            if let Some(before) = known.contact.heard.filter(|_| !self.is_parked()) {
                known.gaps.record(now.saturating_duration_since(before), now);
            }
            (known.contact.heard, known.contact.spoke) = (Some(now), Some(now));
        }
    }

    /// How long the leader may be silent before that is suspicious: a lease, or twice the longest recent silence.
    pub fn patience(&self) -> Duration {
        self.lease.max(self.campaign.known.lock().gaps.worst(Instant::now()) * 2)
    }

    /// The longest usual round trip to another voter.
    pub fn round_trip(&self) -> Duration {
        let metrics = self.raft().server_metrics();
        let members = metrics.borrow_watched().membership_config.clone();
        let voters = members.voter_ids().filter_map(|id| members.membership().get_node(&id));
        voters.map(|voter| self.network.round_trip(voter.node)).max().unwrap_or_default()
    }

    /// Tells the replica whether its leader's node appears to have failed.
    pub fn set_leader_suspected(&self, is_suspected: bool) {
        self.campaign.known.lock().is_leader_suspected = is_suspected;
    }

    /// A short promise can end between two heartbeats. One replica that is cut off must not depose the leader then.
    pub(super) fn trusts_leader(&self) -> bool {
        let follows = self.leadership_now().leader.is_some_and(|(leader, _)| leader != self.replica());
        let (trust, known) = (self.lease + self.round_trip() * 2, self.campaign.known.lock());
        follows && !known.is_leader_suspected && known.contact.spoke.is_some_and(|at| at.elapsed() < trust)
    }

    /// Whether an election is still far off.
    pub(super) fn is_leader_heard(&self) -> bool {
        self.leadership_now().leader.is_some() && self.standing().heard.is_some_and(|at| at.elapsed() < self.lease)
    }

    /// Whether the election timeout has expired. If so, it starts again.
    pub(super) fn is_election_due(&self) -> bool {
        let leadership = self.leadership_now();
        if leadership.is_me || self.is_parked() || self.is_leader_heard() {
            return false;
        }
        let (patience, round_trip, is_alone) = (self.patience(), self.round_trip(), self.is_only_voter());
        let mut known = self.campaign.known.lock();
        let (last, count) = known.timed_out.map_or((None, 0), |(at, count)| (Some(at), count));
        let LeaderContact { heard, voted, .. } = known.contact;
        let heard = heard.filter(|_| leadership.leader.is_some()).map(|at| at + patience);
        // Differs between replicas and between attempts, like a random timeout.
        let share = (self.replica().wrapping_mul(37) + count * 61 + leadership.term * 29) % 100;
        let timeout = self.election.0 + (self.election.1 - self.election.0) * share as u32 / 100 + round_trip * 2;
        let timeout = Backoff::doubling(timeout, MAX_DOUBLINGS).delay(known.leaderless_terms.saturating_sub(1));
        let since = self.campaign.started.max(last).max(voted).max(heard);
        let is_due = (is_alone && count == 0) || since.is_some_and(|since| Instant::now() >= since + timeout);
        if is_due {
            known.timed_out = Some((Instant::now(), count + 1));
        }
        is_due
    }

    fn is_only_voter(&self) -> bool {
        self.raft().server_metrics().borrow_watched().membership_config.voter_ids().eq([self.replica()])
    }

    /// Restarts the leader-silence timer, after a period in which no message was expected.
    pub fn listen_anew(&self) {
        self.campaign.known.lock().contact.heard = Some(Instant::now());
    }

    /// The times of the last leader contact and the last granted vote.
    pub fn standing(&self) -> LeaderContact {
        self.campaign.known.lock().contact
    }

    /// When the replica may take part in an election again, if it has ever been bound.
    pub fn promised_until(&self) -> Option<Instant> {
        self.network.promise().until()
    }

    /// How long a voter rejects other candidates after a message from its leader that names no shorter time.
    pub fn lease(&self) -> Duration {
        self.lease
    }

    /// Runs a pre-vote round and starts an election if a quorum agrees. Does nothing on the leader, or while this
    /// replica's promise lasts.
    ///
    /// # Errors
    /// When the group has stopped.
    pub async fn stand(&self, reason: Reason) -> Result<()> {
        // Do not disrupt an election in progress.
        let votes = self.standing().voted.is_some_and(|at| at.elapsed() < ELECTION + self.round_trip() * 2);
        let is_alone = self.is_only_voter();
        if self.leadership_now().is_me || (votes && !is_alone) {
            return Ok(());
        }
        self.wake();
        // The only voter requests no votes, so nothing checks it later, and the next append could make this replica
        // one. A promise to itself binds it to nothing.
        let vote = self.saved_vote().map(|vote| vote.leader_id);
        let is_bound = !is_alone || vote.is_some_and(|vote| vote.voted_for != self.replica());
        let admitted = is_bound.then(|| self.network.promise().admit_campaign(vote.map_or(0, |vote| vote.term) + 1));
        let Ok(_admitted) = admitted.transpose() else { return Ok(()) };
        self.campaign.set_reason(reason);
        self.end_openraft_lease().await;
        let asked = self.raft().trigger().elect(true).await;
        asked.map_err(|error| Error::new(Code::ShuttingDown, format!("group {} has stopped: {error}", self.id())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_leader_is_not_suspected() {
        let campaign = Campaign::new(Arc::default());
        campaign.known.lock().is_leader_suspected = true;
        campaign.led(
            GroupId(1),
            Leadership::default(),
            Leadership { term: 2, leader: Some((1, NodeId(1))), is_me: true },
        );
        assert!(!campaign.known.lock().is_leader_suspected);
    }

    #[test]
    fn the_first_term_does_not_count_towards_the_backoff() {
        let campaign = Campaign::new(Arc::default());
        let leaderless = |term| Leadership { term, ..Leadership::default() };
        let counts = [1, 2, 3].map(|term| {
            campaign.led(GroupId(1), leaderless(term - 1), leaderless(term));
            campaign.known.lock().leaderless_terms
        });
        assert_eq!(counts, [0, 1, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_names_one_successor_at_a_time() {
        let campaign = Campaign::new(Arc::default());
        assert!(campaign.try_start_transfer(3, 2));
        assert!(!campaign.try_start_transfer(3, 2), "the first one is being elected");
        assert!(campaign.try_start_transfer(5, 2), "no transfer yet in the new term");
        tokio::time::advance(ELECTION).await;
        assert!(campaign.try_start_transfer(5, 2), "the successor was not elected");
        assert_eq!(campaign.successor(5), Some((2, ELECTION)), "a repetition must not hide that");
    }
}
