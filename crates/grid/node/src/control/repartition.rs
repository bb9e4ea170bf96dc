//! Leads the partitions to the wanted count, on the meta group's leader. It also chooses that count, unless an operator
//! has pinned it.
//!
//! A change runs only under the leader that has begun it. The next leader abandons it, and begins another.

use super::count::Chooser;
use super::meta_store::MetaStore;
use super::movement::Movement;
use crate::admin::status::Status;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::failpoint;
use keystead_base::flow::Backoff;
use keystead_base::planted::repeated_step;
use keystead_base::types::GroupId;
use keystead_meta::partitions::{self, Change, Range};
use keystead_meta::{Liveness, MetaView};
use keystead_partition::MapDirectory;
use keystead_partition::repartition::{Part, Plan, coordinate};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;

const PERIOD: Duration = Duration::from_millis(250);
/// The same while the partitions have the wanted count.
const IDLE_PERIOD: Duration = Duration::from_secs(1);
/// The pauses after abandoned changes, each of which may have copied much.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(60));

/// The delay that the simulator asks for, so that a sealed partition can have another leader.
const LATE_COMMIT: Duration = Duration::from_millis(1_200);

/// The changes that this peer has ended since its start, for metrics.
#[derive(Debug, Default)]
pub(crate) struct RepartitionStats {
    pub(crate) committed: AtomicU64,
    pub(crate) abandoned: AtomicU64,
}

pub(crate) struct Repartitioner {
    pub(crate) meta_store: Arc<MetaStore>,
    pub(crate) movement: Arc<Movement>,
    pub(crate) status: Arc<Status>,
    pub(crate) stats: Arc<RepartitionStats>,
}

/// What one leadership remembers.
struct Leading {
    running: BTreeSet<u64>,
    /// Each yields its change, and whether that was committed.
    tasks: FuturesUnordered<AbortOnDropHandle<(u64, bool)>>,
    backoff: Backoff,
    begin_after: Instant,
    chooser: Chooser,
}

impl Leading {
    fn new() -> Self {
        let (running, tasks, chooser) = Default::default();
        Leading { running, tasks, backoff: BACKOFF, begin_after: Instant::now(), chooser }
    }
}

fn ids(ranges: &[Range]) -> Vec<u32> {
    ranges.iter().map(|range| range.id.0).collect()
}

impl Repartitioner {
    /// Runs until the future is dropped.
    pub(crate) async fn work(self: Arc<Self>) {
        let (mut views, mut leading) = (self.status.directory.watch_view(), Leading::new());
        loop {
            let view = views.borrow_and_update().clone();
            let may_change = view.partition_table().is_some() || view.has_automatic_count();
            if !may_change || !self.status.hosting.get(GroupId::META).is_some_and(|meta| meta.leadership().is_me) {
                leading = Leading::new();
            } else if let Err(error) = self.step(&view, &mut leading).await {
                tracing::debug!(%error, "a step of repartitioning failed; retrying");
            }
            tokio::select! {
                biased;
                Some(ended) = leading.tasks.next(), if !leading.tasks.is_empty() => match ended {
                    Ok((change, is_committed)) => {
                        leading.running.remove(&change);
                        match is_committed {
                            true => leading.backoff = BACKOFF,
                            false => leading.begin_after = Instant::now() + leading.backoff.next_delay(),
                        }
                    }
                    Err(_) => leading = Leading::new(),
                },
                changed = views.changed() => if changed.is_err() { return },
                () = clock::sleep(if view.is_repartitioning() { PERIOD } else { IDLE_PERIOD }), if may_change => {}
            }
        }
    }

