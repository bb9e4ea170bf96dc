//! Brings fact to intent: the leader of each group compares the group's committed membership with
//! the placement in the meta group and takes one step; the meta group's leader also writes the
//! founding rows, takes members in and directs movement. Every step is conditional, so that it does
//! not matter which peer takes it, or that two do.

mod unreachable;
mod voters;

use super::directory::Directory;
use super::facts::Facts;
use super::hosting::{Hosted, Hosting};
use super::movement::Movement;
use crate::clock::{self, Instant};
use crate::error::Result;
use crate::failpoint;
use crate::meta::{self, MetaView, PlacementRow, RowChange};
use crate::planted::{Bug, planted};
use crate::raft::GroupStatus;
use crate::types::{Condition, GroupId, NodeId, ReplicaId};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use unreachable::SilentLearners;
use voters::Voters;

/// Between two looks.
const PERIOD: Duration = Duration::from_millis(250);
/// Between two looks while all partitions led here rest; a change of the grid's facts is seen at once.
const CALM_PERIOD: Duration = Duration::from_secs(1);
/// How long one step may take before the next group has its turn.
const STEP: Duration = Duration::from_secs(5);
/// Between two looks while something led here moves...
const BUSY_PERIOD: Duration = Duration::from_millis(25);
/// ... for each so many partitions: of many that move at once each waits for its copy most of the time.
const BUSY: usize = 4;
/// Groups that take a step at once.
const AT_ONCE: usize = 16;

/// Reconciles the groups that this node leads.
pub struct Reconciler {
    /// What the node knows of the grid.
    pub directory: Arc<Directory>,
    /// The node's replicas.
    pub hosting: Arc<Hosting>,
    /// The grid's facts.
    pub facts: Arc<Facts>,
    /// Directs movement, at the meta group's leader.
    pub movement: Arc<Movement>,
    /// Groups whose voters were asked to change, with the term: until the answer comes.
    pub changing: Mutex<BTreeMap<GroupId, u64>>,
    /// Groups that were marked as switching from here: the term, and the row's revision.
    pub marked: Mutex<BTreeMap<GroupId, (u64, u64)>>,
    /// New replicas that do not answer the leaders here.
    pub silent: SilentLearners,
}

/// A log of fewer bytes is sent to a newcomer as it is.
const SHORT_LOG: usize = 1 << 20;
/// Of a longer one so much stays: what is written meanwhile.
const TAIL: usize = 128 << 10;

/// A log forgets in less time, unless somebody is being sent what is to go.
const FORGETS: Duration = Duration::from_millis(100);

/// Why a row's group moves, for people.
fn reason(row: &PlacementRow) -> &'static str {
    row.why.map_or("no reason is known", meta::MoveReason::sentence)
}

/// A newcomer gets the rows, which have a lane and a budget of their own, and not all that was ever written
/// beside the commits: for that the log must have forgotten its beginning. Says whether it has, or is short.
async fn forgets_its_beginning(hosted: &Hosted, status: &GroupStatus, target: &[(ReplicaId, NodeId)]) -> Result<bool> {
    let (_, bytes, log_bytes) = hosted.state.size();
    if status.purged > 0 || bytes + (log_bytes as usize) < SHORT_LOG {
        return Ok(true);
    }
    // Both must know of one: the group does not hear of those that make room in RAM, and takes what was applied again
    // after a start for one.
    match hosted.state.checkpoint_index() {
        // All but what replicas may lack that are nearly up to date: openraft asks the newcomer, from the log's middle on
        // and with entries read from the disk, where the two part.
        Some(1..) if status.snapshot > 0 => {
            // Of one that stays, and has not answered this leader yet, nobody knows what it lacks.
            let stays = |id: &ReplicaId| target.iter().any(|(wanted, _)| wanted == id);
            let matched =
                status.matched.iter().filter(|(id, at)| at.is_some() || stays(id)).map(|(_, at)| at.unwrap_or(0));
            let lacking = matched.chain(hosted.state.held_from()).min();
            let upto = hosted.group.log().before_last(u64::MAX, TAIL);
            hosted.forget(upto.min(lacking.unwrap_or(upto)).max(1)).await?;
            // Without a wait for the next look: that is when a lost peer's copies begin to be made anew.
            Ok(hosted.group.has_forgotten(FORGETS).await)
        }
        _ => hosted.group.checkpoint().await.map(|()| false),
    }
}

