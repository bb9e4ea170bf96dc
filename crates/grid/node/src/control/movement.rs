//! The rebalancing controller on the meta group's leader. It decides which peers are declared dead, which partitions
//! move next, which members vote in the meta group, and when a member's removal is complete.
//!
//! It only makes conditional writes to the metadata; the leaders of the groups carry them out. Its in-memory state (how
//! long each peer has been unreachable, how long the membership has been stable) may be lost: the next leader restarts
//! those timers.

use super::meta_store::MetaStore;
use crate::cluster::directory::Directory;
use keystead_base::clock::Instant;
use keystead_base::config::Limits;
use keystead_base::error::Result;
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use keystead_meta::{self as meta, Avoided, Liveness, MemberIntent, MetaView, MoveLimits, MovePlan};
use keystead_raft::GroupStatus;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Limits and delays of rebalancing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MovementConfig {
    /// How long the membership must be stable before moves are planned, so that two peers that join together result in
    /// one plan.
    pub settle: Duration,
    /// A peer that is unreachable for longer than this has its replicas re-created on other peers.
    pub replace_after: Duration,
    /// A move is abandoned when its destination peer has been unreachable for this long.
    pub abandon_after: Duration,
    /// Maximum number of concurrent moves in the whole grid.
    pub moves_per_grid: usize,
    /// Maximum number of concurrent moves to or from one peer.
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

/// Counters since startup, for metrics.
#[derive(Debug, Default)]
pub struct MovementStats {
    /// Moves started by this peer as the meta group's leader.
    pub begun: AtomicU64,
    /// Moves completed by this peer as the partition's leader.
    pub ended: AtomicU64,
    /// Moves abandoned by this peer, as the planner or as the partition's leader.
    pub abandoned: AtomicU64,
}

/// The member attributes that determine placement: id, weight, zone and intent.
type Roster = Vec<(NodeId, u32, Option<String>, MemberIntent)>;

/// Tracks how long the membership has been stable.
#[derive(Debug, Default)]
struct Stability {
    roster: Roster,
    gone: BTreeSet<NodeId>,
    since: Option<Instant>,
}

impl Stability {
    /// Returns how long the membership has been stable. A peer that joins or returns resets the timer, because others
    /// may follow. A peer that is declared dead does not: the grid has waited long enough, and re-creates its replicas
    /// immediately.
    fn observe(&mut self, roster: Roster, gone: &BTreeSet<NodeId>, now: Instant) -> Duration {
        if self.roster != roster || !self.gone.is_subset(gone) {
            self.since = None;
        }
        self.roster = roster;
        self.gone.clone_from(gone);
        now.saturating_duration_since(*self.since.get_or_insert(now))
    }
}

/// Whether a member holds replicas that would have to be replaced.
fn has_data(view: &MetaView, node: NodeId) -> bool {
    view.held_by(node).any(|(group, _)| view.is_in_use(group))
}

#[derive(Default)]
struct ControllerState {
    unreachable_since: BTreeMap<NodeId, Instant>,
    full_since: BTreeMap<NodeId, Instant>,
    /// The join times of members that joined recently.
    joined: BTreeMap<NodeId, Instant>,
    stability: Stability,
    /// The metadata version and liveness state for which the last plan was empty. Planning is skipped until they
    /// change.
    last_empty_plan: Option<(u64, Liveness, Avoided)>,
    /// The new replicas of the moves that were in progress at the last check.
    incoming: BTreeSet<(GroupId, NodeId)>,
    /// Live nodes to which a partition's leader has abandoned a move, and when.
    abandoned: BTreeMap<(GroupId, NodeId), Instant>,
}

impl ControllerState {
    /// The targets of moves that were abandoned less than `backoff` ago. Without a pause the same moves would be planned
    /// again immediately, and would keep all others waiting for a slot.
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

    /// Records newly joined members. A member that predates this node's leadership counts as new only if it holds no
    /// data yet.
    fn record_joins(&mut self, view: &MetaView, now: Instant) {
        self.joined.retain(|node, _| view.members.contains_key(node));
        let roster = &self.stability.roster;
        let is_new = |node: &&NodeId| match roster.is_empty() {
            true => !has_data(view, **node),
            false => !roster.iter().any(|(known, ..)| known == *node),
        };
        self.joined.extend(view.data_members().map(|row| &row.node).filter(is_new).map(|node| (*node, now)));
    }
}

/// Controls rebalancing while this node leads the meta group.
pub struct Movement {
    /// This node's view of the grid.
    pub directory: Arc<Directory>,
    /// The cluster metadata.
    pub meta_store: Arc<MetaStore>,
    /// Limits and delays.
    pub config: MovementConfig,
    /// Counters for metrics.
    pub stats: Arc<MovementStats>,
    memory: Mutex<ControllerState>,
}

/// The members that recently responded to the meta group's leader. They count as alive regardless of gossip: a firewall
/// that blocks UDP must not make this node declare all others dead and move their replicas to itself.
fn responsive_members(status: &GroupStatus) -> BTreeSet<NodeId> {
    let members = status.voters.iter().chain(&status.learners);
    members.filter(|(id, _)| status.hears(**id)).map(|(_, node)| *node).collect()
}

/// Time within which both gossip and request timeouts detect a failed peer.
const DETECTION_TIME: Duration = Duration::from_secs(3);

/// Whether all followers of the meta group have responded within the last `since`, or the failure detection time has
/// passed. A joining peer often replaces one that has just failed. If planning ran before that failure is detected, the
/// new peer would receive replicas of the live peers instead.
fn have_responded(status: &GroupStatus, others: &BTreeSet<NodeId>, since: Duration) -> bool {
    let mut members = status.voters.iter().chain(&status.learners).filter(|(_, node)| others.contains(node));
    since >= DETECTION_TIME || members.all(|(id, _)| status.heard.get(id).is_some_and(|ago| *ago < since))
}

/// The replacement for a failed peer: the member that joined last, provided that exactly one peer is unreachable and
/// the member joined after its failure. `missed` holds the detection times, which trail the failures. With several
/// unreachable peers there is no replacement: one peer could not hold all their replicas, and it is unknown which one
/// it replaces.
fn heir(joined: impl Iterator<Item = (NodeId, Instant)>, missed: &[Instant]) -> Option<NodeId> {
    let [missed] = missed else { return None };
    let last = joined.max_by_key(|(node, at)| (*at, *node));
    last.filter(|(_, at)| *at + DETECTION_TIME >= *missed).map(|(node, _)| node)
}

/// Records when each of `nodes` entered the set, and drops the entries of all other nodes.
fn note_since(since: &mut BTreeMap<NodeId, Instant>, nodes: &BTreeSet<NodeId>, now: Instant) {
    since.retain(|node, _| nodes.contains(node));
    for node in nodes {
        since.entry(*node).or_insert(now);
    }
}

impl Movement {
    /// Creates a controller with empty state.
    pub fn new(
        directory: Arc<Directory>,
        meta_store: Arc<MetaStore>,
        config: MovementConfig,
        stats: Arc<MovementStats>,
    ) -> Self {
        Movement { directory, meta_store, config, stats, memory: Mutex::default() }
    }

    /// Resets the state, because another peer now leads the meta group.
    pub fn forget(&self) {
        *self.memory.lock() = ControllerState::default();
    }

    /// When the next plan is due, if the membership has just changed.
    pub fn due(&self) -> Option<Instant> {
        let due = self.memory.lock().stability.since? + self.config.settle;
        Some(due).filter(|due| *due > Instant::now())
    }

    /// The unreachable members and how long each has been so. Known only while this node leads the meta group.
    pub fn away(&self) -> Vec<(NodeId, Duration)> {
        let memory = self.memory.lock();
        memory.unreachable_since.iter().map(|(node, since)| (*node, since.elapsed())).collect()
    }

    /// The members' liveness, if it has been stable long enough to plan on. Only for the meta group's leader.
    pub(crate) fn settled_liveness(&self, view: &MetaView, status: &GroupStatus) -> Option<Liveness> {
        let (liveness, settled) = self.observe(view, status);
        settled.then_some(liveness)
    }

    /// Records the current members and their liveness.
    pub fn note_members(&self, status: &GroupStatus) {
        self.observe(&self.directory.view(), status);
    }

    /// Evaluates the grid once and makes at most one metadata write. Must not be called while a change of the meta
    /// group's voters is in flight.
    ///
    /// # Errors
    /// Errors from the write; the next step recomputes the change.
    pub async fn step(&self, status: &GroupStatus) -> Result<()> {
        let view = self.directory.view();
        let (liveness, settled) = self.observe(&view, status);
        let voters: BTreeSet<NodeId> = status.voters.values().copied().collect();
        let stopped = meta::no_data::remove_stopped(&view, &liveness)?;
        if !stopped.is_empty() {
            tracing::info!(count = stopped.len(), "removing members without data that have stopped");
            return self.meta_store.write(stopped).await;
        }
        let removed = meta::removed(&view, &voters)?;
        if !removed.is_empty() {
            let keys: Vec<&str> = removed.iter().map(|change| change.key.as_str()).collect();
            tracing::info!(?keys, "a member being removed holds no more replicas; deleting its metadata rows");
            return self.meta_store.write(removed).await;
        }
        if !settled {
            return Ok(());
        }
        if let Some(change) = meta::meta_voters(&view, &liveness, &status.voters.keys().copied().collect())? {
            let voters: Vec<String> = voters.iter().map(|node| self.directory.name_of(*node)).collect();
            tracing::info!(
                ?voters,
                "changing the meta group's voters: a voter is unreachable or leaving, or members were added"
            );
            return self.meta_store.write(vec![change]).await;
        }
        let avoided = self.memory.lock().avoided(&view, &liveness.alive, self.config.abandon_after * 2);
        let seen = (view.version, liveness, avoided);
        if self.memory.lock().last_empty_plan.as_ref() == Some(&seen) {
            return Ok(());
        }
        let limits = MoveLimits { per_grid: self.config.moves_per_grid, per_node: self.config.moves_per_node };
        let plan = meta::plan_moves_avoiding(&view, &seen.1, &seen.2, &limits)?;
        // The planner knows why it abandons a move, and needs no pause before the next.
        self.memory.lock().incoming.retain(|(group, _)| !plan.abandoned.contains(group));
        if plan.changes.is_empty() {
            self.memory.lock().last_empty_plan = Some(seen);
            return Ok(());
        }
        self.meta_store.write(plan.changes.clone()).await?;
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
            tracing::info!(group = %planned.group, ?coming, ?leaving, why = %planned.why, "moving a partition");
        }
        for group in &plan.abandoned {
            tracing::warn!(%group, "abandoning a move: a peer that it needs is unreachable or leaving");
        }
    }

    /// Returns the members' liveness, and whether it has been stable long enough to plan on.
    fn observe(&self, view: &MetaView, status: &GroupStatus) -> (Liveness, bool) {
        let (now, heard) = (Instant::now(), responsive_members(status));
        let mut memory = self.memory.lock();
        let is_alive = |node: &NodeId| heard.contains(node) || self.directory.is_alive(*node);
        let alive: BTreeSet<NodeId> = view.members.keys().copied().filter(is_alive).collect();
        let live = self.directory.live();
        let is_full = |node: &NodeId| live.get(node).is_some_and(|peer| peer.is_full);
        let full: BTreeSet<NodeId> = view.members.keys().copied().filter(is_full).collect();
        let away = view.members.keys().copied().filter(|node| !alive.contains(node)).collect();
        note_since(&mut memory.unreachable_since, &away, now);
        note_since(&mut memory.full_since, &full, now);
        let for_long = |since: &BTreeMap<NodeId, Instant>, node: &NodeId, long: Duration| {
            since.get(node).is_some_and(|since| now.saturating_duration_since(*since) >= long)
        };
        let gone: BTreeSet<NodeId> = view
            .members
            .keys()
            .copied()
            .filter(|node| for_long(&memory.unreachable_since, node, self.config.replace_after))
            .collect();
        let is_blocked = |(_, node): &(ReplicaId, NodeId)| {
            [&memory.unreachable_since, &memory.full_since]
                .iter()
                .any(|since| for_long(since, node, self.config.abandon_after))
        };
        let stuck: BTreeSet<GroupId> = view
            .placement
            .values()
            .filter(|placed| placed.row.is_moving() && placed.row.learners.iter().any(is_blocked))
            .map(|placed| placed.row.group)
            .collect();
        let roster: Roster =
            view.data_members().map(|row| (row.node, row.weight, row.zone.clone(), row.intent)).collect();
        memory.record_joins(view, now);
        let is_unreachable = |node: &NodeId| !gone.contains(node) && has_data(view, *node);
        let missed = memory.unreachable_since.iter().filter(|(node, _)| is_unreachable(node)).map(|(_, since)| *since);
        let takes = |node: &NodeId| {
            let is_active = view.member(*node).is_some_and(|row| row.intent == MemberIntent::Active);
            is_active && alive.contains(node) && !full.contains(node)
        };
        let joined = memory.joined.iter().filter(|(node, _)| takes(node)).map(|(node, at)| (*node, *at));
        let heir = heir(joined, &missed.collect::<Vec<_>>());
        let gone_with_data = view.data_members().map(|row| row.node).filter(|node| gone.contains(node)).collect();
        let since = memory.stability.observe(roster, &gone_with_data, now);
        let others = alive.iter().copied().filter(|node| *node != self.directory.me()).collect();
        let settled = since >= self.config.settle && have_responded(status, &others, since);
        (Liveness { alive, gone, heir, full, stuck }, settled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn planning_waits_after_a_membership_change_but_not_after_a_peer_is_declared_dead() {
        let begin = Instant::now();
        let mut stability = Stability::default();
        let mut observe = |ms, members: &[u64], gone: &[u64]| {
            let roster = members.iter().map(|id| (NodeId(*id), 1, None, MemberIntent::Active)).collect();
            let gone = gone.iter().copied().map(NodeId).collect();
            stability.observe(roster, &gone, begin + Duration::from_millis(ms)).as_millis()
        };
        assert_eq!(observe(0, &[1, 2], &[]), 0);
        assert_eq!(observe(700, &[1, 2], &[]), 700);
        assert_eq!(observe(900, &[1, 2, 3], &[]), 0, "a peer joined");
        assert_eq!(observe(1900, &[1, 2, 3], &[2]), 1000, "a peer was declared dead");
        assert_eq!(observe(2000, &[1, 2, 3], &[]), 0, "the peer returned");
        assert_eq!(observe(2500, &[1, 2, 3], &[]), 500);
    }

    #[test]
    fn the_last_peer_to_join_around_a_single_failure_is_the_replacement() {
        let begin = Instant::now();
        let at = |ms| begin + Duration::from_millis(ms);
        let joined = || [(NodeId(5), at(7_000)), (NodeId(4), at(2_000))].into_iter();
        assert_eq!(heir(joined(), &[at(10_000)]), Some(NodeId(5)));
        assert_eq!(heir(joined(), &[at(10_001)]), None, "it joined before the failure");
        assert_eq!(heir(joined(), &[at(9_000), at(9_500)]), None, "one peer cannot replace two");
        assert_eq!(heir(joined(), &[]), None);
    }

    #[test]
    fn meta_followers_count_as_alive_and_must_respond_again_after_a_change() {
        let nodes = |ids: &[u64]| ids.iter().map(|id| (*id, NodeId(10 * id))).collect();
        let (ms, heard) = (Duration::from_millis, [(2, 300), (3, 5_000), (4, 900), (9, 1)]);
        let status = GroupStatus {
            voters: nodes(&[1, 2, 3]),
            learners: nodes(&[4]),
            heard: heard.map(|(id, ago)| (id, ms(ago))).into(),
            ..GroupStatus::default()
        };
        assert_eq!(responsive_members(&status), BTreeSet::from([NodeId(20), NodeId(40)]));
        let answered =
            |nodes: &[u64], since| have_responded(&status, &nodes.iter().copied().map(NodeId).collect(), ms(since));
        assert!(answered(&[20, 40], 901) && !answered(&[20, 40], 900));
        assert!(!answered(&[10, 20], 2_999), "a new leader has had no response from a peer that failed earlier");
        assert!(answered(&[10, 20, 30], 3_000), "the wait has timed out");
        assert!(answered(&[20, 90], 301), "peers that are not followers are not waited for");
    }
}
