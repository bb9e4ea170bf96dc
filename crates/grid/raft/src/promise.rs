//! A voter's promise to its leader, on which read leases rest (see `lease`).
//!
//! openraft has one lease for two purposes: a voter refuses candidates for that long after it hears from its leader,
//! and a leader refuses writes once its last answered message is that old. A slow network needs the second to be long,
//! and a quick failover needs the first to be short. So openraft's lease is long and is switched off on a voter when
//! it is in the way, and this gate keeps the promise instead:
//!
//! - A promise is recorded before the leader's message is passed on.
//! - A bound replica neither answers nor sends requests for votes. It has voted for itself by the time it sends them,
//!   so it acknowledges no append after that check.
//! - While a request for a vote is on its way to openraft, no append of an earlier term may overtake it.
//! - A restarted replica has forgotten its last promise, and counts as having just given one.
//!
//! Leadership transfers are exempt, because the leader has given up its lease.

use super::group::Group;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::{Bug, planted};
use openraft::raft::TransferLeaderRequest;
use parking_lot::Mutex;
use std::time::Duration;

/// What binds one replica.
#[derive(Debug, Default)]
pub(super) struct Promise(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    until: Option<Instant>,
    /// The terms of the requests for a vote that have passed the gate and have no answer yet.
    votes: Vec<u64>,
}

impl Known {
    fn check_free(&self) -> Result<()> {
        match self.until.is_some_and(|until| Instant::now() < until) {
            true => Err(Error::new(Code::NotReady, "the replica has heard from a leader lately, or has just started")),
            false => Ok(()),
        }
    }
}

/// Keeps appends of earlier terms out until it is dropped.
pub(super) struct AdmittedVote<'a>(&'a Promise, u64);

impl Drop for AdmittedVote<'_> {
    fn drop(&mut self) {
        let mut known = self.0.0.lock();
        if let Some(at) = known.votes.iter().position(|term| *term == self.1) {
            known.votes.swap_remove(at);
        }
    }
}

impl Promise {
    /// Promises the leader of `term` to take part in no election for a while.
    ///
    /// # Errors
    /// `NotReady` while a vote for a later term may be granted.
    pub(super) fn give(&self, term: u64, lasts: Duration) -> Result<()> {
        let mut known = self.0.lock();
        if known.votes.iter().any(|later| *later > term) {
            return Err(Error::new(Code::NotReady, "the replica is deciding on a candidate of a later term"));
        }
        known.until = known.until.max(Some(Instant::now() + lasts));
        Ok(())
    }

    pub(super) fn until(&self) -> Option<Instant> {
        self.0.lock().until
    }

    /// Admits a request for a vote or pre-vote in `term`.
    ///
    /// # Errors
    /// `NotReady` while a promise lasts.
    pub(super) fn admit_vote(&self, term: u64) -> Result<AdmittedVote<'_>> {
        self.admit(term, Bug::VoteEarly)
    }

    /// Admits this replica's own campaign for `term`.
    ///
    /// # Errors
    /// `NotReady` while a promise lasts.
    pub(super) fn admit_campaign(&self, term: u64) -> Result<AdmittedVote<'_>> {
        self.admit(term, Bug::CampaignEarly)
    }

    fn admit(&self, term: u64, unchecked_by: Bug) -> Result<AdmittedVote<'_>> {
        let mut known = self.0.lock();
        if !planted(unchecked_by) {
            known.check_free()?;
        }
        known.votes.push(term);
        Ok(AdmittedVote(self, term))
    }

    /// Checks that the replica may request votes.
    ///
    /// # Errors
    /// `NotReady` while a promise lasts.
    pub(super) fn check_may_campaign(&self) -> Result<()> {
        if planted(Bug::CampaignEarly) { Ok(()) } else { self.0.lock().check_free() }
    }
}

impl Group {
    /// Switches openraft's lease off for the rest of the term, by telling it of a transfer to no replica.
    pub(super) async fn end_openraft_lease(&self) {
        let Some(vote) = self.saved_vote().filter(|vote| vote.committed) else { return };
        // A group that has stopped fails the caller's next step too.
        drop(self.raft().handle_transfer_leader(TransferLeaderRequest::new(vote, !self.replica(), None)).await);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_base::clock::sleep;

    const LASTS: Duration = Duration::from_millis(500);
    const MOMENT: Duration = Duration::from_millis(1);

    #[tokio::test(start_paused = true)]
    async fn a_promise_binds_voter_and_candidate_until_it_ends() {
        let promise = Promise::default();
        let is_free = || (promise.admit_vote(9).is_ok(), promise.check_may_campaign().is_ok());
        assert_eq!(is_free(), (true, true), "a new replica has promised nothing");
        promise.give(3, LASTS).expect("given");
        promise.give(3, MOMENT).expect("a shorter one changes nothing");
        sleep(LASTS - MOMENT).await;
        assert_eq!(is_free(), (false, false));
        sleep(MOMENT).await;
        assert_eq!(is_free(), (true, true));
    }

    #[tokio::test(start_paused = true)]
    async fn no_append_of_an_earlier_term_overtakes_a_vote() {
        let promise = Promise::default();
        let (first, second) = (promise.admit_vote(4).expect("free"), promise.admit_campaign(4).expect("free"));
        drop(first);
        assert!(promise.give(3, LASTS).is_err());
        assert!(promise.give(4, LASTS).is_ok(), "the candidate has won without this vote");
        drop(second);
        assert!(promise.give(3, LASTS).is_ok());
    }
}