impl Reconciler {
    /// Works until it is dropped. A group without a majority does not hold up the others: each has
    /// its own step under way, or none.
    pub async fn work(&self) {
        let mut view = self.directory.watch_view();
        let (mut steps, mut under_way) = (FuturesUnordered::new(), BTreeSet::new());
        let mut waiting: VecDeque<(GroupId, Arc<Hosted>)> = VecDeque::new();
        // A parked group has nothing to reconcile until the facts change.
        let (mut due, mut changed, mut next, mut all_due) = (true, true, Instant::now(), Instant::now());
        loop {
            if due && waiting.is_empty() {
                due = false;
                let (now, anew) = (Instant::now(), std::mem::take(&mut changed));
                let mut led = self.led(anew);
                // A group whose step is under way counts, too: the next one is due right after it.
                let moving = led.iter().filter(|(group, _)| self.moves(*group)).count();
                let is_busy = moving > 0;
                next = now
                    + match () {
                        () if is_busy => (BUSY_PERIOD * moving.div_ceil(BUSY) as u32).min(PERIOD),
                        () if self.is_calm() => CALM_PERIOD,
                        () => PERIOD,
                    };
                if anew || now >= all_due {
                    all_due = now + PERIOD;
                } else if is_busy {
                    // Those that rest are not looked at forty times a second because others move.
                    led.retain(|(group, _)| *group == GroupId::META || self.moves(*group));
                }
                waiting = led.into_iter().filter(|(group, _)| !under_way.contains(group)).collect();
            }
            while steps.len() < AT_ONCE
                && let Some((group, hosted)) = waiting.pop_front()
            {
                under_way.insert(group);
                steps.push(async move {
                    self.step(group, hosted).await;
                    group
                });
            }
            tokio::select! {
                biased;
                Some(group) = steps.next(), if !steps.is_empty() => {
                    under_way.remove(&group);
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

    /// The groups that are led here, parked ones only if that is asked. Movement is directed where the
    /// meta group is, which never rests.
    fn led(&self, parked_too: bool) -> Vec<(GroupId, Arc<Hosted>)> {
        let leads = |hosted: &Arc<Hosted>| *hosted.executor.leads().borrow();
        let held = if parked_too { self.hosting.all() } else { self.hosting.awake() };
        let led: Vec<_> = held.into_iter().filter(|(_, hosted)| leads(hosted)).collect();
        // Its executor may begin anew meanwhile: that is no reason to count anew for how long somebody is away.
        if !self.hosting.get(GroupId::META).is_some_and(|hosted| hosted.leadership().is_me) {
            self.movement.forget();
        }
        led
    }

    fn moves(&self, group: GroupId) -> bool {
        self.directory.view().placement_of(group).is_some_and(PlacementRow::is_moving)
    }

    fn is_calm(&self) -> bool {
        let view = self.directory.view();
        let rests = self.hosting.awake().iter().all(|(group, _)| *group == GroupId::META);
        rests && view.grid.is_some() && !view.placement.values().any(|placed| placed.row.is_moving())
    }

    async fn step(&self, group: GroupId, hosted: Arc<Hosted>) {
        let step = async {
            match group {
                GroupId::META => self.meta(&hosted).await,
                _ => self.partition(group, &hosted).await,
            }
        };
        match clock::timeout(STEP, step).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(%group, %error, "a step did not succeed; it is tried again"),
            Err(_) => tracing::debug!(%group, "a step takes too long; it is tried again"),
        }
    }

    /// The meta group's leader: founding rows, members, followers.
    async fn meta(&self, hosted: &Hosted) -> Result<()> {
        let view = self.directory.view();
        if view.grid.is_none() {
            return self.write_founding_rows().await;
        }
        if self.directory.identity().founds_anew.is_some() {
            // The rows still tell of the group before.
            return Ok(());
        }
        let status = hosted.group.status();
        // Time runs from here on, and not from when the newcomers among the members follow this group.
        self.movement.note_members(&status);
        let members: BTreeMap<ReplicaId, NodeId> =
            status.voters.iter().chain(&status.learners).map(|(id, node)| (*id, *node)).collect();
        let learners = meta::missing_learners(&view, &members)?;
        if !learners.changes.is_empty() {
            return self.facts.write(learners.changes).await;
        }
        if let Some((id, node)) = learners.add.first() {
            return hosted.group.add_learner(*id, *node).await;
        }
        let gone: BTreeSet<ReplicaId> =
            learners.remove.into_iter().filter(|id| status.learners.contains_key(id)).collect();
        if !gone.is_empty() {
            return hosted.group.remove_learners(gone).await;
        }
        let wanted = view.replicas(GroupId::META).iter().map(|(id, _)| *id).collect();
        match self.voters(hosted, &status, &wanted).await? {
            Voters::AsWanted => {
                self.changing().remove(&GroupId::META);
                self.movement.step(&status).await
            }
            Voters::Changeable => self.change_voters(hosted, &status, wanted, true).await,
            // Who was to vote may have died since: then others are to, or this would wait for ever.
            // Nor does the rest of the grid wait for these voters.
            Voters::Waiting if status.settled && !self.may_be_changing(GroupId::META, &status) => {
                self.movement.step(&status).await
            }
            Voters::Waiting => Ok(()),
        }
    }

    async fn write_founding_rows(&self) -> Result<()> {
        let Some(record) = self.directory.record() else { return Ok(()) };
        let rows = meta::founding_rows(&record)?.into_iter();
        let absent = |(key, value)| RowChange { key, condition: Condition::Absent, value: Some(value) };
        self.facts.write(rows.map(absent).collect()).await
    }

    /// A partition's leader: marks it as formed, brings missing replicas in.
    async fn partition(&self, group: GroupId, hosted: &Hosted) -> Result<()> {
        let view = self.directory.view();
        if let Some(change) = meta::formed(&view, group)? {
            return self.facts.write(vec![change]).await;
        }
        let Some(row) = view.placement_of(group) else { return Ok(()) };
        let status = hosted.group.status();
        let target = row.target();
        let placed = |id: &ReplicaId| target.iter().any(|(wanted, _)| wanted == id);
        let as_wanted = status.voters.len() == target.len() && status.voters.keys().all(placed);
        if row.is_moving() || !as_wanted || !status.settled {
            // That takes more than one step, and a parked group gets only one; nor may it be parked meanwhile.
            hosted.group.rouse();
        }
        let missing = |id: &ReplicaId| !status.voters.contains_key(id) && !status.learners.contains_key(id);
        if let Some((id, node)) = target.iter().find(|(id, _)| missing(id)) {
            if !forgets_its_beginning(hosted, &status, &target).await? {
                return Ok(());
            }
            let (why, to) = (reason(row), self.directory.name_of(*node));
            tracing::info!(%group, replica = id, to, why, "a replica is added; it catches up");
            return hosted.group.add_learner(*id, *node).await;
        }
        let mut wanted: BTreeSet<ReplicaId> = target.iter().map(|(id, _)| *id).collect();
        let gone: BTreeSet<ReplicaId> = status.learners.keys().copied().filter(|id| !wanted.contains(id)).collect();
        if !wanted.is_empty() && !gone.is_empty() {
            return hosted.group.remove_learners(gone).await;
        }
        if planted(Bug::LeaveEarly) {
            wanted.retain(|id| status.voters.contains_key(id) || status.has_caught_up(*id));
        }
        let newcomer_votes = || row.learners.iter().any(|(id, _)| status.voters.contains_key(id));
        match self.voters(hosted, &status, &wanted).await? {
            Voters::AsWanted => {
                self.changing().remove(&group);
                self.end_move(group, &view, &wanted).await
            }
            // The newcomers are kept from now on, whatever this leader or the next comes to.
            Voters::Changeable if row.is_moving() && !self.has_marked(&view, group, status.term) => {
                self.mark(&view, group, status.term).await
            }
            Voters::Changeable => self.change_as_placed(hosted, row, wanted).await,
            // It has not come to the change: a newcomer that is away may be given up again.
            Voters::Waiting
                if row.switching && status.settled && !newcomer_votes() && !self.may_be_changing(group, &status) =>
            {
                // The mark may be that of another leader, who relies on it. One that leads since the rows were read will
                // write it anew, and this write fails.
                self.hosting.confirmer.confirm(&hosted.group).await?;
                self.facts.write(meta::switching(&view, group, false)?.into_iter().collect()).await
            }
            Voters::Waiting => self.check_learners(hosted, &view, &status).await,
        }
    }

    /// The voters are the wanted ones: ends the move, if there is one. Housekeeping lets the preferred replica lead
    /// when this one has led for a while: a partition that has just changed its leader is spared another change.
    async fn end_move(&self, group: GroupId, view: &MetaView, wanted: &BTreeSet<ReplicaId>) -> Result<()> {
        let Some(change) = meta::moved(view, group, wanted)? else { return Ok(()) };
        failpoint::reach("moved-before-row");
        self.facts.write(vec![change]).await?;
        failpoint::reach("moved-after-row");
        self.movement.stats.ended.fetch_add(1, Relaxed);
        let why = view.placement_of(group).map(reason);
        tracing::info!(%group, replicas = ?wanted, why, "a partition has moved");
        Ok(())
    }
}
