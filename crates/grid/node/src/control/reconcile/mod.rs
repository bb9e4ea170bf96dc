//! Reconciles actual membership with desired placement. The leader of each group compares the group's committed
//! membership with the placement in the meta group and takes one step towards it. The meta group's leader also writes
//! the bootstrap rows, admits members and controls rebalancing. Every step is conditional, so it does not matter which
//! peer takes it, or whether two do.

mod unreachable;
mod voters;

use super::meta_store::MetaStore;
use super::movement::Movement;
use crate::cluster::bootstrap::Bootstrap;
use crate::cluster::directory::Directory;
use crate::replicas::hosting::{Hosted, Hosting};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use keystead_base::clock::{self, Instant};
use keystead_base::error::Result;
use keystead_base::failpoint;
use keystead_base::planted::{Bug, planted};
use keystead_base::types::{Condition, GroupId, NodeId, ReplicaId};
use keystead_meta::{self as meta, MetaView, PlacementRow, RowChange};
use keystead_raft::GroupStatus;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use unreachable::SilentLearners;
use voters::Voters;

/// Default polling interval.
const PERIOD: Duration = Duration::from_millis(250);
/// Polling interval while all local partition replicas are parked. A metadata change still triggers a pass immediately.
const IDLE_PERIOD: Duration = Duration::from_secs(1);
/// Timeout for one step, after which the next group gets its turn.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// Polling interval while a group led by this node is moving, per [`BUSY`] moving partitions.
const BUSY_PERIOD: Duration = Duration::from_millis(25);
/// The interval grows with every this many moving partitions: when many move concurrently, each spends most of its time
/// waiting for its snapshot.
const BUSY: usize = 4;
/// Maximum number of groups that take a step concurrently.
const MAX_CONCURRENT: usize = 16;

/// Reconciles the groups that this node leads.
pub struct Reconciler {
    /// This node's view of the grid.
    pub directory: Arc<Directory>,
    /// How the grid was created.
    pub bootstrap: Arc<Bootstrap>,
    /// The node's replicas.
    pub hosting: Arc<Hosting>,
    /// The cluster metadata.
    pub meta_store: Arc<MetaStore>,
    /// Controls rebalancing on the meta group's leader.
    pub movement: Arc<Movement>,
    /// Groups with a voter change in flight, each with the term in which it was proposed.
    pub changing: Mutex<BTreeMap<GroupId, u64>>,
    /// Groups that this node marked as switching, each with the term and the row's revision.
    pub marked: Mutex<BTreeMap<GroupId, (u64, u64)>>,
    /// New replicas that do not answer the leaders here.
    pub silent: SilentLearners,
}

/// A log smaller than this many bytes is replayed to a new replica instead of sending a snapshot.
const SHORT_LOG: usize = 1 << 20;
/// Bytes retained at the end of a longer log, to cover concurrent writes.
const TAIL: usize = 128 << 10;

/// A purge finishes within this time, unless the entries to purge are being sent to a replica.
const PURGE_TIMEOUT: Duration = Duration::from_millis(100);

/// The human-readable reason for a group's move.
fn reason(row: &PlacementRow) -> &'static str {
    row.why.map_or("unknown reason", meta::MoveReason::sentence)
}

/// Purges the start of the log, so that a new replica receives a snapshot, which has its own lane and rate limit,
/// instead of the full history competing with commits. Returns whether the log is purged or short.
async fn purge_log_prefix(hosted: &Hosted, status: &GroupStatus, target: &[(ReplicaId, NodeId)]) -> Result<bool> {
    let (_, bytes, log_bytes) = hosted.state.size();
    if status.purged > 0 || bytes + (log_bytes as usize) < SHORT_LOG {
        return Ok(true);
    }
    // Both the state and the Raft group must know of a checkpoint. The group is not notified of checkpoints triggered
    // by memory pressure, and after a restart it counts the replayed entries as a snapshot.
    match hosted.state.checkpoint_index() {
        // Purge everything except what nearly up-to-date replicas may lack: openraft searches for the point where a new
        // replica's log diverges, starting from the middle of the log and reading entries from disk.
        Some(1..) if status.snapshot > 0 => {
            // A replica that stays and has not responded to this leader yet may lack anything.
            let stays = |id: &ReplicaId| target.iter().any(|(wanted, _)| wanted == id);
            let matched =
                status.matched.iter().filter(|(id, at)| at.is_some() || stays(id)).map(|(_, at)| at.unwrap_or(0));
            let lacking = matched.chain(hosted.state.held_from()).min();
            let upto = hosted.group.log().before_last(u64::MAX, TAIL);
            hosted.purge_log(upto.min(lacking.unwrap_or(upto)).max(1)).await?;
            // Wait here instead of until the next pass: this delay postpones the re-creation of a lost peer's replicas.
            Ok(hosted.group.has_forgotten(PURGE_TIMEOUT).await)
        }
        _ => hosted.group.checkpoint().await.map(|()| false),
    }
}

