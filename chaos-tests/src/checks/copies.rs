//! Live copies: a membership change never reduces the number of voters with intact disks (up to the replication
//! factor), and no replica becomes a voter before it has caught up.
//!
//! In a move, a new replica catches up and then replaces the old one in one joint change. Source: the Raft dissertation
//! (Ongaro 2014), section 4.2.1, on new servers that vote too early.

use super::Violation;
use keystead::types::{GroupId, ReplicaId};
use keystead_raft::{LogPosition, ReplicaEvent};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum lag of a new voter, in entries: the product's bound, plus as many again for entries proposed between its
/// check and the change.
const BEHIND: u64 = 128;

/// The sets of voters of a membership: two in a joint change.
type Voters = Vec<BTreeSet<ReplicaId>>;

/// The checker. Receives every replica event and every disk loss.
#[derive(Debug, Default)]
pub struct Copies {
    /// The required number of replicas, once it has been reached.
    promised: usize,
    hosts: BTreeMap<(GroupId, ReplicaId), String>,
    lost: BTreeSet<(GroupId, ReplicaId)>,
    /// The last index that each replica holds, in its log or its state.
    reached: BTreeMap<(GroupId, ReplicaId), u64>,
    /// All memberships appended to any log.
    memberships: BTreeMap<(GroupId, LogPosition), Voters>,
    /// Those in each replica's log.
    logs: BTreeMap<(GroupId, ReplicaId), BTreeMap<u64, Voters>>,
    /// The last one that was applied, with its index.
    applied: BTreeMap<GroupId, (u64, Voters)>,
    /// Replicas that became voters after their group's first membership.
    newcomers: BTreeSet<(GroupId, ReplicaId)>,
    violations: Vec<Violation>,
}

impl Copies {
    /// Creates the checker for this replication factor.
    pub fn new(promised: usize) -> Self {
        Copies { promised, ..Copies::default() }
    }

    /// Lowers the required number of replicas, because a peer is leaving and only `at_most` remain.
    pub fn promise(&mut self, at_most: usize) {
        self.promised = self.promised.min(at_most);
    }

    /// Records the loss of this host's disk.
    pub fn disk_lost(&mut self, host: &str) {
        let lost = self.hosts.iter().filter(|(_, at)| *at == host).map(|(key, _)| *key);
        self.lost.extend(lost);
    }

    /// Whether the grid is bootstrapped and every group would keep a quorum of three voters if this host lost its disk.
    pub fn may_lose(&self, host: &str) -> bool {
        let whole = |group: GroupId, set: &BTreeSet<ReplicaId>| {
            set.len() >= 3 && !set.iter().any(|replica| self.lost.contains(&(group, *replica)))
        };
        let here = |group: GroupId, set: &BTreeSet<ReplicaId>| {
            set.iter().any(|replica| self.hosts.get(&(group, *replica)).is_some_and(|at| at == host))
        };
        let in_force = |group: GroupId, from: u64| {
            self.memberships.iter().filter(move |((of, at), _)| *of == group && at.index >= from)
        };
        let safe = |(group, (from, _)): (&GroupId, &(u64, Voters))| {
            let mut sets = in_force(*group, *from).flat_map(|(_, voters)| voters);
            sets.all(|set| whole(*group, set) || (*group != GroupId::META && !here(*group, set)))
        };
        self.applied.contains_key(&GroupId::META)
            && self.hosts.values().any(|at| at == host)
            && self.memberships.keys().all(|(group, _)| self.applied.contains_key(group))
            && self.applied.iter().all(safe)
    }

