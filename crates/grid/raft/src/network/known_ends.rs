//! Remembers each voter's last log id from its vote response. A new leader must find the last entry it shares with each
//! follower. openraft bisects, one round trip per step, and the group is unavailable until a quorum is matched. This
//! module synthesizes the responses that the known log ends already determine, so those appends are never sent.
//!
//! # Why the responses are correct
//! A voter that granted its vote for a term accepts entries only from that term's leader, and its earlier entries were
//! durable when the vote was, because one log holds both in order. (A snapshot being installed is not in that log; a
//! voter whose log would end there reports no log id.) So until this leader sends entries, the voter's log ends where
//! it reported. If that entry is in the leader's log too, both logs match up to it (log matching, Raft dissertation
//! 3.5), and the voter has nothing after it.
//!
//! # Why they commit nothing
//! They acknowledge only entries older than the leader's term, and only entries of the current term are committed by
//! counting replicas. Nor do they prove that the voter still follows this leader, although openraft treats them as
//! contact: code that needs proof queries the saved votes (`raft::confirm`).

use crate::types::{Entry, LeaderId, LogId, TypeConfig, Vote};
use keystead_base::types::ReplicaId;
use openraft::raft::{AppendError, AppendResult};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;

/// What a leader knows of a voter's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// It ends with this entry.
    At(LogId),
    /// Entries have been sent since, or the voter's last entry is not in this log.
    Unknown,
}

/// What the candidate, and then leader, of a group knows of the voters' logs.
#[derive(Debug, Default)]
pub(super) struct KnownEnds(Mutex<BTreeMap<ReplicaId, (LeaderId, End)>>);

impl KnownEnds {
    fn ends(&self) -> MutexGuard<'_, BTreeMap<ReplicaId, (LeaderId, End)>> {
        self.0.lock()
    }

    /// Records the last log id from a granted vote. Ignored if entries were already sent, or if the vote is for an
    /// earlier term.
    pub(super) fn voted(&self, voter: ReplicaId, candidate: &Vote, last: LogId) {
        let mut ends = self.ends();
        if ends.get(&voter).is_none_or(|(known, _)| known.term < candidate.leader_id.term) {
            ends.insert(voter, (candidate.leader_id, End::At(last)));
        }
    }

    /// The voter's last log id, if this leader has sent it nothing yet.
    pub(super) fn of(&self, voter: ReplicaId, leader: &Vote) -> Option<LogId> {
        match self.ends().get(&voter) {
            Some((by, End::At(last))) if *by == leader.leader_id => Some(*last),
            _ => None,
        }
    }

    /// Stops synthesizing responses for this voter and leader. Requests still in flight from an earlier term have no
    /// effect.
    pub(super) fn forget(&self, voter: ReplicaId, leader: &Vote) {
        let mut ends = self.ends();
        if ends.get(&voter).is_none_or(|(known, _)| known.term <= leader.leader_id.term) {
            ends.insert(voter, (leader.leader_id, End::Unknown));
        }
    }
}

/// The response of a follower whose log matches the leader's and ends at `end`. `None` if the append must be sent,
/// because the follower will store its entries.
pub(super) fn answer(previous: Option<&LogId>, entries: &[Entry], end: &LogId) -> Option<AppendResult<TypeConfig>> {
    let last = entries.last()?.log_id;
    match previous {
        Some(previous) if previous.index > end.index => {
            Some(Err(AppendError::Conflict { log_id: *previous, hint: None }))
        }
        Some(previous) if previous.index == end.index => None,
        _ if last.index <= end.index => Some(Ok(Some(last))),
        _ => Some(Ok(Some(*end))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc_codec::log_id;
    use crate::types::EntryPayload;

    fn vote(term: u64) -> Vote {
        Vote { leader_id: LeaderId { term, voted_for: 1 }, committed: true }
    }

    #[test]
    fn an_end_is_known_until_entries_are_sent_and_in_its_own_term_only() {
        let ends = KnownEnds::default();
        ends.voted(2, &vote(5), log_id(4, 70));
        assert_eq!((ends.of(2, &vote(5)), ends.of(3, &vote(5))), (Some(log_id(4, 70)), None));
        assert_eq!(ends.of(2, &vote(6)), None, "another leader may have changed it since");
        ends.forget(2, &vote(5));
        ends.voted(2, &vote(5), log_id(4, 70));
        assert_eq!(ends.of(2, &vote(5)), None, "this answer was late");
        ends.voted(2, &vote(7), log_id(5, 90));
        assert_eq!(ends.of(2, &vote(7)), Some(log_id(5, 90)));
        ends.forget(3, &vote(7));
        ends.voted(3, &vote(7), log_id(5, 90));
        assert_eq!(ends.of(3, &vote(7)), None);
    }

    /// A candidate campaigned twice. It won with another voter and sent entries before this voter's two responses
    /// arrived.
    #[test]
    fn a_vote_for_an_earlier_term_that_comes_late_changes_nothing() {
        let ends = KnownEnds::default();
        ends.forget(2, &vote(3));
        ends.voted(2, &vote(2), log_id(1, 3));
        ends.voted(2, &vote(3), log_id(1, 3));
        assert_eq!(ends.of(2, &vote(3)), None, "it has been sent entries since");
        ends.forget(2, &vote(2));
        ends.voted(2, &vote(3), log_id(1, 3));
        assert_eq!(ends.of(2, &vote(3)), None, "an append of the previous term was still in flight");
    }

    /// Models the response of an openraft follower, without writing anything.
    fn honest(previous: Option<u64>, last: u64, end: u64) -> Option<AppendResult<TypeConfig>> {
        let has = |index: u64| index <= end;
        match previous {
            Some(previous) if !has(previous) => {
                Some(Err(AppendError::Conflict { log_id: log_id(1, previous), hint: None }))
            }
            _ if has(last) => Some(Ok(Some(log_id(1, last)))),
            _ => None,
        }
    }

    #[test]
    fn answers_are_those_of_a_follower_whose_log_ends_there() {
        for end in 1..12 {
            for previous in (0u64..14).map(|at| at.checked_sub(1)) {
                for count in 1..5 {
                    let first = previous.map_or(0, |at| at + 1);
                    let entries: Vec<Entry> = (first..first + count)
                        .map(|at| Entry { log_id: log_id(1, at), payload: EntryPayload::Blank })
                        .collect();
                    let previous_id = previous.map(|at| log_id(1, at));
                    let known = answer(previous_id.as_ref(), &entries, &log_id(1, end));
                    match honest(previous, first + count - 1, end) {
                        Some(told) => assert_eq!(known, Some(told), "{previous:?} {count} {end}"),
                        // Missing entries must be sent, starting at the first missing one.
                        None if previous == Some(end) => assert_eq!(known, None),
                        None => {
                            assert_eq!(known, Some(Ok(Some(log_id(1, end)))));
                        }
                    }
                }
            }
        }
        assert_eq!(answer(None, &[], &log_id(1, 3)), None, "an append without entries is a heartbeat");
    }
}
