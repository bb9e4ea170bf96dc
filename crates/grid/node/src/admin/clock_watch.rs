//! Compares this node's wall clock with those of the other members. The result sets the time that its partitions use
//! (see `GridClock`). An offset is logged, and from [`MAX_AHEAD_MS`] on the peer is unfit to lead.

use super::status::Status;
use crate::cluster::wire::StatusReport;
use keystead_base::clock::{self, ClockReading, WallClock};
use keystead_base::error::Code;
use keystead_base::types::{MAX_AHEAD_MS, NodeId};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

/// Interval between comparisons.
const PERIOD: Duration = Duration::from_secs(5);
/// The same until the first one has succeeded. A new leader waits for that.
const FIRST_PERIOD: Duration = Duration::from_millis(50);
/// Offsets of at least this many milliseconds are logged.
const REPORT_MS: i64 = 500;
/// The peers that are asked while all clocks agree.
const SAMPLE: usize = 8;

/// Monitors the offset of the wall clock.
pub struct ClockWatch {
    status: Arc<Status>,
    offset_ms: AtomicI64,
}

impl ClockWatch {
    /// Creates a monitor with an offset of 0.
    pub fn new(status: Arc<Status>) -> Self {
        ClockWatch { status, offset_ms: AtomicI64::new(0) }
    }

    /// How far the local clock was ahead of the members' median at the last comparison.
    pub fn offset_ms(&self) -> i64 {
        self.offset_ms.load(Ordering::Relaxed)
    }

    /// Whether the clock is too far off to lead.
    pub fn is_unfit(&self) -> bool {
        self.offset_ms().unsigned_abs() >= MAX_AHEAD_MS
    }

    /// Another node's report, if it responds and is fit to lead.
    pub async fn report_if_fit(&self, node: NodeId) -> Option<StatusReport> {
        self.status.report_of(node, false).await.filter(|report| report.trouble.is_none())
    }

    /// Runs until the future is dropped.
    pub async fn work(&self) {
        let (own, mut turn, mut pause) = (&self.status.hosting.clock, 0, FIRST_PERIOD);
        loop {
            let sample = if own.is_outvoted() { usize::MAX } else { SAMPLE };
            let mut clocks = self.status.clocks(&mut turn, sample).await;
            if sample == SAMPLE && needs_all(self.status.clock_count(), &self.offsets(&clocks), self.offset_ms()) {
                clocks = self.status.clocks(&mut turn, usize::MAX).await;
            }
            own.compare(&clocks, self.members());
            let offset = offset(self.offsets(&clocks));
            self.offset_ms.store(offset, Ordering::Relaxed);
            if offset.abs() >= REPORT_MS && (pause == FIRST_PERIOD || pause == PERIOD) {
                let code = Code::ClockAhead;
                tracing::warn!(%code, offset_ms = offset, limit_ms = MAX_AHEAD_MS,
                    "this peer's clock differs from the members' median; set it, or the peer stops leading when the \
                     offset reaches the limit");
            }
            // The others' clocks may be about to follow, as after a suspension of all.
            let (wait, next) = match own.is_confirmed() {
                false => (FIRST_PERIOD, FIRST_PERIOD),
                true if own.is_outvoted() => (pause, PERIOD.min(pause * 2)),
                true => (PERIOD, FIRST_PERIOD),
            };
            pause = if clock::timeout(wait, own.doubted()).await.is_ok() { FIRST_PERIOD } else { next };
        }
    }

    /// How far each of these clocks is ahead of the machine's.
    fn offsets(&self, clocks: &[ClockReading]) -> Vec<i64> {
        let own = self.status.hosting.clock.wall_ms().cast_signed();
        clocks.iter().map(|other| other.wall_now_ms() - own).collect()
    }

    /// The number of members, or zero. Metadata from before this start may be from before the others joined.
    fn members(&self) -> usize {
        let (view, me) = (self.status.directory.view(), self.status.directory.greeting());
        let is_current = view.member(me.node).is_some_and(|row| row.incarnation == me.incarnation);
        let count = self.status.clock_count();
        if count == 1 && !is_current { 0 } else { count }
    }
}

/// Whether a sample is not enough. Only the median of all members may find a clock wrong, or right again.
fn needs_all(members: usize, sample: &[i64], last_offset: i64) -> bool {
    members > SAMPLE + 1 && sample.iter().chain([&last_offset]).any(|offset| offset.abs() >= REPORT_MS)
}

/// How far the local clock is ahead of the median of all clocks, given how far each other clock is ahead of the local
/// one. With an even count, the median closer to the local clock is used.
fn offset(mut others_ahead: Vec<i64>) -> i64 {
    others_ahead.push(0);
    others_ahead.sort_unstable();
    let (low, high) = (others_ahead[(others_ahead.len() - 1) / 2], others_ahead[others_ahead.len() / 2]);
    if low.abs() <= high.abs() { -low } else { -high }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_decides_only_while_all_clocks_agree() {
        assert!(!needs_all(30, &[5; SAMPLE], 0));
        assert!(needs_all(30, &[20_000; SAMPLE], 0), "the sample may be the minority");
        assert!(needs_all(30, &[5; SAMPLE], 20_000), "the sample may share this peer's error");
        assert!(!needs_all(SAMPLE + 1, &[20_000; SAMPLE], 0), "all have been asked");
    }

    #[test]
    fn the_median_ignores_a_minority_of_wrong_clocks() {
        assert_eq!(offset(vec![]), 0);
        assert_eq!(offset(vec![5, 900_000]), -5);
        assert_eq!(offset(vec![-20_000, -20_010]), 20_000);
        assert_eq!(offset(vec![20_000]), 0, "with two clocks, either may be right");
    }
}
