//! Sets what copies of partitions may take on this peer: looks from time to time at how its clients fare
//! and asks the [`Budget`] for a rate; lets copying rest where movement is paused; and says how much time the work
//! on whole states may take.

use super::budget::{Budget, BudgetConfig, Lately};
use super::directory::Directory;
use super::hosting::Hosting;
use crate::clock::{self, Instant};
use crate::meta::{MetaView, MoveReason, PlacementRow};
use crate::partition::Haste;
use crate::types::GroupId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Between two looks, while something is copied and while nothing is.
const PERIOD: Duration = Duration::from_millis(500);
const CALM_PERIOD: Duration = Duration::from_secs(1);

/// A log that takes fewer entries a second has nobody who would wait for it: moves alone come to less.
const CALM: f64 = 50.0;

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
        let mut budget = Budget::new(self.config.clone());
        let transfers = &self.hosting.parts.transfers;
        let (mut view, mut last, mut copied) = (self.directory.watch_view(), Instant::now(), 0);
        transfers.set_rate(budget.look(&Lately::default()));
        let (mut copying, mut is_calm, mut entries) = (false, false, 0);
        loop {
            let (rests, repairs_now) = {
                let view = view.borrow_and_update();
                (resting(&view), repairs(&view))
            };
            transfers.rest(rests);
            transfers.set_urgent(repairs_now);
            self.hosting.parts.memory.ease.set(self.haste(repairs_now, is_calm));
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
            let commits = self.hosting.commit_times().look();
            let by_now = self.hosting.parts.log.stats().entries;
            is_calm = ((by_now - entries) as f64) < CALM * last.elapsed().as_secs_f64();
            entries = by_now;
            let lately = Lately {
                span: last.elapsed(),
                commits: commits.count,
                p99: commits.p99,
                copied: sent + received - copied,
                repairs: repairs(&self.directory.view()),
            };
            (last, copied, copying) = (Instant::now(), sent + received, lately.copied > 0);
            let (before, rate) = (transfers.rate(), budget.look(&lately));
            if before != rate && lately.copied > 0 {
                tracing::debug!(?before, ?rate, p99 = ?lately.p99, calm = ?budget.calm(), "copies may take another rate");
            }
            transfers.set_rate(rate);
            let calm = budget.calm().unwrap_or_default();
            for (shown, now) in self.p99.iter().zip([lately.p99, calm]) {
                shown.store(now.as_micros() as u64, Relaxed);
            }
        }
    }

    /// How much the work on whole states matters.
    fn haste(&self, repairs: bool, is_calm: bool) -> Haste {
        let log = &self.hosting.parts.log;
        match () {
            () if repairs || log.share_near_limit().is_some() => Haste::Great,
            () if log.is_full() || !log.pinning().is_empty() => Haste::Some,
            () if is_calm => Haste::Little,
            () => Haste::None,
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
