//! Durable promises: a replica id that has lost its disk, acknowledged log entries or its vote must never vote or
//! acknowledge again.
//!
//! Source: Raft's persistent state (Ongaro and Ousterhout, USENIX ATC 2014, figure 2), and Alagappan and others,
//! "Protocol-Aware Recovery for Consensus-Based Storage" (FAST 2018), which shows how acknowledged writes are lost when
//! a damaged replica continues under its old id.

use super::Violation;
use keystead::types::{GroupId, ReplicaId};
use keystead_raft::{ReplicaEvent, SavedVote};
use std::collections::{BTreeMap, VecDeque};

/// The state that a replica may have promised to others.
#[derive(Debug, Default)]
struct Promised {
    host: String,
    /// Its log is durable up to here.
    durable: Option<u64>,
    /// Entries in flight to the disk, and whether each has since been truncated.
    pending: VecDeque<(u64, bool)>,
    vote: Option<SavedVote>,
    /// Its disk is lost.
    lost: bool,
}

/// The checker. Receives every replica event and every disk loss.
#[derive(Debug, Default)]
pub struct DurablePromises {
    promised: BTreeMap<(GroupId, ReplicaId), Promised>,
    violations: Vec<Violation>,
}

impl DurablePromises {
    /// Records the loss of this host's disk.
    pub fn disk_lost(&mut self, host: &str) {
        self.promised.values_mut().filter(|promised| promised.host == host).for_each(|promised| promised.lost = true);
    }

    /// Records an event of a replica on this host.
    pub fn told(&mut self, host: &str, group: GroupId, replica: ReplicaId, deed: &ReplicaEvent<'_>) {
        let promised = self.promised.entry((group, replica)).or_default();
        host.clone_into(&mut promised.host);
        let wrong =
            if promised.lost { Some(format!("its disk was lost, and still {deed:?}")) } else { promised.told(deed) };
        if let Some(what) = wrong {
            let what = format!("{host}, group {group}, replica {replica}: {what}");
            self.violations.push(Violation { check: "no word of a replica that lost its memory", what });
        }
    }

    /// The violations so far.
    pub fn violations(&self) -> &[Violation] {
        &self.violations
    }
}

/// Whether a replica that has saved one vote may save or find the other later.
fn may_follow(before: SavedVote, after: SavedVote) -> bool {
    match after.term.cmp(&before.term) {
        std::cmp::Ordering::Greater => true,
        std::cmp::Ordering::Less => false,
        // A replica votes once per term, but may learn that another candidate won.
        std::cmp::Ordering::Equal if before.committed => after == before,
        std::cmp::Ordering::Equal => after.committed || after.candidate == before.candidate,
    }
}

impl Promised {
    fn told(&mut self, deed: &ReplicaEvent<'_>) -> Option<String> {
        match deed {
            ReplicaEvent::Starts { last, vote } => {
                self.pending.clear();
                let end = last.map(|at| at.index);
                if let Some(durable) = self.durable.filter(|durable| end.is_none_or(|end| end < *durable)) {
                    return Some(format!("it starts with a log up to {end:?}, and had acknowledged index {durable}"));
                }
                let kept = |saved| vote.is_some_and(|found| may_follow(saved, found));
                if let Some(saved) = self.vote.filter(|saved| !kept(*saved)) {
                    return Some(format!("it starts with {vote:?}, and had given {saved:?}"));
                }
                // Everything recovered at startup counts as promised from now on.
                (self.durable, self.vote) = (end, *vote);
            }
            ReplicaEvent::Appends { at, .. } => self.pending.push_back((at.index, false)),
            ReplicaEvent::Durable(upto) => {
                while let Some((index, cut)) = self.pending.pop_front() {
                    if !cut {
                        self.durable = self.durable.max(Some(index));
                    }
                    if index == *upto {
                        break;
                    }
                }
            }
            ReplicaEvent::TakesBack(from) => {
                let mut next = *from;
                while self.pending.front().is_some_and(|(index, _)| *index == next) {
                    self.pending.pop_front();
                    next += 1;
                }
            }
            ReplicaEvent::Truncates(after) => {
                self.durable = self.durable.min(*after);
                let behind = |index: u64| after.is_none_or(|after| index > after);
                self.pending.iter_mut().filter(|(index, _)| behind(*index)).for_each(|(_, cut)| *cut = true);
            }
            ReplicaEvent::Votes(vote) => {
                let before = self.vote.replace(*vote);
                let broken = before.filter(|before| !may_follow(*before, *vote));
                return broken.map(|before| format!("it gave {vote:?} after {before:?}"));
            }
            ReplicaEvent::Purges(_) | ReplicaEvent::Applies(_) | ReplicaEvent::Installs(_) => {}
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use keystead_raft::LogPosition;

    static EMPTY: Bytes = Bytes::new();

    fn append(index: u64) -> ReplicaEvent<'static> {
        ReplicaEvent::Appends { at: LogPosition { index, term: 1 }, bytes: &EMPTY, voters: None }
    }

    fn starts(last: Option<u64>, vote: Option<SavedVote>) -> ReplicaEvent<'static> {
        ReplicaEvent::Starts { last: last.map(|index| LogPosition { index, term: 1 }), vote }
    }

