//! Tracks how long problems have persisted on this node: replicas without a leader, lagging replicas, stalled moves and
//! misplaced leaders. The local replicas are sampled periodically. The state is held in memory only, so the timers
//! restart with the process.

use super::observations::{Lag, Ongoing};
use crate::cluster::directory::Directory;
use crate::replicas::hosting::Hosting;
use keystead_base::clock::Instant;
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use keystead_storage::disk::DiskSpace;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;

/// Records since when a condition has held for each item.
#[derive(Debug)]
struct Since<T>(BTreeMap<T, Instant>);

impl<T> Default for Since<T> {
    fn default() -> Self {
        Since(BTreeMap::new())
    }
}

impl<T: Ord + Copy> Since<T> {
    /// Sets the items for which the condition holds now, keeping the start times of those already present.
    fn update(&mut self, now: Instant, those: impl IntoIterator<Item = T>) {
        let before = std::mem::take(&mut self.0);
        self.0 = those.into_iter().map(|one| (one, before.get(&one).copied().unwrap_or(now))).collect();
    }

    fn ongoing(&self, now: Instant) -> Vec<Ongoing<T>> {
        let ongoing = |(what, since): (&T, &Instant)| Ongoing { what: *what, for_ms: since_ms(*since, now) };
        self.0.iter().map(ongoing).collect()
    }
}

fn since_ms(since: Instant, now: Instant) -> u64 {
    now.saturating_duration_since(since).as_millis() as u64
}

/// The progress of a move: the revision of its row, the log indexes acknowledged by the new replicas, and the snapshot
/// bytes sent to them.
type Progress = (u64, Vec<Option<u64>>, u64);

/// The state kept between samples.
#[derive(Debug, Default)]
struct Seen {
    leaderless: Since<GroupId>,
    lagging: Since<(GroupId, ReplicaId)>,
    lags: BTreeMap<(GroupId, ReplicaId), (NodeId, u64)>,
    misplaced: Since<(GroupId, NodeId)>,
    moves: BTreeMap<GroupId, (Progress, Instant)>,
    disk_space: Option<DiskSpace>,
}

/// The current problems with their durations.
#[derive(Debug, Default)]
pub(super) struct Problems {
    pub(super) leaderless: Vec<Ongoing<GroupId>>,
    pub(super) lagging: Vec<Lag>,
    pub(super) misplaced: Vec<Ongoing<(GroupId, NodeId)>>,
    pub(super) stuck_moves: Vec<Ongoing<GroupId>>,
}

/// Tracks how long problems have persisted.
#[derive(Debug, Default)]
pub(super) struct ProblemTracker(Mutex<Seen>);

impl ProblemTracker {
    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.0.lock()
    }

    /// Samples the replicas without a leader. Cheap enough to run often.
    pub(super) fn sample_leaderless(&self, hosting: &Hosting) {
        let all = hosting.all();
        let without = all.iter().filter(|(_, hosted)| hosted.leadership().leader.is_none());
        self.seen().leaderless.update(Instant::now(), without.map(|(group, _)| *group));
    }

    /// Samples the groups that this node leads.
    pub(super) fn sample_led(&self, hosting: &Hosting, directory: &Directory) {
        let now = Instant::now();
        let view = directory.view();
        let (mut lags, mut misplaced, mut moves) = (BTreeMap::new(), Vec::new(), BTreeMap::new());
        let mut sent: BTreeMap<GroupId, u64> = BTreeMap::new();
        for transfer in hosting.parts.transfers.all() {
            *sent.entry(transfer.group).or_default() += transfer.bytes;
        }
        let mut seen = self.seen();
        for (group, hosted) in hosting.all().into_iter().filter(|(_, hosted)| hosted.leadership().is_me) {
            let status = hosted.group.status();
            let me = hosted.group.replica();
            for (replica, node) in status.voters.iter().filter(|(replica, _)| **replica != me) {
                if !status.has_caught_up(*replica) {
                    let at = status.matched.get(replica).copied().flatten().unwrap_or(0);
                    lags.insert((group, *replica), (*node, status.last_log.saturating_sub(at)));
                }
            }
            let Some(placed) = view.placement.get(&group) else { continue };
            if placed.row.is_moving() && !view.may_copy(&placed.row) {
                // Not stalled: rebalancing is paused.
            } else if placed.row.is_moving() {
                let matched = |(id, _): &(ReplicaId, NodeId)| status.matched.get(id).copied().flatten();
                let sent = sent.get(&group).copied().unwrap_or(0);
                let progress = (placed.revision, placed.row.learners.iter().map(matched).collect(), sent);
                let since = match seen.moves.remove(&group) {
                    Some((before, since)) if before == progress => since,
                    _ => now,
                };
                moves.insert(group, (progress, since));
            } else if let Some((better, node)) = placed.row.target().first()
                && *better != me
                && group != GroupId::META
                && directory.is_alive(*node)
            {
                misplaced.push((group, *node));
            }
        }
        seen.lagging.update(now, lags.keys().copied());
        seen.lags = lags;
        seen.misplaced.update(now, misplaced);
        seen.moves = moves;
    }

    /// Records the disk space.
    pub(super) fn record_disk_space(&self, space: Option<DiskSpace>) {
        self.seen().disk_space = space;
    }

    /// The last recorded disk space.
    pub(super) fn disk_space(&self) -> Option<DiskSpace> {
        self.seen().disk_space
    }

    /// The problems as of the last samples, with their durations.
    pub(super) fn problems(&self) -> Problems {
        let (seen, now) = (self.seen(), Instant::now());
        let lag = |ongoing: Ongoing<(GroupId, ReplicaId)>| {
            let (node, entries) = seen.lags.get(&ongoing.what).copied().unwrap_or_default();
            Lag { group: ongoing.what.0, node, entries, for_ms: ongoing.for_ms }
        };
        let mut lagging: Vec<Lag> = seen.lagging.ongoing(now).into_iter().map(lag).collect();
        lagging.sort_by_key(|lag| std::cmp::Reverse(lag.entries));
        let moves =
            seen.moves.iter().map(|(group, (_, since))| Ongoing { what: *group, for_ms: since_ms(*since, now) });
        Problems {
            leaderless: seen.leaderless.ongoing(now),
            lagging,
            misplaced: seen.misplaced.ongoing(now),
            stuck_moves: moves.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn an_ongoing_condition_keeps_its_start_and_a_recurring_one_restarts() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let mut since = Since::default();
        since.update(start, [1, 2]);
        since.update(start + second, [2, 3]);
        since.update(start + 2 * second, [1, 2, 3]);
        let ongoing = since.ongoing(start + 5 * second);
        let times: Vec<(i32, u64)> = ongoing.iter().map(|one| (one.what, one.for_ms)).collect();
        assert_eq!(times, [(1, 3_000), (2, 5_000), (3, 4_000)]);
    }
}
