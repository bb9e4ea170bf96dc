//! Samples the load monitor at intervals and applies the background work policy: the snapshot transfer rate and the
//! priority of checkpoints. It also pauses transfers while movement is paused.

use crate::cluster::directory::Directory;
use crate::replicas::hosting::Hosting;
use keystead_base::clock::{self, Instant};
use keystead_base::flow::LoadSample;
use keystead_base::flow::background::{BudgetConfig, CopyBudget, CopySample, Priority, Urgency};
use keystead_base::types::GroupId;
use keystead_meta::{MetaView, MoveReason, PlacementRow};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Sampling interval with and without transfers in progress.
const PERIOD: Duration = Duration::from_millis(500);
const IDLE_PERIOD: Duration = Duration::from_secs(1);

/// Throttles a node's snapshot transfers.
pub struct Throttle {
    /// The node's replicas and transfers.
    pub hosting: Arc<Hosting>,
    /// This node's view of the grid.
    pub directory: Arc<Directory>,
    /// Limits of the rate.
    pub config: BudgetConfig,
    /// The commit p99 of the last sample, and its baseline without transfers, in microseconds.
    pub p99: [AtomicU64; 2],
}

impl Throttle {
    /// Runs until the future is dropped.
    pub async fn work(&self) {
        let mut budget = CopyBudget::new(self.config.clone());
        let transfers = &self.hosting.parts.transfers;
        let (mut view, mut last, mut transferred) = (self.directory.watch_view(), Instant::now(), 0);
        transfers.set_rate(budget.update(&CopySample::default()));
        let (mut transferring, mut load) = (false, LoadSample::default());
        loop {
            let (paused, repairs_now) = {
                let view = view.borrow_and_update();
                (paused_groups(&view), repairs(&view))
            };
            transfers.rest(paused);
            transfers.set_urgent(repairs_now);
            self.hosting.parts.memory.ease.set(Priority::of(self.urgency(repairs_now), &load));
            if repairs_now {
                // Otherwise the first repair snapshots would run at the normal rate until the next sample.
                transfers.set_rate(budget.repair());
            }
            let next = last + if transferring { PERIOD } else { IDLE_PERIOD };
            tokio::select! {
                biased;
                changed = view.changed() => match changed {
                    Ok(()) => continue,
                    Err(_) => return,
                },
                () = clock::sleep_until(next) => {}
            }
            let (sent, received) = transfers.bytes();
            load = self.hosting.flow.monitor.sample(self.hosting.parts.log.stats().entries);
            let sample = CopySample {
                span: load.span,
                commits: load.commits,
                p99: load.p99,
                copied: sent + received - transferred,
                repairs: repairs(&self.directory.view()),
            };
            (last, transferred, transferring) = (Instant::now(), sent + received, sample.copied > 0);
            let (before, rate) = (transfers.rate(), budget.update(&sample));
            let baseline = budget.baseline().unwrap_or_default();
            if before != rate && transferring {
                tracing::debug!(?before, ?rate, p99 = ?load.p99, ?baseline, "the snapshot transfer rate changed");
            }
            transfers.set_rate(rate);
            for (shown, now) in self.p99.iter().zip([load.p99, baseline]) {
                shown.store(now.as_micros() as u64, Relaxed);
            }
        }
    }

    fn urgency(&self, repairing: bool) -> Urgency {
        let log = &self.hosting.parts.log;
        Urgency {
            repairing,
            log_near_limit: log.share_near_limit().is_some(),
            log_needs_checkpoints: log.is_full() || !log.pinning().is_empty(),
        }
    }
}

/// Whether lost replicas are being re-created.
fn repairs(view: &MetaView) -> bool {
    let repairs = |row: &PlacementRow| row.is_moving() && row.why.is_some_and(MoveReason::is_repair);
    view.placement.values().any(|placed| repairs(&placed.row) && view.may_copy(&placed.row))
}

/// The groups whose snapshot transfers are paused.
fn paused_groups(view: &MetaView) -> BTreeSet<GroupId> {
    if view.pause.is_none() {
        return BTreeSet::new();
    }
    let paused = view.placement.values().filter(|placed| !view.may_copy(&placed.row));
    paused.map(|placed| placed.row.group).collect()
}