    /// Makes at most one write.
    async fn step(self: &Arc<Self>, view: &MetaView, leading: &mut Leading) -> Result<()> {
        if let Some(orphan) = view.pending_changes().iter().find(|change| !leading.running.contains(&change.number)) {
            return self.abandon(orphan, "the meta group has had another leader").await;
        }
        let now_ms = self.status.router.time().ms();
        let expired = partitions::tidy(view, now_ms, self.status.hosting.parts.memory.limit())?;
        if !expired.is_empty() {
            return self.meta_store.write(expired).await;
        }
        let status = self.status.hosting.get(GroupId::META).map(|meta| meta.group.status());
        // After a forced recovery, the rows describe the former meta group for a moment.
        let status = status.filter(|_| self.status.directory.identity().founds_anew.is_none());
        let Some(liveness) = status.and_then(|status| self.movement.settled_liveness(view, &status)) else {
            return Ok(());
        };
        if self.choose_count(view, &liveness, leading).await? || Instant::now() < leading.begin_after {
            return Ok(());
        }
        let Some((change, rows)) = partitions::begin(view, &liveness, now_ms)? else { return Ok(()) };
        self.meta_store.write(rows).await?;
        tracing::info!(parents = ?ids(&change.parents), children = ?ids(&change.children), "replacing partitions");
        leading.running.insert(change.number);
        let this = self.clone();
        leading
            .tasks
            .push(AbortOnDropHandle::new(clock::spawn(async move { (change.number, this.run(&change).await) })));
        Ok(())
    }

    /// Returns whether it has changed the wanted count.
    async fn choose_count(&self, view: &MetaView, liveness: &Liveness, leading: &mut Leading) -> Result<bool> {
        // Only live ones, so that a peer that replaces a dead one causes no split.
        let peers = view.takers(|node| liveness.alive.contains(&node));
        let Some(proposal) = leading.chooser.next(&self.status, view, peers).await else { return Ok(false) };
        let changes = partitions::adopt(view, &proposal)?;
        if changes.is_empty() {
            return Ok(false);
        }
        tracing::info!(count = proposal.count, reason = proposal.reason, "chose the number of partitions");
        self.meta_store.write(changes).await.map(|()| true)
    }

    /// Returns whether the change is committed. One that has not ended by then is abandoned by the next step.
    async fn run(&self, change: &Change) -> bool {
        let Err(error) = self.copy_and_commit(change).await else {
            self.stats.committed.fetch_add(1, Relaxed);
            tracing::info!(parents = ?ids(&change.parents), children = ?ids(&change.children), "replaced partitions");
            return true;
        };
        drop(self.abandon(change, &error.brief()).await);
        false
    }

    async fn copy_and_commit(&self, change: &Change) -> Result<()> {
        let parts = |ranges: &[Range]| ranges.iter().map(|range| Part { id: range.id, slots: range.slots() }).collect();
        let plan = Plan { change: change.number, parents: parts(&change.parents), children: parts(&change.children) };
        let courier = self.status.directory.courier().ok_or_else(|| Error::internal("the peer has no router"))?;
        let sealed = coordinate(&*courier, &plan).await?;
        let ends = (Vec::from_iter(sealed.iter().map(|it| it.revision)), sealed.iter().map(|it| it.bytes).sum());
        failpoint::reach("repartition-before-commit");
        if repeated_step() {
            clock::sleep(LATE_COMMIT).await;
        }
        let now_ms = self.status.router.time().ms();
        self.meta_store.change(|view| Ok(((), partitions::commit(view, change.number, ends.clone(), now_ms)?))).await?;
        failpoint::reach("repartition-after-commit");
        match change.parents.iter().all(|parent| self.status.directory.view().is_retired(parent.id.group())) {
            true => Ok(()),
            false => Err(Error::new(Code::ConditionFailed, "another leader has abandoned it")),
        }
    }

    async fn abandon(&self, change: &Change, why: &str) -> Result<()> {
        let plan = |view: &MetaView| partitions::abandon(view, change.number, why).map(|rows| (!rows.is_empty(), rows));
        if self.meta_store.change(plan).await? {
            self.stats.abandoned.fetch_add(1, Relaxed);
            tracing::warn!(parents = ?ids(&change.parents), why, "abandoned a split or merge; it will begin again");
        }
        Ok(())
    }
}
