//! Decides when a replica campaigns to replace a leader whose peer appears to have failed. Pure: no I/O and no clock.
//!
//! The inputs are failure hints about peers, each local replica's last contact with its leader, and the campaign order.
//! The outputs are the replicas that campaign now and the time of the next poll. A hint alone never starts a campaign:
//! the replica's own lease must also have expired, and each voter checks its own lease.

use keystead_base::clock::Instant;
use keystead_base::flow::Backoff;
use keystead_base::types::{GroupId, Incarnation, NodeId};
use keystead_net::peer::FalseAlarms;
use keystead_raft::{ELECTION, Reason};
use std::collections::BTreeMap;
use std::time::Duration;

/// Delay between consecutive replicas in the campaign order. An election takes less than this and two round trips.
const CAMPAIGN_STAGGER: Duration = Duration::from_millis(150);
/// Backoff before a replica campaigns again after voters refused it because their leases had not expired.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(640));
/// Number of retries before the backoff starts to double. The voters' leases expire shortly after this replica's.
const FAST_RETRIES: u32 = 8;
/// Maximum polling interval. No event signals that a group has a new leader, which may then fall silent.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A hint expires after this time; Raft's own timeouts have fired by then.
const HINT_TTL: Duration = Duration::from_secs(3);
/// A poll that is this late means that this process was stalled and could not have received heartbeats.
const STALL_THRESHOLD: Duration = Duration::from_millis(200);
/// Grace period after such a stall for the leaders' messages to arrive; longer than a heartbeat interval.
const STALL_GRACE: Duration = Duration::from_millis(250);
/// A message that arrives this soon after a hint was already in flight, and does not refute the hint.
const IN_FLIGHT_GRACE: Duration = Duration::from_millis(50);

/// A local follower's view of its leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Follower {
    pub(super) group: GroupId,
    /// The leader's node; `None` if a vote has been cast but no leader is elected yet.
    pub(super) leader: Option<NodeId>,
    /// The start of the leader's current silence.
    pub(super) heard: Option<Instant>,
    /// The time of the leader's last actual message. Waking a parked replica restarts `heard`, but not this.
    pub(super) spoke: Option<Instant>,
    /// The duration of the replica's lease for its leader.
    pub(super) lease: Duration,
    /// When its promise ends, which may be earlier than a lease after `heard`.
    pub(super) promised_until: Option<Instant>,
    /// The silence that is normal for this leader; at least `lease`.
    pub(super) patience: Duration,
    /// The longest round trip to another voter.
    pub(super) round_trip: Duration,
    /// The time of its latest vote, if no leader has been elected since.
    pub(super) voted: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct Hint {
    since: Instant,
    reason: Reason,
    /// The node has restarted since the hint, so the hint was correct and stays valid for the groups that it led
    /// before.
    restarted: bool,
}

#[derive(Clone, Copy, Debug)]
struct Orphan {
    /// The failed leader's node.
    failed_leader: NodeId,
    reason: Reason,
    since: Instant,
    /// No voter holds a lease for the leader any longer.
    free: bool,
    times: u32,
    /// Number of elections in which votes were cast but no candidate won.
    lost: u32,
    retry_at: Instant,
}

/// The decisions of one poll.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct PollResult {
    /// The groups whose local replicas must campaign, each with the reason.
    pub(super) campaign: Vec<(GroupId, Reason)>,
    /// Nodes that have fallen silent in all local groups that they lead.
    pub(super) silent: Vec<NodeId>,
    /// The latest time for the next poll.
    pub(super) next: Option<Instant>,
}

impl PollResult {
    fn by(&mut self, at: Instant) {
        self.next = Some(self.next.map_or(at, |next| next.min(at)));
    }
}

/// The failure hints about other nodes, and the groups that have lost their leaders.
#[derive(Debug)]
pub(super) struct FailureDetector {
    hints: BTreeMap<NodeId, Hint>,
    orphans: BTreeMap<GroupId, Orphan>,
    false_alarms: BTreeMap<NodeId, FalseAlarms>,
    /// Each node's incarnation as of the latest connection.
    incarnations: BTreeMap<NodeId, Incarnation>,
    /// Silence is ignored until this time, because this node has just started or was stalled.
    grace_until: Instant,
    /// The scheduled time of the next poll.
    due: Option<Instant>,
}