impl Reconciler {
    /// Runs until the future is dropped. Each group has at most one step in flight, so a group without a quorum does
    /// not block the others.
    pub async fn work(&self) {
        let mut view = self.directory.watch_view();
        let (mut steps, mut in_flight) = (FuturesUnordered::new(), BTreeSet::new());
        let mut waiting: VecDeque<(GroupId, Arc<Hosted>)> = VecDeque::new();
        // A parked group has nothing to reconcile until the metadata changes.
        let (mut due, mut changed, mut next, mut all_due) = (true, true, Instant::now(), Instant::now());
        loop {
            if due && waiting.is_empty() {
                due = false;
                let (now, metadata_changed) = (Instant::now(), std::mem::take(&mut changed));
                let mut led = self.led(metadata_changed);
                // Also count groups with a step in flight: their next step is due right after it.
                let moving = led.iter().filter(|(group, _)| self.moves(*group)).count();
                let is_busy = moving > 0;
                next = now
                    + match () {
                        () if is_busy => (BUSY_PERIOD * moving.div_ceil(BUSY) as u32).min(PERIOD),
                        () if self.is_idle() => IDLE_PERIOD,
                        () => PERIOD,
                    };
                if metadata_changed || now >= all_due {
                    all_due = now + PERIOD;
                } else if is_busy {
                    // Do not poll the groups that are not moving forty times per second just because others are.
                    led.retain(|(group, _)| *group == GroupId::META || self.moves(*group));
                }
                waiting = led.into_iter().filter(|(group, _)| !in_flight.contains(group)).collect();
            }
            while steps.len() < MAX_CONCURRENT
                && let Some((group, hosted)) = waiting.pop_front()
            {
                in_flight.insert(group);
                steps.push(async move {
                    self.step(group, hosted).await;
                    group
                });
            }
            tokio::select! {
                biased;
                Some(group) = steps.next(), if !steps.is_empty() => {
                    in_flight.remove(&group);
                    next = self.movement.due().map_or(next, |due| due.min(next));
                }
                news = view.changed() => match news {
                    Ok(()) => (due, changed) = (true, true),
                    Err(_) => return,
                },
                () = clock::sleep_until(next), if waiting.is_empty() => due = true,
            }
        }
    }

    /// The groups that this node leads, including parked ones only on request. Rebalancing runs with the meta group,
    /// which is never parked.
    fn led(&self, parked_too: bool) -> Vec<(GroupId, Arc<Hosted>)> {
        let leads = |hosted: &Arc<Hosted>| *hosted.executor.leads().borrow();
        let held = if parked_too { self.hosting.all() } else { self.hosting.awake() };
        let led: Vec<_> = held.into_iter().filter(|(_, hosted)| leads(hosted)).collect();
        // Check Raft leadership, not the executor: an executor restart must not reset the timers of unreachable peers.
        if !self.hosting.get(GroupId::META).is_some_and(|hosted| hosted.leadership().is_me) {
            self.movement.forget();
        }
        led
    }

    fn moves(&self, group: GroupId) -> bool {
        self.directory.view().placement_of(group).is_some_and(PlacementRow::is_moving)
    }

    fn is_idle(&self) -> bool {
        let view = self.directory.view();
        let all_parked = self.hosting.awake().iter().all(|(group, _)| *group == GroupId::META);
        all_parked && view.grid.is_some() && !view.placement.values().any(|placed| placed.row.is_moving())
    }

