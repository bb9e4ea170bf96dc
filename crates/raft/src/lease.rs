//! Read leases: for a while after a quorum acknowledges a leader, no other replica can be elected, so reads need no
//! confirmation.
//!
//! The lease is computed from openraft's last quorum acknowledgement and the events that invalidate it. Without a valid
//! lease, the reader confirms leadership (see `confirm`). This module grants no votes and does not affect writes.
//!
//! # Correctness
//! A voter that accepts a leader's append votes for no other candidate for one lease period (Raft dissertation, 6.4.1
//! and 4.2.3). It campaigns only after a pre-vote round, which it does not start in that period and which an append
//! aborts. So if a quorum acknowledged a message sent at `t`, any later leader needs a vote from that quorum and cannot
//! get it before `t` plus the lease. Reads are served for a shorter time, measured from `t`:
//!
//! - The difference allows for clock drift.
//! - [`Awake`] detects a clock that stopped during system suspend. A virtual machine paused together with all its
//!   clocks cannot detect this; `limits.read_lease_ms` exists for such deployments.
//! - A restarted voter has forgotten when it accepted the last append, so it neither grants nor requests votes for a
//!   full lease period.
//! - A leadership transfer lets the others vote immediately, so the leader has no lease for the remainder of that term.
//! - Append responses synthesized locally (`network::known_ends`) do not extend the lease.
//! - The leader may grant its own vote at any time, so every check reads the saved vote.
//!
//! Quorums of consecutive configurations intersect, as in `confirm`.

use super::group::Group;
use super::types::Vote;
use keystead_base::clock::{Awake, Instant};
use keystead_base::planted::{Bug, planted};
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Events that invalidate a replica's read lease or block its vote.
#[derive(Debug, Default)]
pub(super) struct Lease(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    /// The last term in which this replica started a leadership transfer.
    handed_over: Option<u64>,
    /// When an append response was last synthesized locally.
    synthesized_at: Option<Instant>,
    /// No vote is granted before this time.
    silent_until: Option<Instant>,
}

impl Lease {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a leadership transfer is about to start in this term.
    pub(super) fn record_transfer(&self, term: u64) {
        let mut known = self.known();
        known.handed_over = known.handed_over.max(Some(term));
    }

    /// Records that a response is about to be synthesized.
    pub(super) fn record_synthesized_response(&self) {
        self.known().synthesized_at = Some(Instant::now());
    }

    /// Blocks voting after a restart: the replica may have accepted an append just before it stopped.
    pub(super) fn block_voting(&self, lease: Duration) {
        self.known().silent_until = Some(Instant::now() + lease);
    }

    /// Whether the replica may neither grant nor request votes. Leadership transfers are exempt, because the leader of
    /// the newest term requests them.
    pub(super) fn is_voting_blocked(&self) -> bool {
        if planted(Bug::VoteAtOnce) {
            return false;
        }
        self.known().silent_until.is_some_and(|until| Instant::now() < until)
    }

    /// Whether a quorum-acknowledged message of this term, sent at `sent`, is less than `within` old and still binds
    /// the voters.
    fn holds(&self, term: u64, sent: Instant, awake_since: Instant, within: Duration) -> bool {
        let known = self.known();
        let within = if planted(Bug::LongLease) { within * 20 } else { within };
        sent.elapsed() < within
            && sent > awake_since
            && known.synthesized_at.is_none_or(|synthesized_at| sent > synthesized_at)
            && known.handed_over != Some(term)
    }
}

impl Group {
    /// The current term, if the lease proves that this replica is the leader.
    pub(super) fn leads_by_lease(&self, awake: &Awake) -> Option<u64> {
        // Must come first: the lease is then compared with a time after this call and before everything that follows.
        let awake_since = awake.since()?;
        let metrics = self.raft().metrics();
        let (vote, sent): (Vote, Instant) = {
            let metrics = metrics.borrow_watched();
            let leads = metrics.state == ServerState::Leader && metrics.vote.committed;
            (metrics.vote, metrics.last_quorum_acked.filter(|_| leads)?.into_inner())
        };
        let term = vote.leader_id.term;
        let holds = self.lease_state.holds(term, sent, awake_since, self.read_lease);
        (holds && self.saved_vote() == Some(vote)).then_some(term)
    }
}

#[cfg(test)]
mod tests;