    /// Records an event of a replica on this host.
    pub fn told(&mut self, host: &str, group: GroupId, replica: ReplicaId, deed: &ReplicaEvent<'_>) {
        let key = (group, replica);
        self.hosts.entry(key).or_insert_with(|| host.to_owned());
        match deed {
            ReplicaEvent::Appends { at, voters: Some(voters), .. } => self.appended(key, *at, voters),
            ReplicaEvent::Durable(upto) => self.reach(key, *upto),
            ReplicaEvent::Installs(at) => self.reach(key, at.index),
            ReplicaEvent::TakesBack(from) => self.cut(key, *from),
            ReplicaEvent::Truncates(after) => self.cut(key, after.map_or(0, |after| after + 1)),
            ReplicaEvent::Applies(at) => {
                let known = self.applied.get(&group).is_some_and(|(index, _)| *index >= at.index);
                if let Some(voters) = self.memberships.get(&(group, *at)).filter(|_| !known) {
                    self.applied.insert(group, (at.index, voters.clone()));
                }
            }
            ReplicaEvent::Starts { .. }
            | ReplicaEvent::Appends { .. }
            | ReplicaEvent::Purges(_)
            | ReplicaEvent::Votes(_) => {}
        }
    }

    fn reach(&mut self, key: (GroupId, ReplicaId), upto: u64) {
        let reached = self.reached.entry(key).or_default();
        *reached = upto.max(*reached);
    }

    fn cut(&mut self, key: (GroupId, ReplicaId), from: u64) {
        drop(self.logs.entry(key).or_default().split_off(&from));
    }

    fn appended(&mut self, (group, replica): (GroupId, ReplicaId), at: LogPosition, voters: &Voters) {
        let log = self.logs.entry((group, replica)).or_default();
        let before = log.range(..at.index).next_back().map(|(_, voters)| voters.clone());
        log.insert(at.index, voters.clone());
        if self.memberships.insert((group, at), voters.clone()).is_some() {
            return;
        }
        // If the log starts after the last membership entry, that membership has been applied.
        let before = before.or_else(|| self.applied.get(&group).map(|(_, voters)| voters.clone()));
        let known: BTreeSet<ReplicaId> = before.iter().flatten().flatten().copied().collect();
        let came = voters.iter().flatten().filter(|replica| before.is_some() && !known.contains(*replica));
        self.newcomers.extend(came.map(|replica| (group, *replica)));
        if let Some(what) = before.and_then(|before| self.wrong(group, at, &before, voters)) {
            let what = format!("group {group}, {at:?}: {what}");
            self.violations.push(Violation { check: "live copies", what });
        }
    }

    fn wrong(&self, group: GroupId, at: LogPosition, before: &Voters, after: &Voters) -> Option<String> {
        // A replica that never ran does not count: its peer may have lost its disk first.
        let runs = |key: &(GroupId, ReplicaId)| self.hosts.contains_key(key) && !self.lost.contains(key);
        let whole = |set: &BTreeSet<ReplicaId>| set.iter().filter(|replica| runs(&(group, **replica))).count();
        let copies = |voters: &Voters| voters.iter().map(whole).min().unwrap_or(0);
        let (had, has) = (copies(before), copies(after));
        // After a disk loss one replica is missing until another peer rebuilds it, and that peer may be unreachable for
        // too long to wait for.
        let lost = self.lost.iter().any(|(of, _)| *of == group);
        if has < had.min(self.promised.saturating_sub(usize::from(lost))) {
            return Some(format!("{after:?} have {has} copies, {before:?} had {had}"));
        }
        let known: BTreeSet<ReplicaId> = before.iter().flatten().copied().collect();
        let newcomers = after.iter().flatten().filter(|replica| !known.contains(*replica));
        let reached = |replica: ReplicaId| self.reached.get(&(group, replica)).copied();
        let early = newcomers.copied().find(|replica| reached(*replica).is_none_or(|upto| upto + BEHIND < at.index))?;
        Some(format!("replica {early} becomes a voter, and has come to {:?}", reached(early)))
    }

    /// How many replicas became voters of a group that others had formed.
    pub fn newcomers(&self) -> u64 {
        self.newcomers.len() as u64
    }

    /// The violations so far.
    pub fn violations(&self) -> &[Violation] {
        &self.violations
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    const GROUP: GroupId = GroupId(1);
    static EMPTY: Bytes = Bytes::new();

    fn members(index: u64, sets: &[&[ReplicaId]]) -> ReplicaEvent<'static> {
        let voters = sets.iter().map(|set| set.iter().copied().collect()).collect();
        ReplicaEvent::Appends { at: LogPosition { index, term: 1 }, bytes: &EMPTY, voters: Some(voters) }
    }

