//! Read leases: for a while after a quorum acknowledges a leader, no other replica can be elected, so reads need no
//! confirmation.
//!
//! The lease is computed from openraft's last quorum acknowledgement and the events that invalidate it. Without a valid
//! lease, the reader confirms leadership (see `confirm`). This module grants no votes and does not affect writes.
//!
//! # Correctness
//! A voter that accepts a leader's append takes part in no election for one lease period (Raft dissertation, 6.4.1 and
//! 4.2.3; see `promise`). So if a quorum acknowledged a message sent at `t`, any later leader needs a vote from that
//! quorum and cannot get it before `t` plus the lease. Reads are served for a shorter time, measured from `t`:
//!
//! - The difference allows for clock drift.
//! - An append may name a shorter promise, so that a failover need not wait as long. The lease is then shorter too.
//! - [`Awake`] detects a clock that stopped during system suspend. A virtual machine paused together with all its
//!   clocks cannot detect this; `limits.read_lease_ms` exists for such deployments.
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
use parking_lot::{Mutex, MutexGuard};
use std::time::Duration;

/// The longest read lease that may rest on a promise.
pub(super) fn lease_for(promise: Duration) -> Duration {
    promise * 4 / 5
}

/// Events that shorten or invalidate a replica's read lease.
#[derive(Debug, Default)]
pub(super) struct Lease(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    /// The last term in which this replica started a leadership transfer.
    handed_over: Option<u64>,
    /// When an append response was last synthesized locally.
    synthesized_at: Option<Instant>,
    /// The promise that appends name now, and the last one that did. A group has only one such length.
    short: Option<Duration>,
    named: Option<(Instant, Duration)>,
    /// When a read last asked for the lease.
    read_at: Option<Instant>,
}

impl Lease {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock()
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

    /// The promise for an append that is about to be sent.
    pub(super) fn name_promise(&self) -> Option<Duration> {
        let mut known = self.known();
        let promise = known.short?;
        known.named = Some((Instant::now(), promise));
        Some(promise)
    }

    /// The heartbeat interval that keeps the lease valid while it is in use.
    pub(super) fn heartbeat(&self, usual: Duration) -> Duration {
        let known = self.known();
        let is_read = known.read_at.is_some_and(|at| at.elapsed() < usual);
        known.short.filter(|_| is_read).map_or(usual, |promise| usual.min(promise / 3))
    }

    /// Whether a quorum-acknowledged message of this term, sent at `sent`, is less than `within` old and still binds
    /// the voters.
    fn holds(&self, term: u64, sent: Instant, awake_since: Instant, within: Duration) -> bool {
        let (mut known, now) = (self.known(), Instant::now());
        known.read_at = Some(now);
        // Each voter of the quorum has acknowledged this message or a later one.
        let named = known.named.filter(|(at, _)| *at >= sent && !planted(Bug::OwnPromise));
        let within = named.map_or(within, |(_, promise)| within.min(lease_for(promise)));
        let within = if planted(Bug::LongLease) { within * 20 } else { within };
        now.saturating_duration_since(sent) < within
            && sent > awake_since
            && known.synthesized_at.is_none_or(|synthesized_at| sent > synthesized_at)
            && known.handed_over != Some(term)
    }
}

impl Group {
    /// Whether this replica asks its followers for a short promise.
    pub fn set_short_promise(&self, is_short: bool) {
        self.lease_state.known().short = is_short.then(|| self.lease * 3 / 10);
    }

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
