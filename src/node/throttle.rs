//! Samples the load monitor at intervals and applies the background work policy: the snapshot transfer rate and the
//! priority of checkpoints. It also pauses transfers while movement is paused.

use super::directory::Directory;
use super::hosting::Hosting;
use crate::clock::{self, Instant};
use crate::flow::LoadSample;
use crate::flow::background::{BudgetConfig, CopyBudget, CopySample, Priority, Urgency};
use crate::meta::{MetaView, MoveReason, PlacementRow};
use crate::types::GroupId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Between two looks, while something is copied and while nothing is.
const PERIOD: Duration = Duration::from_millis(500);
const CALM_PERIOD: Duration = Duration::from_secs(1);

/// Throttles a node's transfers.
pub struct Throttle {
    /// The node's replicas, and its transfers.
    pub hosting: Arc<Hosting>,
    /// What the node knows of the grid.
    pub directory: Arc<Directory>,
    /// Bounds of the rate.
    pub config: BudgetConfig,
    /// The 99th percentile of commits at the last look, and while nothing was copied; microseconds.
    pub p99: [AtomicU64; 2],
}

impl Throttle {
    /// Works until it is dropped.
    pub async fn work(&self) {
        let mut budget = CopyBudget::new(self.config.clone());
        let transfers = &self.hosting.parts.transfers;
        let (mut view, mut last, mut copied) = (self.directory.watch_view(), Instant::now(), 0);
        transfers.set_rate(budget.update(&CopySample::default()));
        let (mut copying, mut load) = (false, LoadSample::default());
        loop {
            let (rests, repairs_now) = {
                let view = view.borrow_and_update();
                (resting(&view), repairs(&view))
            };
            transfers.rest(rests);
            transfers.set_urgent(repairs_now);
            self.hosting.parts.memory.ease.set(Priority::of(self.urgency(repairs_now), &load));
            if repairs_now {
                // Until the next look the first copies would go at a calm peer's rate.
                transfers.set_rate(budget.repair());
            }
            let next = last + if copying { PERIOD } else { CALM_PERIOD };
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
                copied: sent + received - copied,
                repairs: repairs(&self.directory.view()),
            };
            (last, copied, copying) = (Instant::now(), sent + received, sample.copied > 0);
            let (before, rate) = (transfers.rate(), budget.update(&sample));
            let baseline = budget.baseline().unwrap_or_default();
            if before != rate && copying {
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

/// Whether lost replicas are being created anew.
fn repairs(view: &MetaView) -> bool {
    let repairs = |row: &PlacementRow| row.is_moving() && row.why.is_some_and(MoveReason::is_repair);
    view.placement.values().any(|placed| repairs(&placed.row) && view.may_copy(&placed.row))
}

/// The groups whose copying is to rest.
fn resting(view: &MetaView) -> BTreeSet<GroupId> {
    if view.pause.is_none() {
        return BTreeSet::new();
    }
    let rests = view.placement.values().filter(|placed| !view.may_copy(&placed.row));
    rests.map(|placed| placed.row.group).collect()
}