    async fn step(&self, group: GroupId, hosted: Arc<Hosted>) {
        let step = async {
            match group {
                GroupId::META => self.meta(&hosted).await,
                _ => self.partition(group, &hosted).await,
            }
        };
        match clock::timeout(STEP_TIMEOUT, step).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(%group, %error, "a reconciliation step failed; retrying"),
            Err(_) => tracing::debug!(%group, "a reconciliation step timed out; retrying"),
        }
    }

    /// One step on the meta group's leader: bootstrap rows, members and learners.
    async fn meta(&self, hosted: &Hosted) -> Result<()> {
        let view = self.directory.view();
        if view.grid.is_none() {
            return self.write_bootstrap_rows().await;
        }
        if self.directory.identity().founds_anew.is_some() {
            // The rows still describe the group from before the forced recovery.
            return Ok(());
        }
        let status = hosted.group.status();
        // Start the timers now, not only once the new members replicate this group.
        self.movement.note_members(&status);
        let members: BTreeMap<ReplicaId, NodeId> =
            status.voters.iter().chain(&status.learners).map(|(id, node)| (*id, *node)).collect();
        let learners = meta::missing_learners(&view, &members)?;
        if !learners.changes.is_empty() {
            return self.meta_store.write(learners.changes).await;
        }
        if let Some((id, node)) = learners.add.first() {
            return hosted.group.add_learner(*id, *node).await;
        }
        let obsolete: BTreeSet<ReplicaId> =
            learners.remove.into_iter().filter(|id| status.learners.contains_key(id)).collect();
        if !obsolete.is_empty() {
            return hosted.group.remove_learners(obsolete).await;
        }
        let wanted = view.replicas(GroupId::META).iter().map(|(id, _)| *id).collect();
        match self.voters(hosted, &status, &wanted).await? {
            Voters::AsWanted => {
                self.changing.lock().remove(&GroupId::META);
                self.movement.step(&status).await
            }
            Voters::Changeable => self.change_voters(hosted, &status, wanted, true).await,
            // A designated voter may have failed; without a new plan this would wait forever. Rebalancing the rest of
            // the grid does not wait for these voters either.
            Voters::Waiting if status.settled && !self.may_be_changing(GroupId::META, &status) => {
                self.movement.step(&status).await
            }
            Voters::Waiting => Ok(()),
        }
    }

    async fn write_bootstrap_rows(&self) -> Result<()> {
        let Some(record) = self.directory.record() else { return Ok(()) };
        let mut rows = meta::bootstrap_rows(&record)?;
        if self.bootstrap.is_count_automatic(&record) {
            meta::partitions::mark_automatic(&mut rows)?;
        }
        let absent = |(key, value)| RowChange { key, condition: Condition::Absent, value: Some(value) };
        self.meta_store.write(rows.into_iter().map(absent).collect()).await
    }

    /// One step on a partition's leader: marks the partition as formed, and adds missing replicas.
    async fn partition(&self, group: GroupId, hosted: &Hosted) -> Result<()> {
        let view = self.directory.view();
        if let Some(change) = meta::formed(&view, group)? {
            return self.meta_store.write(vec![change]).await;
        }
        let Some(row) = view.placement_of(group) else { return Ok(()) };
        let status = hosted.group.status();
        let target = row.target();
        let placed = |id: &ReplicaId| target.iter().any(|(wanted, _)| wanted == id);
        let as_wanted = status.voters.len() == target.len() && status.voters.keys().all(placed);
        if row.is_moving() || !as_wanted || !status.settled {
            // Wake the group and keep it from parking: this takes several steps, and a parked group gets only one.
            hosted.group.rouse();
        }
        let missing = |id: &ReplicaId| !status.voters.contains_key(id) && !status.learners.contains_key(id);
        if let Some((id, node)) = target.iter().find(|(id, _)| missing(id)) {
            if !purge_log_prefix(hosted, &status, &target).await? {
                return Ok(());
            }
            let (why, to) = (reason(row), self.directory.name_of(*node));
            tracing::info!(%group, replica = id, to, why, "adding a replica as a learner");
            return hosted.group.add_learner(*id, *node).await;
        }
        let mut wanted: BTreeSet<ReplicaId> = target.iter().map(|(id, _)| *id).collect();
        let obsolete: BTreeSet<ReplicaId> = status.learners.keys().copied().filter(|id| !wanted.contains(id)).collect();
        if !wanted.is_empty() && !obsolete.is_empty() {
            return hosted.group.remove_learners(obsolete).await;
        }
        if planted(Bug::LeaveEarly) {
            wanted.retain(|id| status.voters.contains_key(id) || status.has_caught_up(*id));
        }
        let new_replica_votes = || row.learners.iter().any(|(id, _)| status.voters.contains_key(id));
        match self.voters(hosted, &status, &wanted).await? {
            Voters::AsWanted => {
                self.changing.lock().remove(&group);
                self.end_move(group, &view, &wanted).await
            }
            // Once the row is marked, the new replicas are kept, whatever happens to this leader or the next.
            Voters::Changeable if row.is_moving() && !self.has_marked(&view, group, status.term) => {
                self.mark(&view, group, status.term).await
            }
            Voters::Changeable => self.change_as_placed(hosted, row, wanted).await,
            // The voter change never started: clear the mark, so that a move to an unreachable peer can be abandoned
            // again.
            Voters::Waiting
                if row.switching && status.settled && !new_replica_votes() && !self.may_be_changing(group, &status) =>
            {
                // Confirm leadership first, because another leader may rely on the mark. A leader elected after the
                // rows were read rewrites the mark, which makes this write fail.
                self.hosting.confirmer.confirm(&hosted.group).await?;
                self.meta_store.write(meta::switching(&view, group, false)?.into_iter().collect()).await
            }
            Voters::Waiting => self.check_learners(hosted, &view, &status).await,
        }
    }

    /// Completes the move, if there is one, once the voters match the placement. Housekeeping transfers leadership to
    /// the preferred replica only after this one has led for a while, which spares a partition two leader changes in a
    /// row.
    async fn end_move(&self, group: GroupId, view: &MetaView, wanted: &BTreeSet<ReplicaId>) -> Result<()> {
        let Some(change) = meta::moved(view, group, wanted)? else { return Ok(()) };
        failpoint::reach("moved-before-row");
        self.meta_store.write(vec![change]).await?;
        failpoint::reach("moved-after-row");
        self.movement.stats.ended.fetch_add(1, Relaxed);
        let why = view.placement_of(group).map(reason);
        tracing::info!(%group, replicas = ?wanted, why, "finished moving a partition");
        Ok(())
    }
}