impl FailureDetector {
    pub(super) fn new(now: Instant) -> Self {
        let (hints, orphans, false_alarms, incarnations) = Default::default();
        FailureDetector { hints, orphans, false_alarms, incarnations, grace_until: now, due: None }
    }

    /// Records a hint that a node has failed.
    pub(super) fn hint(&mut self, node: NodeId, reason: Reason, now: Instant) {
        let hint = self.hints.entry(node).or_insert(Hint { since: now, reason, restarted: false });
        if reason == Reason::Connection {
            hint.reason = reason;
        }
        // A hint about an earlier incarnation says nothing about when the current one failed.
        let is_new_failure = hint.restarted && reason == Reason::Connection;
        if is_new_failure || now >= hint.since + HINT_TTL {
            *hint = Hint { since: now, reason, restarted: false };
        }
    }

    /// Records a new connection to a node. If the node has restarted since the previous one, it has lost all its
    /// leaderships, so the hint about it stays valid.
    pub(super) fn connected(&mut self, node: NodeId, incarnation: Incarnation, now: Instant) {
        if self.incarnations.get(&node).is_none_or(|before| *before == incarnation) {
            self.mark_alive(node, now);
        } else if let Some(hint) = self.hints.get_mut(&node) {
            // There are several connections to each node: the following ones must not refute a hint about the previous
            // incarnation.
            hint.restarted = true;
        }
        self.incarnations.insert(node, incarnation);
    }

    /// Records that a node has responded, which refutes the hint about it.
    fn mark_alive(&mut self, node: NodeId, now: Instant) {
        let Some(hint) = self.hints.get(&node).copied().filter(|hint| !hint.restarted) else { return };
        self.hints.remove(&node);
        // A node that has just started reaches no peer at first; that is not a false alarm.
        if !self.incarnations.contains_key(&node) {
            return;
        }
        if self.false_alarms.entry(node).or_default().was_there(hint.since, now) {
            tracing::debug!(%node, why = hint.reason.text(), "false alarm: the suspected node is alive");
        }
    }

    /// How long a node must be silent before a hint about it takes effect.
    fn timeout(&self, node: NodeId, lease: Duration, patience: Duration, now: Instant) -> Duration {
        patience.max(lease * self.false_alarms.get(&node).map_or(1, |alarms| alarms.factor(now)))
    }

    /// Records that a group has lost its leader and that no voter holds a lease for it, as in a parked group.
    pub(super) fn orphaned(&mut self, group: GroupId, failed_leader: NodeId, reason: Reason, now: Instant) {
        let orphan = Orphan { failed_leader, reason, since: now, free: true, times: 0, lost: 0, retry_at: now };
        self.orphans.entry(group).or_insert(orphan);
    }

    /// Whether the last poll found that the group's leader appears to have failed.
    pub(super) fn is_orphaned(&self, group: GroupId) -> bool {
        self.orphans.contains_key(&group)
    }

    /// Evaluates all local followers. `rank` returns how many replicas of a group campaign before the local one, given
    /// the suspected nodes, or `None` if the local one cannot lead.
    pub(super) fn poll(
        &mut self,
        followers: &[Follower],
        rank: impl Fn(GroupId, &dyn Fn(NodeId) -> bool) -> Option<usize>,
        now: Instant,
    ) -> PollResult {
        if self.due.is_some_and(|due| now >= due + STALL_THRESHOLD) {
            self.grace_until = now + STALL_GRACE;
        }
        let mut poll = PollResult { next: Some(now + MAX_POLL_INTERVAL), ..PollResult::default() };
        self.update_hints(followers, &mut poll, now);
        let mut orphans = BTreeMap::new();
        for follower in followers {
            let Some(mut orphan) = self.orphan(follower, now) else { continue };
            let is_suspected = |node: NodeId| node == orphan.failed_leader || self.hints.contains_key(&node);
            if let Some(rank) = rank(follower.group, &is_suspected) {
                let at = self.campaign_time(follower, &orphan, rank, now).max(orphan.retry_at);
                if at <= now {
                    poll.campaign.push((follower.group, orphan.reason));
                    orphan.retry_at = now + RETRY_BACKOFF.delay(orphan.times.saturating_sub(FAST_RETRIES));
                    orphan.times += 1;
                    orphan.lost += u32::from(follower.voted.is_some());
                }
                poll.by(at.max(orphan.retry_at));
            }
            orphans.insert(follower.group, orphan);
        }
        self.orphans = orphans;
        self.due = poll.next;
        poll
    }