    fn applies(index: u64) -> ReplicaEvent<'static> {
        ReplicaEvent::Applies(LogPosition { index, term: 1 })
    }

    /// A group of three on n1 to n3, with a replica 4 on n4 that has come to an index.
    fn group(reached: Option<u64>) -> Copies {
        let mut check = Copies::new(3);
        for group in [GroupId::META, GROUP] {
            for replica in 1..=3 {
                check.told(&format!("n{replica}"), group, replica, &members(0, &[&[1, 2, 3]]));
                check.told(&format!("n{replica}"), group, replica, &applies(0));
            }
        }
        if let Some(upto) = reached {
            check.told("n4", GROUP, 4, &ReplicaEvent::Durable(upto));
        }
        check
    }

    fn found(mut check: Copies, change: &ReplicaEvent<'_>) -> usize {
        check.told("n1", GROUP, 1, change);
        check.violations().len()
    }

    #[test]
    fn a_move_by_the_rules_passes() {
        let mut check = group(Some(900));
        for change in [members(1000, &[&[1, 2, 3], &[1, 2, 4]]), members(1001, &[&[1, 2, 4]])] {
            check.told("n1", GROUP, 1, &change);
        }
        assert_eq!((check.violations(), check.newcomers()), (&[][..], 1));
    }

    #[test]
    fn a_copy_less_is_found() {
        assert_eq!(found(group(None), &members(5, &[&[1, 2]])), 1);
        assert_eq!(found(group(None), &members(5, &[&[1, 2, 3], &[1, 2]])), 1);
    }

    #[test]
    fn a_replica_that_no_peer_can_take_may_be_dropped() {
        for (left, wrong) in [(&[1, 2][..], 0), (&[1], 1)] {
            let mut check = group(None);
            check.promise(2);
            check.promise(3);
            assert_eq!(found(check, &members(5, &[left])), wrong, "two were to stay");
        }
    }

    #[test]
    fn one_that_never_ran_is_no_copy() {
        let mut check = Copies::new(3);
        for (host, replica) in [("n1", 1), ("n2", 2)] {
            check.told(host, GROUP, replica, &members(1, &[&[1, 2, 3]]));
        }
        check.told("n1", GROUP, 1, &applies(1));
        assert_eq!(found(check, &members(5, &[&[1, 2]])), 0, "n3 lost its disk before it began");
    }

    #[test]
    fn a_voter_that_has_not_caught_up_is_found() {
        let change = members(1000, &[&[1, 2, 3], &[1, 2, 4]]);
        assert_eq!(found(group(None), &change), 1, "it has nothing");
        assert_eq!(found(group(Some(500)), &change), 1, "it is far behind");
    }

    #[test]
    fn a_copy_whose_disk_is_lost_counts_no_more() {
        let mut check = group(Some(10));
        check.disk_lost("n3");
        assert_eq!(found(check, &members(11, &[&[1, 2, 4]])), 0, "it is replaced");
        let mut check = group(Some(10));
        check.disk_lost("n3");
        assert_eq!(found(check, &members(11, &[&[1, 3, 4]])), 0, "there are two copies, as before");
        let mut check = group(Some(10));
        check.disk_lost("n3");
        assert_eq!(found(check, &members(11, &[&[1, 3]])), 1, "one is left");
    }

    #[test]
    fn a_disk_may_be_lost_while_two_others_are_whole() {
        let mut check = group(None);
        assert!(check.may_lose("n3") && !check.may_lose("n9"));
        check.disk_lost("n3");
        assert!(!check.may_lose("n1"), "one at a time");
        let mut check = group(None);
        check.told("n1", GROUP, 1, &members(5, &[&[1, 2, 3], &[1, 2]]));
        assert!(!check.may_lose("n1"), "there may be two");
        assert!(!Copies::new(3).may_lose("n1"), "the grid is not bootstrapped yet");
    }
}
