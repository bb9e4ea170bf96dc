//! Movement, as the meta group's leader directs it: who is gone, which partitions move next, who
//! votes in the meta group, which members' removal is done. It only writes rows, on the condition
//! that nothing changed meanwhile; the groups' leaders make them true. What it remembers between
//! two looks (since when a peer is away, since when the members are as they are) may be lost with
//! it: whoever leads next begins to count anew.

use super::directory::Directory;
use super::facts::Facts;
use crate::clock::Instant;
use crate::config::Limits;
use crate::error::Result;
use crate::meta::{self, Avoided, MemberIntent, MetaView, MoveLimits, MovePlan, Standing};
use crate::raft::GroupStatus;
use crate::types::{GroupId, NodeId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Bounds and delays of movement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MovementConfig {
    /// Nothing is planned until the members have been the same for so long, so that two peers that
    /// join together make one plan.
    pub settle: Duration,
    /// The replicas of a peer that is away for longer are created elsewhere.
    pub replace_after: Duration,
    /// A move whose newcomer is away for so long is given up.
    pub abandon_after: Duration,
    /// Partitions that move at once in the whole grid.
    pub moves_per_grid: usize,
    /// Partitions that move at once to or from one peer.
    pub moves_per_node: usize,
}

impl From<&Limits> for MovementConfig {
    fn from(limits: &Limits) -> Self {
        MovementConfig {
            settle: Duration::from_millis(limits.move_settle_ms),
            replace_after: Duration::from_millis(limits.move_replace_after_ms),
            abandon_after: Duration::from_millis(limits.move_abandon_after_ms),
            moves_per_grid: limits.moves_per_grid,
            moves_per_node: limits.moves_per_node,
        }
    }
}

/// Counts since the start, for metrics.
#[derive(Debug, Default)]
pub struct MovementStats {
    /// Moves begun by this peer's plans.
    pub begun: AtomicU64,
    /// Moves ended by this peer, as the leader of the partition.
    pub ended: AtomicU64,
    /// Moves abandoned by this peer, as the planner or as the partition's leader.
    pub abandoned: AtomicU64,
}

/// Who is to hold data.
type Roster = Vec<(NodeId, u32, Option<String>, MemberIntent)>;

/// Since when a plan can rely on who is to hold data.
#[derive(Debug, Default)]
struct Settling {
    roster: Roster,
    gone: BTreeSet<NodeId>,
    since: Option<Instant>,
}

impl Settling {
    /// Others may join, or come back, right after the first that does. But who is gone has been waited for long
    /// enough: what it held is created anew at once.
    fn look(&mut self, roster: Roster, gone: &BTreeSet<NodeId>, now: Instant) -> Duration {
        if self.roster != roster || !self.gone.is_subset(gone) {
            self.since = None;
        }
        self.roster = roster;
        self.gone.clone_from(gone);
        now.saturating_duration_since(*self.since.get_or_insert(now))
    }
}

/// Whether a member has copies of partitions, besides the one of the meta group that all have.
fn has_data(view: &MetaView, node: NodeId) -> bool {
    view.held_by(node).any(|(group, _)| group != GroupId::META)
}

#[derive(Default)]
struct Memory {
    away_since: BTreeMap<NodeId, Instant>,
    full_since: BTreeMap<NodeId, Instant>,
    /// When members came, of those that did so lately.
    came: BTreeMap<NodeId, Instant>,
    settling: Settling,
    /// The facts' version and who stood where when there was nothing to plan: there is nothing now, either.
    at_rest: Option<(u64, Standing, Avoided)>,
    /// The new replicas of the moves that were under way at the last check.
    incoming: BTreeSet<(GroupId, NodeId)>,
    /// Live nodes to which a partition's leader has abandoned a move, and when.
    abandoned: BTreeMap<(GroupId, NodeId), Instant>,
}

impl Memory {
    /// The targets of moves that were abandoned less than `backoff` ago. Without a pause the same moves would be planned
    /// again at once, and would keep all others waiting for a slot.
    fn avoided(&mut self, view: &MetaView, alive: &BTreeSet<NodeId>, backoff: Duration) -> Avoided {
        let now = Instant::now();
        let is_placed = |(group, node): &(GroupId, NodeId)| {
            view.placement_of(*group).is_some_and(|row| row.all().any(|(_, at)| at == *node))
        };
        self.abandoned.extend(self.incoming.iter().filter(|target| !is_placed(target)).map(|target| (*target, now)));
        // A node that was down is tried again as soon as it is back.
        self.abandoned.retain(|(_, node), at| alive.contains(node) && now.saturating_duration_since(*at) < backoff);
        let moving = view.placement.values().map(|placed| &placed.row).filter(|row| row.is_moving());
        self.incoming = moving.flat_map(|row| row.learners.iter().map(|(_, node)| (row.group, *node))).collect();
        let mut avoided = Avoided::new();
        for (group, node) in self.abandoned.keys() {
            avoided.entry(*group).or_default().insert(*node);
        }
        avoided
    }

    /// Whoever was a member before this node led may have been one for long, unless it holds nothing yet.
    fn note_newcomers(&mut self, view: &MetaView, now: Instant) {
        self.came.retain(|node, _| view.members.contains_key(node));
        let roster = &self.settling.roster;
        let is_new = |node: &&NodeId| match roster.is_empty() {
            true => !has_data(view, **node),
            false => !roster.iter().any(|(known, ..)| known == *node),
        };
        self.came.extend(view.members.keys().filter(is_new).map(|node| (*node, now)));
    }
}

/// Directs movement while this node leads the meta group.
pub struct Movement {
    /// What the node knows of the grid.
    pub directory: Arc<Directory>,
    /// The grid's facts.
    pub facts: Arc<Facts>,
    /// Bounds and delays.
    pub config: MovementConfig,
    /// Counts.
    pub stats: Arc<MovementStats>,
    memory: Mutex<Memory>,
}

/// The members that follow the meta group's log. They are there, whatever gossip says: a firewall that stops its
/// datagrams must not make this node take everybody else for dead, and draw all their replicas to itself.
fn heard_from(status: &GroupStatus) -> BTreeSet<NodeId> {
    let members = status.voters.iter().chain(&status.learners);
    members.filter(|(id, _)| status.hears(**id)).map(|(_, node)| *node).collect()
}

/// Who has died is missed after this: by gossip, and by whoever waits for an answer.
const MISSED: Duration = Duration::from_secs(3);

/// Whether all that follow the meta group's log have answered its leader since a moment, or were waited for long enough.
/// Who joins is often to take the place of a peer that has just died: until that one is missed, it would be given copies
/// of the living ones instead.
fn have_answered(status: &GroupStatus, others: &BTreeSet<NodeId>, since: Duration) -> bool {
    let mut members = status.voters.iter().chain(&status.learners).filter(|(_, node)| others.contains(node));
    since >= MISSED || members.all(|(id, _)| status.heard.get(id).is_some_and(|ago| *ago < since))
}

/// Who came last, if that was since the only one that is missed went away. `missed` says since when they are, which was not
/// at once. Of several that are missed nobody could carry all, nor does anybody know who comes for whom.
fn heir(came: impl Iterator<Item = (NodeId, Instant)>, missed: &[Instant]) -> Option<NodeId> {
    let [missed] = missed else { return None };
    let last = came.max_by_key(|(node, at)| (*at, *node));
    last.filter(|(_, at)| *at + MISSED >= *missed).map(|(node, _)| node)
}

/// Keeps since when each of these nodes is as it is, and forgets the others.
fn note_since(since: &mut BTreeMap<NodeId, Instant>, nodes: &BTreeSet<NodeId>, now: Instant) {
    since.retain(|node, _| nodes.contains(node));
    for node in nodes {
        since.entry(*node).or_insert(now);
    }
}

impl Movement {
    /// Knows nothing yet.
    pub fn new(
        directory: Arc<Directory>,
        facts: Arc<Facts>,
        config: MovementConfig,
        stats: Arc<MovementStats>,
    ) -> Self {
        Movement { directory, facts, config, stats, memory: Mutex::default() }
    }

    /// Another peer leads the meta group now.
    pub fn forget(&self) {
        *self.memory() = Memory::default();
    }

    /// When a plan will be made, if the members have changed a moment ago.
    pub fn due(&self) -> Option<Instant> {
        let due = self.memory().settling.since? + self.config.settle;
        Some(due).filter(|due| *due > Instant::now())
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The members that are away, and for how long: known only while this node leads the meta group.
    pub fn away(&self) -> Vec<(NodeId, Duration)> {
        let memory = self.memory.lock().unwrap_or_else(PoisonError::into_inner);
        memory.away_since.iter().map(|(node, since)| (*node, since.elapsed())).collect()
    }

    /// Notes who is a member, and who is there, as of now.
    pub fn note_members(&self, status: &GroupStatus) {
        self.look(&self.directory.view(), status);
    }

    /// One look at the grid, and at most one write. No change of the meta group's voters may be on its
    /// way.
    ///
    /// # Errors
    /// What the write says; the next look works it out anew.
    pub async fn step(&self, status: &GroupStatus) -> Result<()> {
        let view = self.directory.view();
        let (standing, settled) = self.look(&view, status);
        let voters: BTreeSet<NodeId> = status.voters.values().copied().collect();
        let removed = meta::removed(&view, &voters)?;
        if !removed.is_empty() {
            let keys: Vec<&str> = removed.iter().map(|change| change.key.as_str()).collect();
            tracing::info!(?keys, "a member that was to be removed holds nothing any more: its rows go");
            return self.facts.write(removed).await;
        }
        if !settled {
            return Ok(());
        }
        if let Some(change) = meta::meta_voters(&view, &standing, &status.voters.keys().copied().collect())? {
            let voters: Vec<String> = voters.iter().map(|node| self.directory.name_of(*node)).collect();
            tracing::info!(
                ?voters,
                "others are to vote in the meta group: one is away or goes, or there are more members"
            );
            return self.facts.write(vec![change]).await;
        }
        let avoided = self.memory().avoided(&view, &standing.alive, self.config.abandon_after * 2);
        let seen = (view.version, standing, avoided);
        if self.memory().at_rest.as_ref() == Some(&seen) {
            return Ok(());
        }
        let limits = MoveLimits { per_grid: self.config.moves_per_grid, per_node: self.config.moves_per_node };
        let plan = meta::plan_moves_avoiding(&view, &seen.1, &seen.2, &limits)?;
        // The planner knows why it abandons a move, and needs no pause before the next.
        self.memory().incoming.retain(|(group, _)| !plan.abandoned.contains(group));
        if plan.changes.is_empty() {
            self.memory().at_rest = Some(seen);
            return Ok(());
        }
        self.facts.write(plan.changes.clone()).await?;
        self.report(&plan);
        Ok(())
    }

    fn report(&self, plan: &MovePlan) {
        self.stats.begun.fetch_add(plan.begun.len() as u64, Relaxed);
        self.stats.abandoned.fetch_add(plan.abandoned.len() as u64, Relaxed);
        let names = |replicas: &[(ReplicaId, NodeId)]| -> Vec<String> {
            replicas.iter().map(|(id, node)| format!("{id}@{}", self.directory.name_of(*node))).collect()
        };
        for planned in &plan.begun {
            let (coming, leaving) = (names(&planned.coming), names(&planned.leaving));
            tracing::info!(group = %planned.group, ?coming, ?leaving, why = %planned.why, "a partition moves");
        }
        for group in &plan.abandoned {
            tracing::warn!(%group, "a move is given up: a peer that it needs is away or goes");
        }
    }

    /// Who stands where, and whether that is clear and has been so for a while.
    fn look(&self, view: &MetaView, status: &GroupStatus) -> (Standing, bool) {
        let (now, heard) = (Instant::now(), heard_from(status));
        let mut memory = self.memory();
        let is_alive = |node: &NodeId| heard.contains(node) || self.directory.is_alive(*node);
        let alive: BTreeSet<NodeId> = view.members.keys().copied().filter(is_alive).collect();
        let live = self.directory.live();
        let is_full = |node: &NodeId| live.get(node).is_some_and(|peer| peer.is_full);
        let full: BTreeSet<NodeId> = view.members.keys().copied().filter(is_full).collect();
        let away = view.members.keys().copied().filter(|node| !alive.contains(node)).collect();
        note_since(&mut memory.away_since, &away, now);
        note_since(&mut memory.full_since, &full, now);
        let for_long = |since: &BTreeMap<NodeId, Instant>, node: &NodeId, long: Duration| {
            since.get(node).is_some_and(|since| now.saturating_duration_since(*since) >= long)
        };
        let gone: BTreeSet<NodeId> = view
            .members
            .keys()
            .copied()
            .filter(|node| for_long(&memory.away_since, node, self.config.replace_after))
            .collect();
        let waits_in_vain = |(_, node): &(ReplicaId, NodeId)| {
            [&memory.away_since, &memory.full_since]
                .iter()
                .any(|since| for_long(since, node, self.config.abandon_after))
        };
        let stuck: BTreeSet<GroupId> = view
            .placement
            .values()
            .filter(|placed| placed.row.is_moving() && placed.row.learners.iter().any(waits_in_vain))
            .map(|placed| placed.row.group)
            .collect();
        let roster: Roster = view
            .members
            .values()
            .map(|member| &member.row)
            .map(|row| (row.node, row.weight, row.zone.clone(), row.intent))
            .collect();
        memory.note_newcomers(view, now);
        let is_missed = |node: &NodeId| !gone.contains(node) && has_data(view, *node);
        let missed = memory.away_since.iter().filter(|(node, _)| is_missed(node)).map(|(_, since)| *since);
        let takes = |node: &NodeId| {
            let is_active = view.member(*node).is_some_and(|row| row.intent == MemberIntent::Active);
            is_active && alive.contains(node) && !full.contains(node)
        };
        let came = memory.came.iter().filter(|(node, _)| takes(node)).map(|(node, at)| (*node, *at));
        let heir = heir(came, &missed.collect::<Vec<_>>());
        let since = memory.settling.look(roster, &gone, now);
        let others = alive.iter().copied().filter(|node| *node != self.directory.me()).collect();
        let settled = since >= self.config.settle && have_answered(status, &others, since);
        (Standing { alive, gone, heir, full, stuck }, settled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_waits_after_each_change_of_the_members_but_not_when_time_has_made_one_of_them_gone() {
        let begin = Instant::now();
        let mut settling = Settling::default();
        let mut look = |ms, members: &[u64], gone: &[u64]| {
            let roster = members.iter().map(|id| (NodeId(*id), 1, None, MemberIntent::Active)).collect();
            let gone = gone.iter().copied().map(NodeId).collect();
            settling.look(roster, &gone, begin + Duration::from_millis(ms)).as_millis()
        };
        assert_eq!(look(0, &[1, 2], &[]), 0);
        assert_eq!(look(700, &[1, 2], &[]), 700);
        assert_eq!(look(900, &[1, 2, 3], &[]), 0, "one has joined");
        assert_eq!(look(1900, &[1, 2, 3], &[2]), 1000, "one was waited for");
        assert_eq!(look(2000, &[1, 2, 3], &[]), 0, "it is back");
        assert_eq!(look(2500, &[1, 2, 3], &[]), 500);
    }

    #[test]
    fn who_comes_last_right_before_or_after_a_single_one_is_missed_takes_its_place() {
        let begin = Instant::now();
        let at = |ms| begin + Duration::from_millis(ms);
        let came = || [(NodeId(5), at(7_000)), (NodeId(4), at(2_000))].into_iter();
        assert_eq!(heir(came(), &[at(10_000)]), Some(NodeId(5)));
        assert_eq!(heir(came(), &[at(10_001)]), None, "it had come before");
        assert_eq!(heir(came(), &[at(9_000), at(9_500)]), None, "one cannot carry what two did");
        assert_eq!(heir(came(), &[]), None);
    }

    #[test]
    fn members_that_follow_the_grids_facts_are_there_and_all_are_asked_anew_after_a_change() {
        let nodes = |ids: &[u64]| ids.iter().map(|id| (*id, NodeId(10 * id))).collect();
        let (ms, heard) = (Duration::from_millis, [(2, 300), (3, 5_000), (4, 900), (9, 1)]);
        let status = GroupStatus {
            voters: nodes(&[1, 2, 3]),
            learners: nodes(&[4]),
            heard: heard.map(|(id, ago)| (id, ms(ago))).into(),
            ..GroupStatus::default()
        };
        assert_eq!(heard_from(&status), BTreeSet::from([NodeId(20), NodeId(40)]));
        let answered =
            |nodes: &[u64], since| have_answered(&status, &nodes.iter().copied().map(NodeId).collect(), ms(since));
        assert!(answered(&[20, 40], 901) && !answered(&[20, 40], 900));
        assert!(!answered(&[10, 20], 2_999), "a leader that is new has heard nothing of whoever died before");
        assert!(answered(&[10, 20, 30], 3_000), "they were waited for");
        assert!(answered(&[20, 90], 301), "nobody waits for who does not follow");
    }
}