    /// Drops hints that have expired or whose node has sent a message since. Adds a hint for each node that is silent
    /// in all groups that it leads.
    fn update_hints(&mut self, followers: &[Follower], poll: &mut PollResult, now: Instant) {
        let mut leaders: BTreeMap<NodeId, (Instant, _, Option<Instant>)> = BTreeMap::new();
        for follower in followers {
            let (Some(leader), Some(heard)) = (follower.leader, follower.heard) else { continue };
            let waits = (follower.lease, follower.patience);
            let known = leaders.entry(leader).or_insert((heard, waits, None));
            // Use the shortest lease: a node that is silent in all groups is silent in that one too.
            *known = (known.0.max(heard), known.1.min(waits), known.2.max(follower.spoke));
        }
        self.hints.retain(|_, hint| now < hint.since + HINT_TTL);
        self.false_alarms.retain(|_, alarms| alarms.factor(now) > 1);
        for (node, (heard, (lease, patience), spoke)) in leaders {
            if let Some(spoke) = spoke
                && self.hints.get(&node).is_some_and(|hint| spoke > hint.since + IN_FLIGHT_GRACE)
            {
                self.mark_alive(node, spoke);
            }
            let silent = (heard + self.timeout(node, lease, patience, now) + lease / 5).max(self.grace_until);
            if now >= silent {
                if !self.hints.contains_key(&node) {
                    poll.silent.push(node);
                }
                self.hint(node, Reason::Silence, now);
            } else {
                poll.by(silent);
            }
        }
    }

    /// The failover state of a replica whose leader's node is suspected, or was suspected at the last poll if there is
    /// no new leader yet.
    fn orphan(&self, follower: &Follower, now: Instant) -> Option<Orphan> {
        let known = self.orphans.get(&follower.group).copied();
        let recent = known.filter(|orphan| now < orphan.since + HINT_TTL);
        let Some(leader) = follower.leader else { return recent };
        let known = known.filter(|orphan| orphan.failed_leader == leader);
        if let Some(orphan) = recent.filter(|orphan| orphan.free && orphan.failed_leader == leader) {
            return Some(orphan);
        }
        let Hint { reason, since, .. } = *self.hints.get(&leader)?;
        let known = known.map(|orphan| Orphan { reason, ..orphan });
        known.or(Some(Orphan { failed_leader: leader, reason, since, free: false, times: 0, lost: 0, retry_at: now }))
    }

    fn campaign_time(&self, follower: &Follower, orphan: &Orphan, rank: usize, now: Instant) -> Instant {
        let free = match follower.voted {
            // Double the timeout after each failed election, in case elections are slow, for example under load.
            Some(voted) => voted + Backoff::doubling(ELECTION + follower.round_trip * 2, 4).delay(orphan.lost),
            None if orphan.free => orphan.since,
            None => {
                // False alarms come from silence under CPU pressure. They do not extend the timeout for a broken
                // connection, which indicates a process exit.
                let timeout = self.timeout(orphan.failed_leader, follower.lease, follower.patience, now);
                let free = match orphan.reason {
                    Reason::Connection => follower.promised_until,
                    _ => follower.heard.map(|heard| heard + timeout),
                };
                free.map_or(orphan.since, |free| free.max(orphan.since))
            }
        };
        free.max(self.grace_until)
            + (CAMPAIGN_STAGGER + follower.round_trip * 2) * u32::try_from(rank).unwrap_or(u32::MAX).min(16)
    }
}

/// A voter that could take over. Candidates are listed in placement order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Candidate {
    pub(super) node: NodeId,
    /// Its peer is not suspected.
    pub(super) alive: bool,
    /// Its peer is fit to lead and has registered all user code that the group's leader must run.
    pub(super) may_lead: bool,
}

/// How many candidates campaign before a node. Live candidates that may lead go first, then the other live ones, each
/// in order. `None` if the node is not a candidate.
pub(super) fn rank_of(me: NodeId, candidates: &[Candidate]) -> Option<usize> {
    let mut order: Vec<&Candidate> = candidates.iter().filter(|each| each.alive || each.node == me).collect();
    // The sort is stable, which preserves the placement order.
    order.sort_by_key(|each| !each.may_lead);
    order.iter().position(|each| each.node == me)
}

#[cfg(test)]
mod tests;