    fn vote(term: u64, candidate: ReplicaId, committed: bool) -> SavedVote {
        SavedVote { term, candidate, committed }
    }

    fn found(deeds: &[ReplicaEvent<'_>]) -> usize {
        let mut check = DurablePromises::default();
        deeds.iter().for_each(|deed| check.told("n1", GroupId(1), 1, deed));
        check.violations().len()
    }

    #[test]
    fn a_replica_that_remembers_passes() {
        let voted = vote(2, 3, false);
        let life =
            [starts(None, None), append(1), append(2), ReplicaEvent::Durable(2), append(3), ReplicaEvent::Votes(voted)];
        for last in [2, 3] {
            assert_eq!(found(&[&life[..], &[starts(Some(last), Some(voted))]].concat()), 0);
        }
        let cut = [ReplicaEvent::Truncates(Some(1)), starts(Some(1), Some(vote(2, 1, true)))];
        assert_eq!(found(&[&life[..], &cut].concat()), 0, "it has cut its log itself, and heard who won");
    }

    #[test]
    fn an_acknowledged_end_that_is_gone_is_found() {
        let life = [append(1), append(2), ReplicaEvent::Durable(2)];
        for last in [None, Some(1)] {
            assert_eq!(found(&[&life[..], &[starts(last, None)]].concat()), 1);
        }
    }

    #[test]
    fn what_it_started_with_is_owed_whether_or_not_it_was_acknowledged_before() {
        assert_eq!(found(&[append(1), starts(Some(1), None), starts(None, None)]), 1);
        let voted = Some(vote(2, 1, false));
        assert_eq!(found(&[starts(None, voted), starts(None, None)]), 1);
    }

    #[test]
    fn what_was_cut_off_on_its_way_to_the_disk_is_not_owed() {
        let life =
            [append(1), append(2), append(3), ReplicaEvent::Truncates(Some(1)), append(2), ReplicaEvent::Durable(3)];
        assert_eq!(found(&[&life[..], &[starts(Some(1), None)]].concat()), 0);
        assert_eq!(found(&[&life[..], &[ReplicaEvent::Durable(2), starts(Some(1), None)]].concat()), 1);
        let full = [
            append(1),
            append(2),
            ReplicaEvent::TakesBack(1),
            append(1),
            ReplicaEvent::Durable(1),
            starts(Some(1), None),
        ];
        assert_eq!(found(&full), 0, "there was no disk space for it");
    }

    #[test]
    fn a_vote_forgotten_or_given_twice_is_found() {
        assert_eq!(found(&[ReplicaEvent::Votes(vote(2, 1, false)), starts(None, None)]), 1);
        assert_eq!(found(&[ReplicaEvent::Votes(vote(2, 1, false)), starts(None, Some(vote(1, 1, true)))]), 1);
        assert_eq!(found(&[ReplicaEvent::Votes(vote(2, 1, false)), ReplicaEvent::Votes(vote(2, 3, false))]), 1);
        assert_eq!(found(&[ReplicaEvent::Votes(vote(2, 1, true)), ReplicaEvent::Votes(vote(2, 3, true))]), 1);
        assert_eq!(found(&[ReplicaEvent::Votes(vote(2, 1, false)), ReplicaEvent::Votes(vote(2, 3, true))]), 0);
        assert_eq!(found(&[ReplicaEvent::Votes(vote(2, 1, true)), ReplicaEvent::Votes(vote(3, 3, false))]), 0);
    }

    #[test]
    fn a_replica_id_is_never_used_after_disk_loss() {
        let mut check = DurablePromises::default();
        check.told("n1", GroupId(1), 1, &append(1));
        check.told("n2", GroupId(1), 2, &append(1));
        check.disk_lost("n1");
        check.told("n2", GroupId(1), 2, &append(2));
        check.told("n1", GroupId(1), 9, &starts(None, None));
        assert_eq!(check.violations(), [], "others, and a new id, may");
        check.told("n1", GroupId(1), 1, &starts(None, None));
        assert_eq!(check.violations().len(), 1);
    }
}
